"""Finds the files of a data set and reads their rows exactly as they are written, one row at a time.

`datasets` does not parse them, because its type inference changes answers: it reads "012" and "2020-01-01" as a number
and a date, and integers beyond 64 bits as floats.
"""

from collections.abc import Callable
from typing import IO

Opener = Callable[[], IO[bytes]]
"""Opens a file at its start, unpacked."""

OnLine = Callable[[int], None]
"""Gets the number of the line at which the next row begins."""
