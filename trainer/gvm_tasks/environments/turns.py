"""What the policy is asked for in an episode, and what it answers."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from gvm_tasks.datatypes.constraint import Constraint

Message = dict[str, Any]
"""As chat templates take it: `content` is text, and the arguments of `tool_calls` are objects."""


@dataclass(frozen=True, kw_only=True, slots=True)
class TurnRequest:
    """A whole conversation, and how the policy is to answer it."""

    messages: Sequence[Message]
    tools: Sequence[dict[str, Any]] = ()
    variables: Mapping[str, Any] = field(default_factory=dict)
    """For the chat template, in addition to the row's."""
    continues_last: bool = False
    """Whether the last message is the beginning of the turn."""
    max_tokens: int | None = None
    stop: Sequence[str] = ()
    """The turn ends before the first of these texts."""
    keeps_stop: bool = False
    """It ends after that text instead."""
    max_calls: int | None = None
    """Further calls of tools are dropped. With 0, calls stay part of the text."""
    constraint: Constraint | None = None
    num_choices: int = 1
    """Number of alternative turns."""
    is_trained: bool = True
    """False if the policy stands in for another model, such as a judge."""

    @property
    def history(self) -> Sequence[Message]:
        """The messages that stand before the turn."""
        return self.messages[:-1] if self.continues_last else self.messages


class Turn(NamedTuple):
    """A message of the policy, and how many tokens it read and wrote for it."""

    message: Message
    is_cut_off: bool
    num_read: int
    num_written: int
    stop_text: str | None = None
    """The request's stop text that ended it."""

    @property
    def reasoning(self) -> str | None:
        """What the model thought first. Response templates have several names for it."""
        thoughts = (self.message.get(key) for key in ("reasoning_content", "thinking", "reasoning"))
        return next((str(thought) for thought in thoughts if thought), None)

    @property
    def calls(self) -> list[dict[str, Any]]:
        """Its calls of tools, each with an `id` and a `function`."""
        return list(self.message.get("tool_calls", ()))
