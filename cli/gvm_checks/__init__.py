"""Checks a job before it costs anything: its inputs and this machine, a `dry_run`, and a `plan` of memory and time."""
