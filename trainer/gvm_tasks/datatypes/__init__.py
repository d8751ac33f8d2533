"""The types that all parts of the learner share."""
