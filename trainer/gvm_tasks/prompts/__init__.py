"""Data sets as prompts: read, rendered with the chat template, and ordered. Does not load torch."""
