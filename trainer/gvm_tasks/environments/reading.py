"""What the policy reads for a request.

An agent's prompt is the one that a served model would get for the same request. A loop over tools or a class has no
requests of its own, and appends to the sampled tokens, as TRL does.
"""

import json
from collections.abc import Sequence
from dataclasses import dataclass

from gvm_api.spec.environment import EnvironmentSpec
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.environments.chat_format import ChatFormat
from gvm_tasks.environments.conversations import Exchange
from gvm_tasks.environments.events import Events
from gvm_tasks.environments.hosted import MAX_CHARACTERS_PER_TOKEN
from gvm_tasks.environments.served_prompt import ServedPrompt
from gvm_tasks.environments.tool_results import ResultFilter
from gvm_tasks.environments.turns import Message, TurnRequest


@dataclass(frozen=True, kw_only=True, slots=True)
class Reading:
    """The prompt of one turn."""

    previous: Exchange | None
    """The conversation that the request continues."""
    shown: list[Message]
    """See `Exchange.shown`."""
    token_ids: tuple[int, ...]
    ending: str
    """The end of their text."""
    prompt: ServedPrompt | None = None

    @property
    def num_added(self) -> int:
        """By how many tokens its conversation has grown since the policy's last turn. 0 for a new conversation."""
        return 0 if self.previous is None else max(len(self.token_ids) - len(self.previous.part.token_ids), 0)


@dataclass(frozen=True, slots=True)
class Reader:
    """Builds the prompts of one episode. `previous` is always the conversation that a request continues, if any."""

    spec: EnvironmentSpec
    chat: ChatFormat
    prompt: Prompt
    filter: ResultFilter
    events: Events

    def num_characters(self, request: TurnRequest, previous: Exchange | None) -> int:
        """The size of all that is new in a request. A tool's result counts as far as it may be kept."""
        messages = request.messages[0 if previous is None else len(previous.shown) :]
        longest_result = self.spec.max_tool_result_tokens * MAX_CHARACTERS_PER_TOKEN
        results = [message for message in messages if message["role"] == "tool"]
        others = [message | {"content": ""} if message["role"] == "tool" else message for message in messages]
        as_text = json.dumps([others, request.tools, request.variables, request.stop], ensure_ascii=False, default=str)
        return len(as_text) + sum(min(len(result["content"]), longest_result) for result in results)

    def read(self, request: TurnRequest, previous: Exchange | None, *, is_first: bool) -> Reading:
        """The prompt for a request. Raises UnrenderableError if the chat template rejects it."""
        messages = self._filtered(request, previous, is_first=is_first)
        shown = messages[: len(request.history)]
        variables = {**self.prompt.variables, **request.variables}

        if previous is not None and self.spec.agent is None:
            sampled = previous.part.token_ids
            results = messages[len(previous.shown) + 1 :]
            added = self.chat.continuation(previous.turn.message, sampled[-1], results, variables)
            if added is not None:
                token_ids = (*sampled, *added.token_ids)
                return Reading(previous=previous, shown=shown, token_ids=token_ids, ending=added.text)

        if previous is None or previous.prompt is None or request.continues_last:
            served = ServedPrompt.of(self.chat, messages, request.tools, variables, continues=request.continues_last)
        else:
            served = previous.prompt.extended(self.chat, messages, request.tools, variables)
        return Reading(previous=previous, shown=shown, token_ids=served.token_ids, ending=served.ending, prompt=served)

    def _filtered(self, request: TurnRequest, previous: Exchange | None, *, is_first: bool) -> list[Message]:
        """The request's messages, with keys masked and long results cut. Each such event counts only once."""
        known = [] if previous is None else previous.shown
        unknown = request.messages[len(known) :]
        num_repeated = 0 if is_first else num_up_to_last_turn(unknown)
        repeated = [self.filter.apply(message, Events()) for message in unknown[:num_repeated]]
        new = [self.filter.apply(message, self.events) for message in unknown[num_repeated:]]
        return [*known, *repeated, *new]


def num_up_to_last_turn(messages: Sequence[Message]) -> int:
    """Number of messages up to the last one of the assistant. 0 if there is none."""
    backwards = range(len(messages), 0, -1)
    return next((count for count in backwards if messages[count - 1]["role"] == "assistant"), 0)
