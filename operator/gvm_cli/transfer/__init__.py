"""`gvm upload` and `gvm download`: a job's own files into a cluster, and its results out of it."""
