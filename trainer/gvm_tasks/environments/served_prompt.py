"""The tokens that a served model reads for a request: the whole conversation, rendered and tokenised.

Doing that anew in every turn would take longer as the conversation grows. But most templates only append. So the new
messages are rendered behind a made-up question, and their text is added to the previous prompt. That shortcut is
compared with the whole rendering in the first turns, whenever their number has doubled, and whenever the conversation
takes a kind of step that it has not been checked for. If the two ever differ, it is rendered whole from then on.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Self

from gvm_tasks.environments.chat_format import ChatFormat, Tools
from gvm_tasks.environments.turns import Message

_FIRST_TURNS = 4
"""In the second turn, the real conversation looks like the made-up one, so that comparison proves little."""

type _Step = tuple[tuple[str, bool, bool, int], ...]
"""For each message that a request adds: its role, whether it has text and reasoning, and none, one or more calls."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ServedPrompt:
    """The prompt of one request, and what is known about appending to it."""

    text: str
    """See `ChatFormat.text_of`."""
    token_ids: tuple[int, ...]
    ending: str
    """The end of the text, with at least the last message."""
    num_messages: int
    num_turns: int = 1
    can_append: bool = True
    steps: frozenset[_Step] = frozenset()
    """The kinds of steps that the conversation has taken."""
    checked: frozenset[_Step] = frozenset()
    """The kinds of steps for which the shortcut was right. A new kind may change earlier turns, and empties this."""

    @classmethod
    def of(
        cls,
        chat: ChatFormat,
        messages: Sequence[Message],
        tools: Tools,
        variables: Mapping[str, Any],
        *,
        continues: bool = False,
    ) -> Self:
        """The prompt for a conversation. Raises like `ChatFormat.text_of`."""
        text = chat.text_of(messages, tools, variables, continues_last=continues)
        token_ids = tuple(chat.encode(text))
        return cls(text=text, token_ids=token_ids, ending=text, num_messages=len(messages))

    def extended(
        self, chat: ChatFormat, messages: Sequence[Message], tools: Tools, variables: Mapping[str, Any]
    ) -> Self:
        """The prompt for a conversation that begins with this one's messages. Raises like `ChatFormat.text_of`."""
        added = messages[self.num_messages :]
        step = _kind_of(added)
        checked = self.checked if step in self.steps else frozenset()
        num_turns = self.num_turns + 1
        is_due = num_turns <= _FIRST_TURNS or num_turns.bit_count() == 1

        addition = chat.text_added_by(added, variables) if self.can_append else None
        shortcut = None if addition is None else self.text + addition
        if shortcut is not None and step in checked and not is_due:
            text = shortcut
        else:
            text = chat.text_of(messages, tools, variables)

        return type(self)(
            text=text,
            token_ids=chat.encode_after(text, self.text, self.token_ids),
            ending=text.removeprefix(self.text),
            num_messages=len(messages),
            num_turns=num_turns,
            can_append=text == shortcut,
            steps=self.steps | {step},
            checked=checked | {step},
        )


def _kind_of(messages: Sequence[Message]) -> _Step:
    return tuple(
        (
            message["role"],
            bool(message["content"]),
            "reasoning_content" in message,
            min(len(message.get("tool_calls", ())), 2),
        )
        for message in messages
    )
