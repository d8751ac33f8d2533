"""Runs users' code in processes that can be killed, and keeps the job's credentials from it. Loads no torch."""
