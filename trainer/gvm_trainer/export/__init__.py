"""Takes a model out of its run: in another format for `gvm export`, or as a copy for another job."""
