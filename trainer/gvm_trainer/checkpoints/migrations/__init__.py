"""The checkpoints of earlier releases in today's format: the part of `gvm_api.migrations` that needs numpy or torch."""
