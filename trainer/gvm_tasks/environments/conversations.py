"""Follows the conversations of an episode. An agent may hold several, and may rewrite the history of each."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from os.path import commonprefix

from gvm_tasks.datatypes.samples import Conversation
from gvm_tasks.environments.parts import Part
from gvm_tasks.environments.served_prompt import ServedPrompt
from gvm_tasks.environments.turns import Message, Turn, TurnRequest

_SHOWN_CHARACTERS = 40


@dataclass(frozen=True, kw_only=True, slots=True, eq=False)
class Exchange:
    """The last request of a conversation, and the turn that answered it."""

    request: TurnRequest
    shown: list[Message]
    """The request's history as the policy read it, with keys masked and long results cut."""
    prompt: ServedPrompt | None
    """None if the prompt cannot be extended."""
    turn: Turn
    part: Part

    def is_continued_by(self, request: TurnRequest) -> bool:
        """Whether a request has this one's messages, then the turn, and then further messages."""
        before = self.request
        history = before.history
        if len(request.messages) <= len(history) + 1 or request.is_trained != before.is_trained:
            return False
        if request.tools != before.tools or request.variables != before.variables:
            return False
        return self.is_turn(request.messages[len(history)]) and request.messages[: len(history)] == history

    def is_turn(self, message: Message) -> bool:
        """Whether a message is the turn. Clients drop reasoning and white space, and put a stop text back."""
        text = self.turn.message["content"]
        texts = (text.strip(), (text + (self.turn.stop_text or "")).strip())
        has_calls = _functions(message) == _functions(self.turn.message)
        return message["role"] == "assistant" and message["content"].strip() in texts and has_calls

    def record(self) -> Conversation:
        """The conversation, for the run's records."""
        messages = [*self.shown, self.turn.message]
        return Conversation(tools=list(self.request.tools), messages=messages, is_trained=self.request.is_trained)


def rewriting(request: TurnRequest, exchanges: Sequence[Exchange]) -> str | None:
    """How a request that continues no conversation differs from the most similar one.

    None if it rewrites nothing, because it repeats an earlier request, or opens a conversation of its own.
    """
    comparable = [exchange for exchange in exchanges if exchange.request.is_trained]
    if not comparable:
        return None
    closest = max(reversed(comparable), key=lambda exchange: _num_common(exchange, request))
    num_common = _num_common(closest, request)
    before = [*closest.request.history, closest.turn.message]
    if num_common == len(before):
        return "the tools or the template's variables have changed"
    if num_common == len(request.messages):
        return None
    has_question = any(message["role"] == "user" for message in before[:num_common])
    has_turn = any(message["role"] == "assistant" for message in request.history)
    if not (has_question or has_turn):
        return None
    old, new = _differing_texts(before[num_common], request.messages[num_common])
    return f"message {num_common + 1} had {old!r}, and now has {new!r}"


def _num_common(exchange: Exchange, request: TurnRequest) -> int:
    """Number of the request's first messages that the conversation has too."""
    history, messages = exchange.request.history, request.messages
    for position, (old, new) in enumerate(zip(history, messages, strict=False)):
        if old != new:
            return position
    if len(messages) <= len(history):
        return len(messages)
    return len(history) + exchange.is_turn(messages[len(history)])


def _differing_texts(old: Message, new: Message) -> tuple[str, str]:
    """The two messages from shortly before their first difference."""
    texts = [old["content"], new["content"]]
    if texts[0] == texts[1]:
        texts = [json.dumps(message, ensure_ascii=False, sort_keys=True) for message in (old, new)]
    num_same = len(commonprefix(texts))  # noqa: RUF071 - these are texts, not paths
    start = max(num_same - _SHOWN_CHARACTERS // 4, 0)
    return texts[0][start : start + _SHOWN_CHARACTERS], texts[1][start : start + _SHOWN_CHARACTERS]


def _functions(message: Message) -> list[object]:
    return [call["function"] for call in message.get("tool_calls", ())]
