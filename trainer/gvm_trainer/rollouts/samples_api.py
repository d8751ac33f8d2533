"""The client of `POST /gvm/v1/samples`: many samples in one call, streamed as they finish.

Defines the format (`gvm_vllm.samples_wire` is the server's side) and what makes an answer unusable. The caller chooses
the server, and what to do about samples that were not drawn. Every requested sample is returned once, drawn or not,
unless the stream ends with an error. Samples received before an error are valid.
"""

import asyncio
import base64
from collections.abc import AsyncGenerator, Sequence
from dataclasses import asdict
from typing import Any

import httpx2
import numpy as np
from pydantic_core import from_json

from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_tasks.datatypes.constraint import FORCED, AllowedTokens, Constraint, shared
from gvm_tasks.images.image import Image
from gvm_tasks.images.placement import ModelInput, placed_in
from gvm_trainer.rollouts import messages
from gvm_trainer.rollouts.messages import NotDrawn, SamplingParams, Stop, UnusableAnswerError

PATH = "/gvm/v1/samples"
INFO_PATH = "/gvm/v1/info"

SECONDS_PER_TOKEN = 0.1
"""A server that needs longer than this for one step of a batch is considered stuck."""

HEARTBEAT_SECONDS = 10.0
"""Time after which a server that is working says so, although no sample of the call has finished."""

_BYTES_PER_TOKEN = 32
"""Upper bound for a token's ID and log-probability in the response."""

_BYTES_PER_SET = 2**16
"""Upper bound for the allowed tokens at one position: a bit for each of 390,000 tokens, in base64."""

_NO_STOP = Stop()


def silence_limit(max_tokens: int, *, floor_seconds: float) -> float:
    """How long a busy server may send nothing, in seconds: the time for one complete response, with a margin."""
    return max(floor_seconds, SECONDS_PER_TOKEN * max_tokens)


async def stream(
    http: httpx2.AsyncClient,
    url: str,
    requests: Sequence[SampleRequest],
    params: SamplingParams,
    *,
    stop: Stop = _NO_STOP,
    num_urgent: int = 0,
    silence_seconds: float,
) -> AsyncGenerator[Completion | NotDrawn]:
    """Draw `requests` from the server `url`, and yield each sample as it finishes, in any order.

    Closing the generator ends the call, and the server aborts the remaining samples.

    Args:
        requests: the samples. They may belong to any prompts, and do not affect each other.
        num_urgent: the number of samples at the beginning that go before others that wait in the server.
        silence_seconds: how long the server may send nothing, see `silence_limit`. While it works on anybody's samples,
            it sends empty lines.

    Raises:
        RolloutError: the server rejects the call, as every server would.
        UnusableAnswerError: the answer is incomplete or invalid. Samples yielded before are valid.
        httpx2.HTTPError: as in httpx2; a silent server causes `httpx2.ReadTimeout`.
    """
    reader = AnswerReader(requests, max_tokens=params.max_tokens)
    timeout = httpx2.Timeout(silence_seconds, connect=http.timeout.connect, pool=http.timeout.pool)
    options = {"heartbeat": min(HEARTBEAT_SECONDS, silence_seconds / 4), "urgent": num_urgent}
    has_images = any(placed_in(request.token_ids) for request in requests)  # encoding them takes a while
    body = (
        await asyncio.to_thread(call_body, requests, params, stop) if has_images else call_body(requests, params, stop)
    )
    call = http.stream("POST", url + PATH, params=options, json=body, timeout=timeout)
    async with call as response:
        await messages.raise_for_status(url, response)
        async for chunk in response.aiter_bytes():
            for answer in reader.feed(chunk):
                yield answer
    reader.close()


def call_body(requests: Sequence[SampleRequest], params: SamplingParams, stop: Stop = _NO_STOP) -> dict[str, Any]:
    """The request for these samples. The token IDs of each prompt, and each image, are sent only once."""
    prompts: dict[ModelInput, int] = {}
    rows = [(prompts.setdefault(r.token_ids, len(prompts)), r.seed) for r in requests]
    has_limits = any(r.max_tokens is not None for r in requests)
    limits = [params.max_tokens if r.max_tokens is None else r.max_tokens for r in requests] if has_limits else []
    images: dict[Image, int] = {}
    places = [[(images.setdefault(i, len(images)), start, end) for i, start, end in placed_in(p)] for p in prompts]
    return {
        "prompts": list(map(tuple, prompts)),
        "rows": rows,
        "max_tokens": params.max_tokens,
        "temperature": params.temperature,
        "top_p": params.top_p,
        **({"top_k": params.top_k} if params.top_k else {}),
        "stop_token_ids": list(stop.token_ids),
        "stop": list(stop.strings),
        "row_max_tokens": limits,
        "images": [base64.b64encode(image.png()).decode() for image in images],
        "places": places if images else [],
        **_constraints(requests),
    }


