"""The part of a dry run that checks whether prompts, answers and reward fit one another."""
