"""Keeps Python's full garbage collections out of the time in which all GPUs wait for this process.

Each visits every prompt of a large iteration, and planning allocates enough to cause several. Young objects are
collected as usual.
"""

import gc

_USUAL, _NEVER = gc.get_threshold()[2], 2**30


def defer() -> None:
    """Make none until `allow`."""
    gc.set_threshold(*gc.get_threshold()[:2], _NEVER)


def allow() -> None:
    """Make them whenever they are due."""
    gc.set_threshold(*gc.get_threshold()[:2], _USUAL)