def _constraints(requests: Sequence[SampleRequest]) -> dict[str, Any]:
    """The call's fields for constraints, each of which is sent only once."""
    numbers: dict[Constraint, int] = {}
    of_rows = [r.constraint and numbers.setdefault(r.constraint, len(numbers)) for r in requests]
    return {"constraints": list(map(asdict, numbers)), "row_constraints": of_rows} if numbers else {}


class AnswerReader:
    """Parses samples from the bytes of an answer, in chunks of any size."""

    def __init__(self, requests: Sequence[SampleRequest], *, max_tokens: int) -> None:
        self._missing = dict(enumerate(requests))
        self._num_rows = len(requests)
        has_sets = any(request.constraint for request in requests)
        self._longest_line = 4096 + (_BYTES_PER_TOKEN + _BYTES_PER_SET * has_sets) * max_tokens
        self._rest = b""
        self._has_ended = False

    def feed(self, chunk: bytes) -> list[Completion | NotDrawn]:
        """The samples that are complete after `chunk`. Raises UnusableAnswerError if it answers something else."""
        *lines, self._rest = (self._rest + chunk).split(b"\n")
        if len(self._rest) > self._longest_line:
            raise UnusableAnswerError(f"sent a line of more than {self._longest_line} bytes")
        return [answer for line in lines if line and (answer := self._read(line)) is not None]

    def close(self) -> None:
        """Raise UnusableAnswerError unless the answer was complete."""
        if not self._has_ended:
            raise UnusableAnswerError(f"broke off with {len(self._missing)} of {self._num_rows} samples to come")

    def _read(self, line: bytes) -> Completion | NotDrawn | None:
        if self._has_ended:
            raise UnusableAnswerError(f"went on after its end: {line[:100]!r}")
        try:
            fields = from_json(line)
            if "end" in fields:
                self._end(fields["end"])
                return None
            request = self._missing.pop(fields["row"], None)
            if request is None:
                raise UnusableAnswerError(f"sent row {fields['row']}, which was not asked for or came before")
            return _read_row(request, fields)
        except (KeyError, TypeError, ValueError, OverflowError) as error:
            raise UnusableAnswerError(f"sent a line that is not a sample ({error!r}): {line[:100]!r}") from error

    def _end(self, num_rows: int) -> None:
        if self._missing or num_rows != self._num_rows:
            raise UnusableAnswerError(
                f"ended after {num_rows} rows with {len(self._missing)} of {self._num_rows} samples to come"
            )
        self._has_ended = True


def _read_row(request: SampleRequest, fields: dict[str, Any]) -> Completion | NotDrawn:
    if "error" in fields:
        return NotDrawn(request=request, cause=str(fields["error"]), is_refused=bool(fields.get("is_refused")))
    versions: list[int] = []
    for label in fields["weight_versions"]:
        if label != messages.INITIAL_VERSION and not label.removeprefix("-").isdecimal():
            cause = f"its weights are {label!r}, not those of a policy version"
            return NotDrawn(request=request, cause=cause, is_unversioned=True)
        versions.append(messages.UNSYNCED if label == messages.INITIAL_VERSION else int(label))
    if not versions:
        return NotDrawn(request=request, cause="it does not say which weights answered")
    token_ids = np.fromiter(fields["token_ids"], np.int32)
    logprobs = np.frombuffer(base64.b64decode(fields["logprobs"], validate=True), dtype="<f4")
    if len(logprobs) != len(token_ids):
        raise ValueError(f"{len(logprobs)} logprobs for {len(token_ids)} tokens")
    finish_reason = fields["finish_reason"]
    if finish_reason not in ("stop", "length"):
        raise ValueError(f"finish_reason {finish_reason!r}")
    return Completion(
        request=request,
        token_ids=token_ids,
        logprobs=logprobs,
        finish_reason=finish_reason,
        policy_version=versions[0],
        switches=tuple(zip(map(int, fields.get("switches", ())), versions[1:], strict=True)),
        allowed=_read_allowed(fields["allowed"], len(token_ids)) if "allowed" in fields else None,
    )


def _read_allowed(fields: dict[str, Any], num_tokens: int) -> AllowedTokens:
    sets = tuple(shared(base64.b64decode(each, validate=True)) for each in fields["sets"])
    indices = np.fromiter(fields["indices"], np.int32)
    if len(indices) != num_tokens or np.any((indices < FORCED) | (indices >= len(sets))):
        raise ValueError(f"allowed tokens that do not fit {num_tokens} tokens and {len(sets)} sets")
    return AllowedTokens(sets, indices)
