"""The learner's part in choosing prompts: which groups are useful, and how strongly to favour likely ones."""
