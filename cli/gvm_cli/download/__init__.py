"""`gvm download`: copies a job's results out of a cluster."""
