"""A run on disk: its directory, the figures that follow from its records, and the verdicts on them."""
