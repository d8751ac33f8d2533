"""What a process needs from its machine: models, files, GPUs, users' code, and the causes of failures."""
