"""`gvm probe` and `gvm doctor`, which start a copy of a job to measure it; see `gvm_api.trial`."""
