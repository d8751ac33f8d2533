"""`gvm allocate`: the paper's plan for prompts whose statistics are known."""
