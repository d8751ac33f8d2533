"""Converts the model in a LoRA run's checkpoint to the format that the run did not write, for `gvm export`."""
