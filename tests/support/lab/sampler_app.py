"""The endpoints through which a learner samples, for servers that stand in for vLLM. Loads no torch."""

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import NamedTuple

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, StreamingResponse
from starlette.routing import Route

from gvm_vllm.samples_wire import Call, EndLine, SampleLine, pack_logprobs, read_call, write_line


class Response(NamedTuple):
    """Token IDs including the end token, and log π of each at the call's temperature, in nats."""

    token_ids: list[int]
    logprobs: list[float]
    is_finished: bool


class SamplerApp(ABC):
    """An ASGI application around a sampler, which a subclass provides."""

    def __init__(self, *, max_model_len: int, vocab_size: int, routes: Sequence[Route] = ()) -> None:
        self.max_model_len, self._vocab_size = max_model_len, vocab_size
        self.app = Starlette(
            routes=[
                Route("/health", lambda _: PlainTextResponse("")),
                Route("/gvm/v1/info", lambda _: JSONResponse({"cache_tokens": None})),
                Route("/gvm/v1/samples", self._samples, methods=["POST"]),
                Route("/weight_info", lambda _: JSONResponse({"weight_version": self.version})),
                Route("/gvm/v1/fingerprints", lambda _: JSONResponse([])),  # no copy of the model to compare
                *routes,
            ]
        )

    @property
    @abstractmethod
    def version(self) -> str:
        """The label of the current weights."""

    @abstractmethod
    def responses(self, call: Call) -> AsyncIterator[Response]:
        """One response for each row of the call, in their order."""

    def decode(self, token_ids: Sequence[int]) -> str:
        """The text in which to look for stop strings."""
        raise NotImplementedError(f"{type(self).__name__} has no tokenizer to decode {len(token_ids)} tokens with")

    def answering(self) -> AbstractAsyncContextManager[None]:
        """Entered for as long as a request uses the weights."""
        return nullcontext()

    def get_vocab_size(self) -> int:
        """See `gvm_vllm.samples_wire.ModelLimits`."""
        return self._vocab_size

    async def _samples(self, request: Request) -> StreamingResponse:
        return StreamingResponse(self._lines(read_call(await request.body(), self)), media_type="application/x-ndjson")

    async def _lines(self, call: Call) -> AsyncIterator[bytes]:
        async with self.answering():
            number = 0
            async for whole in self.responses(call):
                response = self._ended(whole, call, number)
                reason = "stop" if response.is_finished else "length"
                yield write_line(
                    SampleLine(number, response.token_ids, pack_logprobs(response.logprobs), reason, [self.version])
                )
                number += 1
            yield write_line(EndLine(number))

    def _ended(self, whole: Response, call: Call, row: int) -> Response:
        """The response up to the call's first reason to stop. Samplers only know EOS and `call.max_tokens`."""
        token_ids = whole.token_ids[: call.limit(row)]
        for num in range(1, len(token_ids) + 1) if call.stop or call.stop_token_ids else ():
            text = self.decode(token_ids[:num]) if call.stop else ""
            if token_ids[num - 1] in call.stop_token_ids or any(stop in text for stop in call.stop):
                return Response(token_ids[:num], whole.logprobs[:num], is_finished=True)
        is_whole = len(token_ids) == len(whole.token_ids)
        return Response(token_ids, whole.logprobs[: len(token_ids)], is_finished=whole.is_finished and is_whole)
