"""Starts a copy of a job to measure it, for `gvm probe`, `gvm doctor` and `gvm eval`; see `gvm_api.trial`."""
