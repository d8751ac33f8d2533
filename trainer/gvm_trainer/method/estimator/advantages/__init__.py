"""How much each rollout of a prompt counts: one rule per file, with its formula, its source and its objective."""
