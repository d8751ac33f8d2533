"""`gvm export`: a run's best or final model as a folder of its own, with a model card."""
