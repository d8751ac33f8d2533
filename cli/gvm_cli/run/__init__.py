"""Runs a job on this machine, with the same processes as in a cluster."""
