"""`gvm init`: create a short, commented and valid job file."""

from gvm_cli.init.command import init

__all__ = ["init"]
