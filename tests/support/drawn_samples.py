"""Rollouts and training samples for tests that care about some of their fields only."""

import asyncio
import dataclasses
from collections.abc import Sequence
from typing import Any, cast

import numpy as np

from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_tasks.datatypes.constraint import ANY, FORCED, AllowedTokens, compress_set
from gvm_tasks.datatypes.frame import Frame
from gvm_tasks.datatypes.samples import Outcome, Prompt, Rollout, TrainingSample
from gvm_tasks.environments.single_turn import SingleTurn

REWARDS: dict[Outcome, float | None] = {"accepted": 1.0, "rejected": 0.0, "timeout": None, "error": None}


def rollout_of(
    outcome: Outcome,
    prompt_id: str = "a",
    index: int = 0,
    *,
    token_ids: Sequence[int] = (7,),
    logprobs: Sequence[float] | None = None,
    loss_mask: Sequence[int] | None = None,
    **fields: Any,
) -> Rollout:
    usual = {"text": "", "finish_reason": "stop", "policy_version": 0, "reward": REWARDS[outcome]}
    return Rollout(
        prompt_id=prompt_id,
        index=index,
        outcome=outcome,
        token_ids=np.array(token_ids, np.int32),
        logprobs=np.array([-0.5] * len(token_ids) if logprobs is None else logprobs, np.float32),
        loss_mask=np.array([1] * len(token_ids) if loss_mask is None else loss_mask, np.bool_),
        **(usual | fields),
    )


def allowed_of(choices: Sequence[Sequence[int]], *, num_vocab: int) -> AllowedTokens:
    """What a server would send if these tokens were allowed at each position."""
    numbers, indices = {}, []
    for tokens in choices:
        bits = np.packbits(np.isin(np.arange(num_vocab), tokens), bitorder="little")
        special = {1: FORCED, num_vocab: ANY}.get(len(tokens))
        indices.append(special or numbers.setdefault(compress_set(bits.tobytes()), len(numbers)))
    return AllowedTokens(tuple(numbers), np.array(indices, np.int32))


def training_sample(*, advantage: float, **fields: Any) -> TrainingSample:
    kinds = {"response_token_ids": np.int32, "old_logprobs": np.float32, "rollout_logprobs": np.float32}
    arrays = {name: np.array(fields[name], kind) for name, kind in kinds.items()}
    return TrainingSample(**fields | arrays, advantages=np.full(len(fields["response_token_ids"]), advantage))


def completion_of(request: SampleRequest, token_ids: Sequence[int], *, policy_version: int = 0) -> Completion:
    return Completion(
        request=request,
        token_ids=np.array(token_ids, np.int32),
        logprobs=np.full(len(token_ids), -0.5, np.float32),
        finish_reason="stop",
        policy_version=policy_version,
    )


def plain(value: Any) -> Any:
    """Dataclasses and arrays as dicts and lists, which can be compared."""
    if dataclasses.is_dataclass(value):
        return {field.name: plain(getattr(value, field.name)) for field in dataclasses.fields(value) if field.compare}
    if isinstance(value, np.ndarray):
        return value.tolist()
    if isinstance(value, list | tuple):
        return [plain(each) for each in value]
    return "NaN" if value != value else value


def named(name: str, *, answer: str = "") -> Prompt:
    """A prompt whose tokens spell its ID, so that a server can tell which one it is."""
    return Prompt(id=name, text=name, token_ids=tuple(name.encode()), answer=answer)


class Names:
    """Tells the prompt and the index of the requests in one stream: a prompt's seeds count up from its first."""

    def __init__(self) -> None:
        self._first_seeds: dict[tuple[int, ...], int] = {}

    def of(self, request: SampleRequest) -> tuple[str, int]:
        first = self._first_seeds.setdefault(request.token_ids, request.seed)
        return bytes(request.token_ids).decode(), request.seed - first


class _Spelled:
    def read(self, prompt: Prompt, token_ids: Sequence[int], *, is_cut_off: bool) -> tuple[str, Frame]:
        return f"{prompt.id}{token_ids[0]}", Frame()


@dataclasses.dataclass
class _Submitted:
    verifier: Any

    async def score(self, prompt: Prompt, rollout: Rollout) -> Any:
        return await asyncio.wrap_future(self.verifier.submit(rollout.text, prompt.answer))


def single_turn(verifier: Any) -> SingleTurn:
    """The real environment, in which a response reads as its prompt's ID and its first token: "a0"."""
    return SingleTurn(cast(Any, _Spelled()), cast(Any, _Submitted(verifier)))
