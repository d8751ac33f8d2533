"""`gvm plan`: whether a job fits its GPUs, and how long an iteration takes."""
