"""Trains for many epochs on a pool with solved and hopeless prompts, to compare ways of choosing among them."""
