"""Renders prompts in a process of its own, so that the work does not hold the interpreter's lock of a learner.

Rank 0 needs that lock for each kernel that it launches, and the other ranks wait for it. The two processes exchange
pickles over a socket. The child ends when that closes, and so with a learner that is killed.
"""

import pickle
import socket
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from io import BufferedRWPair
from typing import Any

from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.prompts.anticipation import Compute
from gvm_tasks.prompts.lazy_prompts import in_batches

_SILENCE_SECONDS = 600
"""The longest wait for the child's next message."""


class PreparingProcess:
    """A process that gets a copy of the training set with the first request."""

    def __init__(self, prompts: Sequence[Prompt]) -> None:
        ours, theirs = socket.socketpair()
        with ours, theirs:
            # In a session of its own, because a stop is for the learner to handle.
            self._process = subprocess.Popen(
                [sys.executable, "-P", "-m", __name__], stdin=theirs.fileno(), start_new_session=True
            )
            ours.settimeout(_SILENCE_SECONDS)
            self._stream = ours.makefile("rwb")
        self._unsent: list[object] = [sys.path, prompts]  # the path finds the class of a model's own tokenizer

    def prepare(self, indices: Sequence[int], computations: Sequence[Compute[Any]]) -> tuple[list[Prompt], list[Any]]:
        """The prompts at these indices, and what each computation makes of them. It blocks, so call it in a thread.

        Raises:
            ValueError: a prompt cannot be rendered.
            RuntimeError: the process has ended or does not answer.
        """
        messages, self._unsent = [*self._unsent, (indices, computations)], []
        rendered: dict[int, Prompt] = {}
        try:
            for message in messages:
                _send(self._stream, message)
            while isinstance(answer := pickle.load(self._stream), dict):
                rendered |= answer
        except (OSError, EOFError, pickle.UnpicklingError) as error:
            raise RuntimeError(f"the process that prepares prompts has failed ({error!r})") from error
        if isinstance(answer, ValueError):
            raise answer
        return [rendered[index] for index in indices], answer

    def close(self) -> None:
        """End the process, and with it any call of `prepare`."""
        self._process.kill()
        self._process.wait(_SILENCE_SECONDS)
        with suppress(ConnectionError):  # a request was only partly sent
            self._stream.close()


def _send(stream: BufferedRWPair, message: object) -> None:
    pickle.dump(message, stream, pickle.HIGHEST_PROTOCOL)
    stream.flush()


def _serve(stream: BufferedRWPair) -> None:
    """Answer each request with batches of prompts by their indices, and then with a list of results or an error."""
    sys.path[:] = pickle.load(stream)
    prompts = pickle.load(stream)
    while True:
        indices, computations = pickle.load(stream)
        rendered: dict[int, Prompt] = {}
        try:
            for batch in in_batches(prompts, indices):
                _send(stream, batch)
                rendered |= batch
        except ValueError as error:
            _send(stream, error)
        else:
            drawn = [rendered[index] for index in indices]
            _send(stream, [compute(drawn) for compute in computations])


if __name__ == "__main__":
    with suppress(EOFError, ConnectionError):  # the learner has ended
        _serve(socket.socket(fileno=sys.stdin.fileno()).makefile("rwb"))
