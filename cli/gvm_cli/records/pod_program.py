"""Runs a module's source in a pod, and receives all that it prints.

When a program exits, the cluster closes its connection, and kubectl can lose the output that is still on its way.
So the program only exits once its caller has closed the input, and the output itself must show where it ends.
"""

import inspect
import os
import select
import subprocess
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from io import RawIOBase
from types import ModuleType
from typing import IO

from gvm_api import names
from gvm_cli.records.cluster_session import ANSWER_SECONDS, ClusterSession, cause

_WAIT_FOR_CALLER = f"""
import select, sys
sys.stdout.flush()
select.select([sys.stdin], [], [], {10 * ANSWER_SECONDS})
"""


class PodProgram(RawIOBase):
    """The streams of a program. Only a long silence raises TimeoutError, so a file can be of any size."""

    def __init__(self, process: subprocess.Popen[bytes], errors: IO[bytes], silence_seconds: float) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        self._process, self._errors, self._silence_seconds = process, errors, silence_seconds
        self._input, self._output = process.stdin.fileno(), process.stdout.fileno()
        os.set_blocking(self._input, False)

    def send(self, blocks: Iterable[bytes]) -> None:
        """Write to its input, or as much as it takes before it fails."""
        with suppress(BrokenPipeError):  # `failure` then says why
            for block in blocks:
                left = memoryview(block)
                while left:
                    self._wait([], [self._input])
                    left = left[os.write(self._input, left) :]

    def read(self, size: int = 2**16, /) -> bytes:
        """Up to `size` bytes of its output. Empty if it has failed."""
        self._wait([self._output], [])
        return os.read(self._output, size)

    def failure(self, error: Exception) -> str:
        """Why the output is incomplete, in the words of the program or kubectl if they have any."""
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(5)
        self._errors.seek(0)
        return cause(self._errors.read().decode(errors="replace")) or f"the transfer broke off: {error}"

    def _wait(self, readable: list[int], writable: list[int]) -> None:
        if not any(select.select(readable, writable, [], self._silence_seconds)):
            raise TimeoutError(f"the pod did not respond for {self._silence_seconds:g} s")


@contextmanager
def running(
    session: ClusterSession, pod: str, module: ModuleType, *arguments: str, silence_seconds: float
) -> Iterator[PodProgram]:
    """Run the module during the block, in an allocator's pod or in one that was made from its template."""
    program = ["python", "-c", inspect.getsource(module) + _WAIT_FOR_CALLER, *arguments]
    command = ("exec", pod, "--container", names.ALLOCATOR, "--stdin", "--", *program)
    with (
        tempfile.TemporaryFile() as errors,
        session.kubectl(*command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors) as process,
    ):
        try:
            yield PodProgram(process, errors, silence_seconds)
        finally:
            process.kill()
