"""The live page, and how it reads the run directory. Read-only."""
