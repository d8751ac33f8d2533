"""What the learner does instead of training, for `gvm probe`, `doctor` and `eval`; see `gvm_api.trial`."""
