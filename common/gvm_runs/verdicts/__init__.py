"""Verdicts on a run: its health, its best and its good models, and whether it ends early. Pure."""
