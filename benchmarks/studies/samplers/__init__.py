"""Samplers that are faster than the lab's own for particular models, and can calculate exact probabilities."""
