"""A teacher on a vLLM server. Plain `vllm serve MODEL` is enough, without a plugin or further options."""

import asyncio
import logging
import os
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Self

import httpx2
import numpy as np
from transformers import PreTrainedTokenizerBase

from gvm_api.errors import InvalidInputError, SpecProblem
from gvm_api.outages import Transient, of_response
from gvm_api.spec import JobSpec
from gvm_api.spec.teacher import TEACHER, TEACHER_API_KEY
from gvm_host.concurrency import gather_or_cancel
from gvm_host.model_source import locate
from gvm_tasks.datatypes.samples import Logprobs, TrainingSample
from gvm_tasks.workers.outages import Service
from gvm_tasks.workers.services import Services
from gvm_tasks.workers.text import CallError, line, took_longer
from gvm_trainer.extensions.teacher.tokens import CONVERSATION, OTHER_VOCABULARY, check_ends
from gvm_trainer.process.termination import as_invalid_input

_FIELD = f"{TEACHER}.url"
_CONCURRENCY = 32
_MOST_CANDIDATES = 64
"""Special tokens that are tried as stop tokens. Hundreds of reserved ones may follow them."""
_TOKENS_PER_COMPARISON = 16_384

logger = logging.getLogger(__name__)


class TeacherServer:
    """Scores samples. With `services`, requests wait during an outage.

    Its methods raise InvalidInputError if the server refuses a request or does not suit the job, and ConnectionError if
    it keeps failing.
    """

    def __init__(self, spec: JobSpec, tokenizer: PreTrainedTokenizerBase, services: Services | None = None) -> None:
        teacher = spec.algorithm.teacher
        assert teacher is not None
        assert teacher.url is not None
        self._spec, self._tokenizer, self._model = spec, tokenizer, teacher.model
        self._last_token, self._is_checked = len(tokenizer) - 1, False
        key = os.environ.get(TEACHER_API_KEY, "").strip()
        if not (key.isascii() and key.isprintable()):
            raise InvalidInputError(
                "spec.learner.env", f"{TEACHER_API_KEY} is not one line of ASCII text", "correct it"
            )
        self._http = httpx2.AsyncClient(
            base_url=teacher.url.rstrip("/").removesuffix("/v1"),
            headers={"Authorization": f"Bearer {key}"} if key else {},
            timeout=None,
            limits=httpx2.Limits(keepalive_expiry=2.0),  # vLLM closes an idle connection after 5 s
        )
        service = partial(services.server, "the teacher", "TeacherScoring") if services else Service
        self._service = service(concurrency=_CONCURRENCY)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._service.close()
        await self._http.aclose()

    async def check_if_new(self) -> None:
        """Check a server that has never worked. Others are checked on first use, so no outage delays the start."""
        if not self._service.has_worked:
            await self.check()

    async def check(self) -> list[SpecProblem]:
        """Find the teacher's name, check its length, vocabulary and end tokens, and return the warnings."""
        served = {model["id"]: model for model in await self._ask("/v1/models", None, "data")}
        if self._model is None and len(served) == 1:
            self._model = next(iter(served))
        if self._model not in served:
            raise InvalidInputError(
                f"{TEACHER}.model",
                f"is {self._model or 'unset'}, but the server has {line(', '.join(served))}",
                "name one",
            )
        # vLLM must generate one more token.
        needed = self._spec.dataset.max_prompt_tokens + self._spec.rollout.max_response_tokens + 1
        if (longest := served[self._model].get("max_model_len") or needed) < needed:
            raise InvalidInputError(
                _FIELD,
                f"the server takes {longest} tokens, but scoring the longest sequence needs {needed}",
                "raise its --max-model-len, or lower rollout.maxResponseTokens",
            )
        await self._check_vocabulary()
        warnings = [warning async for warning in self._check_ends()]
        for warning in warnings:
            logger.warning("%s", warning)
        self._is_checked = True
        return warnings

    async def score_samples(self, samples: Sequence[TrainingSample]) -> list[TrainingSample]:
        """The samples with their `teacher_logprobs`.

        Raises:
            InvalidInputError: a sample has a constraint, over whose tokens a server cannot renormalise.
        """
        if any(sample.allowed is not None for sample in samples):
            raise InvalidInputError(
                _FIELD,
                "the agent constrains a turn with tool_choice, response_format or a strict tool, and a server cannot "
                "give the teacher's probabilities among the allowed tokens",
                "load the teacher with spec.algorithm.teacher.path, or leave those out of the agent's requests",
            )
        if not self._is_checked:
            await self.check()
        return await gather_or_cancel(map(self._score_sample, samples))

    async def _score_sample(self, sample: TrainingSample) -> TrainingSample:
        prompt = () if 0 in sample.starts else sample.prompt_token_ids
        # A policy can sample one of the unused rows at the end of its output layer, which the teacher may not have.
        tokens = np.minimum([*prompt, *sample.response_token_ids], self._last_token)
        parts = np.split(tokens, np.cumsum(sample.part_lengths)[:-1])
        logprobs = np.concatenate([await self._logprobs(part.tolist()) for part in parts])
        return replace(sample, teacher_logprobs=logprobs[len(prompt) :])

    async def _logprobs(self, tokens: list[int]) -> Logprobs:
        """The teacher's log-probability of each token, with 0 for the first."""
        body = {"prompt": tokens, "max_tokens": 1, "temperature": 0.0, "prompt_logprobs": 0}
        (choice,) = await self._ask("/v1/completions", body, "choices")
        try:
            pairs = zip(tokens[1:], choice["prompt_logprobs"][1:], strict=True)
            return np.array([0.0, *(scores[str(token)]["logprob"] for token, scores in pairs)], np.float32)
        except KeyError, TypeError, ValueError:
            raise InvalidInputError(_FIELD, "the server gave no prompt_logprobs", "use a vLLM server") from None

    async def _check_vocabulary(self) -> None:
        """Compare vocabularies. Spaces are ignored, as versions of transformers put them between tokens differently."""

        async def read(tokens: Sequence[int]) -> tuple[str, str]:
            teacher_text = await self._ask("/detokenize", {"tokens": list(tokens)}, "prompt")
            policy_text = self._tokenizer.decode(list(tokens), skip_special_tokens=False)
            return "".join(str(policy_text).split()), "".join(str(teacher_text).split())

        for start in range(0, self._last_token + 1, _TOKENS_PER_COMPARISON):
            tokens = range(start, min(start + _TOKENS_PER_COMPARISON, self._last_token + 1))
            if len(set(await read(tokens))) == 1:
                continue
            while len(tokens) > 1:
                half = tokens[: len(tokens) // 2]
                tokens = half if len(set(await read(half))) > 1 else tokens[len(half) :]
            policy_text, teacher_text = await read(tokens)
            raise InvalidInputError(
                _FIELD,
                f"{self._model} has another vocabulary than the policy: token {tokens[0]} is {line(teacher_text)!r} "
                f"for the teacher and {policy_text!r} for the policy",
                OTHER_VOCABULARY,
            )

    async def _check_ends(self) -> AsyncIterator[SpecProblem]:
        """Check the end tokens. A server does not list its stop tokens, so it is forced to generate each candidate."""
        tokenizer, teacher = self._tokenizer, str(self._model)
        body = {"messages": CONVERSATION, "add_generation_prompt": False}
        chat = await self._ask("/tokenize", body, "tokens", otherwise=[])
        special = [number for number, token in tokenizer.added_tokens_decoder.items() if token.special]
        candidates = sorted({tokenizer.eos_token_id or 0, *sorted(special)[:_MOST_CANDIDATES], *chat[-2:]})
        stops = {token for token in candidates if await self._stops_at(token)}
        with as_invalid_input():
            folder = (await asyncio.to_thread(locate, self._spec.model, with_weights=False)).weights
            ends = check_ends(self._spec, tokenizer, folder, field=_FIELD, teacher=teacher, stops=stops, chat=chat)
            for warning in ends:
                yield warning
        if not chat and tokenizer.chat_template:
            version = line(str(await self._ask("/version", None, "version", otherwise="of an unknown version")))
            yield SpecProblem(
                _FIELD,
                f"{teacher} (vLLM {version}) does not tokenise a chat, so its end of a turn was not checked",
                "serve it with its chat template, or watch the length of the responses",
            )

    async def _stops_at(self, token: int) -> bool:
        forced = {"prompt": [0], "max_tokens": 2, "temperature": 0.0, "allowed_token_ids": [token]}
        # A tokenizer may have special tokens that its model lacks. The server refuses those.
        refused = None if token == self._tokenizer.eos_token_id else [{"finish_reason": None}]
        (choice,) = await self._ask("/v1/completions", forced, "choices", otherwise=refused)
        return bool(choice.get("finish_reason") == "stop")

    async def _ask(self, route: str, body: dict[str, Any] | None, key: str, *, otherwise: Any = None) -> Any:
        """The field `key` of the reply, or `otherwise`, if given, when the server refuses the request."""
        try:
            call = partial(self._request, route, body, key)
            return await self._service.call(call, retries=self._spec.rollout.request_retries)
        except CallError as error:
            if error.transient is not None:
                raise ConnectionError(f"{_FIELD}: the server {error}; check its address and its log") from None
            if otherwise is not None:
                return otherwise
            raise InvalidInputError(
                _FIELD, f"the server {error}", f"give the address of a vLLM server, and its key in {TEACHER_API_KEY}"
            ) from None

    async def _request(self, route: str, body: dict[str, Any] | None, key: str) -> Any:
        seconds = self._spec.rollout.request_timeout_seconds
        try:
            async with asyncio.timeout(seconds):
                method, payload = ("GET", None) if body is None else ("POST", {"model": self._model, **body})
                response = await self._http.request(method, route, json=payload)
        except TimeoutError:
            raise CallError(took_longer(seconds), is_timeout=True, transient=Transient()) from None
        except httpx2.HTTPError as error:
            raise CallError(line(f"gave no reply ({type(error).__name__}: {error})"), transient=Transient()) from None
        if not response.is_success:
            message = f"replied to {route} with status {response.status_code}: {line(response.text)}"
            raise CallError(message, transient=of_response(response.status_code, response.headers))
        try:
            return response.json()[key]
        except ValueError, KeyError, TypeError:
            raise CallError(f"replied to {route} without `{key}`: {line(response.text)}") from None
