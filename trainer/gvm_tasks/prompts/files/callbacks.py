"""What the readers of all formats are given."""

from collections.abc import Callable
from typing import IO

Opener = Callable[[], IO[bytes]]
"""Opens a file at its start, unpacked."""

OnLine = Callable[[int], None]
"""Gets the number of the line at which the next row begins."""
