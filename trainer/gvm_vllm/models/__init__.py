"""Replacements for the vLLM models that do not accept what transformers gives them."""
