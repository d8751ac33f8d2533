"""The policy as a module: loading it, its adapter, and the log-probabilities of its tokens."""
