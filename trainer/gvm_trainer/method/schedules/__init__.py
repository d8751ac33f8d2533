"""When prompts are sampled, and how often: one schedule per file, behind the interface in `base`."""
