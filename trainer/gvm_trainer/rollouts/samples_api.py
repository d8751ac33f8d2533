"""The client of `POST /gvm/v1/samples`: many samples in one call, streamed as they finish.

Defines the format (`gvm_vllm.samples_wire` is the server's side), what makes an answer unusable, and how token IDs
become the text that vLLM would have produced. The caller chooses the server, and what to do about samples that were not
drawn. Every requested sample is returned once, drawn or not, unless the stream ends with an error. Samples received
before an error are valid.
"""

import base64
import binascii
import json
from collections.abc import AsyncGenerator, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any, Literal

import httpx
import numpy as np
from tokenizers.decoders import DecodeStream
from transformers import PreTrainedTokenizerBase

from gvm_trainer.rollouts.generate_api import (
    NoVersionError,
    SampleRequest,
    SamplingParams,
    UnusableAnswerError,
    parse_version,
)
from gvm_trainer.rollouts.servers import RolloutError
from gvm_trainer.samples import Completion

PATH = "/gvm/v1/samples"

SECONDS_PER_TOKEN = 0.1
"""A server that needs longer than this for one step of a batch is considered stuck."""

_LONGEST_CHARACTER = 64
"""Number of tokens without text after which no character will come of them. Emoji take up to some 30 bytes."""

_BYTES_PER_TOKEN = 32
"""Upper bound for a token's ID and log-probability in the response."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Drawn:
    """A sample as the server drew it. The fields are those of `Completion`, which it becomes when its text is added."""

    request: SampleRequest
    token_ids: tuple[int, ...]
    logprobs: tuple[float, ...]
    finish_reason: Literal["stop", "length"]
    policy_version: int

    def completion(self, text: str) -> Completion:
        """The sample with its identity and text."""
        return Completion(
            prompt_id=self.request.prompt.id,
            stage=self.request.stage,
            index=self.request.index,
            token_ids=self.token_ids,
            logprobs=self.logprobs,
            text=text,
            finish_reason=self.finish_reason,
            policy_version=self.policy_version,
        )


@dataclass(frozen=True, kw_only=True, slots=True)
class NotDrawn:
    """A sample that the server could not draw, or drew while its weights changed."""

    request: SampleRequest
    cause: str
    is_unversioned: bool = False
    """Whether the server does not know the policy version of its weights, because a weight sync was interrupted."""


def silence_limit(max_tokens: int, *, floor_seconds: float) -> float:
    """How long a busy server may send nothing, in seconds: the time for one complete response, with a margin."""
    return max(floor_seconds, SECONDS_PER_TOKEN * max_tokens)


async def stream(
    http: httpx.AsyncClient,
    url: str,
    requests: Sequence[SampleRequest],
    params: SamplingParams,
    *,
    stop_token_ids: Sequence[int] = (),
    silence_seconds: float,
) -> AsyncGenerator[Drawn | NotDrawn, None]:
    """Draw `requests` from the server `url`, and yield each sample as it finishes, in any order.

    Closing the generator ends the call, and the server aborts the remaining samples.

    Args:
        http: the HTTP client.
        url: the server's base URL.
        requests: the samples. They may belong to any prompts, and do not affect each other.
        params: the distribution to sample from, and the longest response.
        stop_token_ids: tokens that end a response, besides the model's own EOS.
        silence_seconds: how long the server may send nothing, see `silence_limit`.

    Raises:
        RolloutError: the server rejects the call, as every server would.
        UnusableAnswerError: the answer is incomplete or invalid. Samples yielded before are valid.
        httpx.HTTPError: as in httpx; a silent server causes `httpx.ReadTimeout`.
    """
    reader = AnswerReader(requests, max_tokens=params.max_tokens)
    timeout = httpx.Timeout(silence_seconds, connect=http.timeout.connect, pool=http.timeout.pool)
    call = http.stream("POST", url + PATH, json=call_body(requests, params, stop_token_ids), timeout=timeout)
    async with call as response:
        if response.is_error:
            await _raise(url, response)
        async for chunk in response.aiter_bytes():
            for answer in reader.feed(chunk):
                yield answer
    reader.close()


async def _raise(url: str, response: httpx.Response) -> None:
    await response.aread()
    if response.is_client_error and response.status_code != httpx.codes.TOO_MANY_REQUESTS:
        raise RolloutError(
            f"rollout server {url} rejected a request ({response.status_code}): {response.text.strip()[:500]}"
        )
    response.raise_for_status()


def call_body(
    requests: Sequence[SampleRequest], params: SamplingParams, stop_token_ids: Sequence[int] = ()
) -> dict[str, Any]:
    """The request for these samples. The token IDs of each prompt are sent only once."""
    prompts: dict[tuple[int, ...], int] = {}
    rows = [(prompts.setdefault(r.prompt.token_ids, len(prompts)), r.seed) for r in requests]
    # Servers of earlier releases do not know the last field.
    ends = {"stop_token_ids": list(stop_token_ids)} if stop_token_ids else {}
    return {
        "prompts": list(prompts),
        "rows": rows,
        "max_tokens": params.max_tokens,
        "temperature": params.temperature,
        "top_p": params.top_p,
        **ends,
    }


class AnswerReader:
    """Parses samples from the bytes of an answer, in chunks of any size."""

    def __init__(self, requests: Sequence[SampleRequest], *, max_tokens: int) -> None:
        self._missing = dict(enumerate(requests))
        self._num_rows = len(requests)
        self._longest_line = 4096 + _BYTES_PER_TOKEN * max_tokens
        self._rest = b""
        self._has_ended = False

    def feed(self, chunk: bytes) -> list[Drawn | NotDrawn]:
        """The samples that are complete after `chunk`.

        Raises:
            UnusableAnswerError: this is not an answer to the requests.
        """
        *lines, self._rest = (self._rest + chunk).split(b"\n")
        if len(self._rest) > self._longest_line:
            raise UnusableAnswerError(f"sent a line of more than {self._longest_line} bytes")
        return [answer for line in lines if (answer := self._read(line)) is not None]

    def close(self) -> None:
        """Check that the answer was complete.

        Raises:
            UnusableAnswerError: it is incomplete.
        """
        if not self._has_ended:
            raise UnusableAnswerError(f"broke off with {len(self._missing)} of {self._num_rows} samples to come")

    def _read(self, line: bytes) -> Drawn | NotDrawn | None:
        if self._has_ended:
            raise UnusableAnswerError(f"went on after its end: {line[:100]!r}")
        try:
            fields = json.loads(line)
            if "end" in fields:
                self._end(fields["end"])
                return None
            request = self._missing.pop(fields["row"], None)
            if request is None:
                raise UnusableAnswerError(f"sent row {fields['row']}, which was not asked for or came before")
            return _read_row(request, fields)
        except (KeyError, TypeError, ValueError) as error:
            raise UnusableAnswerError(f"sent a line that is not a sample ({error!r}): {line[:100]!r}") from error

    def _end(self, num_rows: int) -> None:
        if self._missing or num_rows != self._num_rows:
            raise UnusableAnswerError(
                f"ended after {num_rows} rows with {len(self._missing)} of {self._num_rows} samples to come"
            )
        self._has_ended = True


def _read_row(request: SampleRequest, fields: dict[str, Any]) -> Drawn | NotDrawn:
    if "error" in fields:
        return NotDrawn(request=request, cause=str(fields["error"]))
    try:
        version = parse_version(set(fields["weight_versions"]))
    except UnusableAnswerError as error:
        return NotDrawn(request=request, cause=str(error), is_unversioned=isinstance(error, NoVersionError))
    token_ids = tuple(map(int, fields["token_ids"]))
    logprobs = _read_logprobs(fields["logprobs"])
    if len(logprobs) != len(token_ids):
        raise ValueError(f"{len(logprobs)} logprobs for {len(token_ids)} tokens")
    finish_reason = fields["finish_reason"]
    if finish_reason not in ("stop", "length"):
        raise ValueError(f"finish_reason {finish_reason!r}")
    return Drawn(
        request=request,
        token_ids=token_ids,
        logprobs=logprobs,
        finish_reason=finish_reason,
        policy_version=version,
    )


def _read_logprobs(text: str) -> tuple[float, ...]:
    try:
        packed = base64.b64decode(text, validate=True)
    except binascii.Error as error:
        raise ValueError(f"logprobs: {error}") from error
    return tuple(np.frombuffer(packed, dtype="<f4").tolist())


def decode(tokenizer: PreTrainedTokenizerBase, drawn: Drawn) -> str:
    """The text that vLLM would produce for a sample: decoded after its prompt, without stop and special tokens."""
    token_ids = drawn.token_ids[:-1] if drawn.finish_reason == "stop" else drawn.token_ids
    backend = getattr(tokenizer, "backend_tokenizer", None)
    if backend is None:
        return str(tokenizer.decode(list(token_ids), skip_special_tokens=True, clean_up_tokenization_spaces=False))
    # Token by token, like vLLM, which shows where UTF-8 is invalid. The prompt comes first, so that a response keeps
    # its leading space.
    stream = DecodeStream(ids=list(drawn.request.prompt.token_ids), skip_special_tokens=True)
    pieces: list[str | None] = []
    special, held = _special_ids(tokenizer), 0
    for token_id in token_ids:
        if token_id in special:
            continue  # without text the stream decodes more and more at each step
        held = 0 if pieces and pieces[-1] is not None else held + 1
        if held > _LONGEST_CHARACTER:  # it is no character, and the rest would take quadratic time
            stream, held = DecodeStream(skip_special_tokens=True), 0
        try:
            pieces.append(stream.step(backend, token_id))
        except Exception as error:  # tokenizers does not raise a narrower one
            if not str(error).startswith("Invalid prefix"):
                raise
            # Invalid UTF-8 breaks the stream's state, so a new one is needed, as in vLLM.
            stream = DecodeStream(skip_special_tokens=True)
            pieces.append(stream.step(backend, token_id))
    return "".join(piece or "" for piece in pieces)


@cache
def _special_ids(tokenizer: PreTrainedTokenizerBase) -> frozenset[int]:
    return frozenset(number for number, token in tokenizer.added_tokens_decoder.items() if token.special)
