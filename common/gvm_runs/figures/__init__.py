"""Figures that are derived from a run's records, the same for the terminal and the pages."""
