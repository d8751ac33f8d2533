"""The charts and texts that terminal, live page and report share. Pure."""
