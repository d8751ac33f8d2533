"""Reads the files in run directories."""
