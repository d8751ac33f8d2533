"""Imported by every Python process that the tests start, because conftest puts this folder on their PYTHONPATH.

A process that imports torch or vLLM spends a third of a short life in the garbage collector, which looks at the objects
of these libraries again and again while they are created, and several times more at the end.
"""

import atexit
import gc

gc.set_threshold(50_000)
atexit.register(gc.freeze)
