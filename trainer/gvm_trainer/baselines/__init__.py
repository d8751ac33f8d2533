"""Baselines that are fitted on earlier iterations, so that a prompt needs only one sample: one form per file."""
