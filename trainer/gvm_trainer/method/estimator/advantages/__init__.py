"""How much each rollout of a prompt counts. The built-in rules are in `estimator.algorithms`."""
