"""`gvm upload`: copies a job's code and data into a cluster."""
