"""What the learner does instead of training, for `gvm probe` and `gvm doctor`; see `gvm_api.trial`."""
