"""Predicts acceptance rates from the results of similar prompts, for gvm_auto and the fitted baseline."""
