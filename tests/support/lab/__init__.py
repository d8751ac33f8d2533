"""Whole runs in one process: the real training loop, allocator and learner, around a sampler instead of vLLM."""
