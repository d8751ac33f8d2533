"""What a reward may see of a response, besides its text and the correct answer."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from gvm_tasks.datatypes.frame import NO_FRAME, Frame
from gvm_tasks.rewards.snapshot import ObjectSnapshot


@dataclass(frozen=True, kw_only=True, slots=True)
class Ending:
    """How an episode with tools ended."""

    messages: list[dict[str, Any]]
    """The messages of the assistant and the tools after the prompt."""
    transcript: str
    """All turns as text."""
    reward: float | None
    """From the environment's `get_reward`, or what the agent returned."""
    scores: Mapping[str, float] = field(default_factory=dict)
    """The named scores that the agent returned."""
    state: ObjectSnapshot | None
    """The object of `environment.class`, if a function may ask for it."""
    observation: str = ""
    """What the class's `reset` has added to the question."""
    lists: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The lists that tools have returned, by the ID of the call, if a function may ask for them. See `pack_list`."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Context:
    """Where a response comes from. The fields before `token_ids` come from its `Prompt`."""

    question: str | list[dict[str, Any]] = ""
    shown: str = ""
    """The question with what `promptTemplate` adds to it."""
    row: Mapping[str, Any] = field(default_factory=dict)
    answer_column: str = "answer"
    source: str = ""
    rewards: Sequence[str] = ()
    token_ids: Sequence[int] = ()
    step: int = 0
    """The policy version. In an evaluation it is the last one, so that a reward's schedule does not move the score."""
    max_iterations: int = 1
    ending: Ending | None = None
    frame: Frame = NO_FRAME


NO_CONTEXT = Context()


class Response(NamedTuple):
    """What a reward is asked about."""

    completion: str
    answer: Any
    context: Context = NO_CONTEXT
