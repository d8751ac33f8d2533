"""`gvm eval`: measure models on held-out data."""
