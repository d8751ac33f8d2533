"""`gvm init`: create a short, commented and valid job file."""

from gvm_cli.new_job.command import init

__all__ = ["init"]
