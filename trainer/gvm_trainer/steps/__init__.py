"""The steps of an iteration that follow its sampling. `loop` calls them in order."""
