"""Compares allocation policies by the accuracy they reach with the same tokens."""
