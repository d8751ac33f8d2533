"""One sequence of an episode's tokens, and the conversation that it holds."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from gvm_tasks.datatypes.completion import Completion
from gvm_tasks.environments.chat_format import Message, Tools


@dataclass(slots=True)
class EpisodePart:
    """A conversation that only grew. The three lists have one entry per token."""

    tools: Tools
    variables: Mapping[str, Any]
    messages: list[Message] = field(default_factory=list)
    token_ids: list[int] = field(default_factory=list)
    logprobs: list[float] = field(default_factory=list)
    loss_mask: list[bool] = field(default_factory=list)

    def is_continued_by(self, messages: Sequence[Message], tools: Tools, variables: Mapping[str, Any]) -> bool:
        """Whether a request only adds messages to this conversation."""
        is_longer = len(messages) > len(self.messages) and (list(tools), variables) == (
            list(self.tools),
            self.variables,
        )
        return is_longer and all(
            a is b or _comparison_key(a) == _comparison_key(b) for a, b in zip(self.messages, messages, strict=False)
        )

    def append(self, context: Sequence[int], completion: Completion) -> None:
        """Add what the policy read, and what it then wrote."""
        self.token_ids += [*context, *completion.token_ids.tolist()]
        self.logprobs += [0.0] * len(context) + completion.logprobs.tolist()
        self.loss_mask += [False] * len(context) + [True] * len(completion.token_ids)


def _comparison_key(message: Message) -> Any:
    """What must be equal for two messages to be the same. Clients drop reasoning, and white space at the ends."""
    return message["role"], message["content"].strip(), [call["function"] for call in message.get("tool_calls", ())]
