"""Servers that answer at once with real text, in a process of their own. Loads no torch."""

import asyncio
import socket
from collections.abc import AsyncIterator, Sequence
from typing import Any

import numpy as np
import uvicorn
from tests.support.lab.sampler_app import Response, SamplerApp

from gvm_vllm.samples_wire import Call, EndLine, SampleLine, pack_logprobs, write_line

MEAN_TOKENS, MOST_TOKENS = 8192, 32768
_NUM_KINDS = 61


class InstantServers(SamplerApp):
    """Each response is a beginning of `text`, followed by one of two `endings`. Lines are encoded beforehand."""

    def __init__(self, text: Sequence[int], endings: Sequence[Sequence[int]], logprob: float, version: Any) -> None:
        super().__init__(max_model_len=2 * MOST_TOKENS, vocab_size=2**31)
        self._version = version
        drawn = np.sort(np.random.default_rng(0).lognormal(0, 0.8, 1000 * _NUM_KINDS))[500::1000]
        self._logprob = logprob
        self._ids: list[list[int]] = []
        self._rests: list[bytes] = []
        for number, length in enumerate(drawn * MEAN_TOKENS / drawn.mean()):
            ending = endings[number % 2]
            ids = [*np.resize(text, min(round(length), MOST_TOKENS) - len(ending)).tolist(), *ending]
            line = write_line(SampleLine(0, ids, pack_logprobs([logprob] * len(ids)), "stop", ["0"]))
            self._ids.append(ids)
            self._rests.append(line.removeprefix(b'{"row":0'))

    @property
    def version(self) -> str:
        """See `SamplerApp.version`."""
        return str(self._version.value)

    def responses(self, call: Call) -> AsyncIterator[Response]:
        """Encoding them would take longer than reading them."""
        raise NotImplementedError

    async def _lines(self, call: Call) -> AsyncIterator[bytes]:
        for row, (_, seed) in enumerate(call.rows):
            kind = seed * 24 % _NUM_KINDS
            limit = call.limit(row)
            if len(self._ids[kind]) <= limit:
                yield b'{"row":%d' % row + self._rests[kind]
            else:  # the parity check asks for only a few tokens
                logprobs = pack_logprobs([self._logprob] * limit)
                yield write_line(SampleLine(row, self._ids[kind][:limit], logprobs, "length", [self.version]))
        yield write_line(EndLine(len(call.rows)))


def serve(listeners: list[socket.socket], *arguments: Any) -> None:
    """One server on each of the sockets, until the process is ended."""
    app = InstantServers(*arguments).app
    asyncio.run(uvicorn.Server(uvicorn.Config(app, log_level="error")).serve(listeners))
