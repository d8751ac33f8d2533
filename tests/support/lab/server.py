"""The sampler behind the endpoints that a learner uses. ASGI, for a single process without a network.

All waiting rows are drawn in one batch. Rows that arrive meanwhile wait for the next one.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from tests.support.lab.sampler import Row, Sampler
from tests.support.lab.sampler_app import Response, SamplerApp
from transformers import PreTrainedTokenizerBase

from gvm_vllm.samples_wire import Call

MOST_ROWS = 512
"""Number of rows in a batch."""


class SamplerServer(SamplerApp):
    """Serves one sampler.

    Args:
        sampler: the sampler.
        worker: the single thread on which it runs.
        tokenizer: the policy's tokenizer.
    """

    def __init__(self, sampler: Sampler, worker: ThreadPoolExecutor, tokenizer: PreTrainedTokenizerBase) -> None:
        config = sampler.model.config
        super().__init__(max_model_len=config.max_position_embeddings, vocab_size=config.vocab_size)
        self._sampler, self._worker, self._tokenizer = sampler, worker, tokenizer
        self._waiting: list[tuple[Row, Call, asyncio.Future[Response]]] = []
        self._drawing: asyncio.Task[None] | None = None

    @property
    def version(self) -> str:
        """See `SamplerApp.version`."""
        return str(self._sampler.version)

    async def responses(self, call: Call) -> AsyncIterator[Response]:
        """See `SamplerApp.responses`."""
        if call.top_p != 1.0 or call.top_k:
            raise ValueError(f"topP is {call.top_p:g} and topK {call.top_k}: the lab draws from the whole distribution")
        for response in await asyncio.gather(
            *(self._draw(Row(call.prompts[at], seed), call) for at, seed in call.rows)
        ):
            yield response

    def decode(self, token_ids: Sequence[int]) -> str:
        """See `SamplerApp.decode`."""
        return str(self._tokenizer.decode(list(token_ids)))

    async def _draw(self, row: Row, call: Call) -> Response:
        answer: asyncio.Future[Response] = asyncio.get_running_loop().create_future()
        self._waiting.append((row, call, answer))
        if self._drawing is None or self._drawing.done():
            self._drawing = asyncio.create_task(self._draw_all())
        return await answer

    async def _draw_all(self) -> None:
        await asyncio.sleep(0.002)  # combines calls that arrive together
        loop = asyncio.get_running_loop()
        while self._waiting:
            # Responses to similar prompts end at a similar time, and need less padding.
            first = self._waiting[0][1]
            alike = [pending for pending in self._waiting if _params(pending[1]) == _params(first)]
            batch = sorted(alike, key=lambda pending: len(pending[0].prompt))[:MOST_ROWS]
            chosen = {id(answer) for _, _, answer in batch}
            self._waiting = [pending for pending in self._waiting if id(pending[2]) not in chosen]
            max_tokens, temperature = _params(first)
            draw = partial(
                self._sampler.draw, [row for row, _, _ in batch], max_tokens=max_tokens, temperature=temperature
            )
            try:
                responses = await loop.run_in_executor(self._worker, draw)
            except Exception as error:  # noqa: BLE001 (each call that waits for this batch raises it)
                for _, _, answer in batch:
                    if not answer.done():
                        answer.set_exception(error)
                continue
            for (_, _, answer), response in zip(batch, responses, strict=True):
                if not answer.done():
                    answer.set_result(response)


def _params(call: Call) -> tuple[int, float]:
    return call.max_tokens, call.temperature
