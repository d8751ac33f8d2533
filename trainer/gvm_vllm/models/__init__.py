"""Takes the place of those of vLLM's models that do not accept what transformers gives them."""
