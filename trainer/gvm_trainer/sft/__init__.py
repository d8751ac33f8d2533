"""Supervised fine-tuning before the first iteration: which `rows`, their tokens as `examples`, and the `phase`."""
