"""Records an episode: draws the policy's turns, and keeps every token as the policy read or wrote it.

If a conversation continues an earlier one, its new messages are appended to that one's tokens. Otherwise it begins a
new part of the episode. All parts together are one rollout.
"""

import hashlib
import json
from bisect import bisect_left
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

import numpy as np

from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.completion import Completion
from gvm_tasks.datatypes.frame import NO_FRAME, Frame
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Conversation, EpisodeRecord, Rollout
from gvm_tasks.environments.base import Generate
from gvm_tasks.environments.chat_format import ChatFormat, Message, RenderedText, Tools, UnrenderableError
from gvm_tasks.environments.events import Events
from gvm_tasks.environments.hosted import MAX_CHARACTERS_PER_TOKEN
from gvm_tasks.environments.tool_calls import converted_arguments, fits_a_tool, looks_like_call
from gvm_tasks.environments.tool_results import ResultFilter
from gvm_tasks.rewards.context import Ending
from gvm_tasks.rewards.response_text import ResponseText
from gvm_tasks.workers.text import CallError


class Turn(NamedTuple):
    """A message of the policy, and how many tokens it read and wrote for it."""

    message: Message
    is_cut_off: bool
    num_read: int
    num_written: int


@dataclass(slots=True)
class _Part:
    """A conversation that only grew. The three lists have one entry per token."""

    tools: Tools
    variables: Mapping[str, Any]
    messages: list[Message] = field(default_factory=list)
    token_ids: list[int] = field(default_factory=list)
    logprobs: list[float] = field(default_factory=list)
    loss_mask: list[bool] = field(default_factory=list)

    def is_continued_by(self, messages: Sequence[Message], tools: Tools, variables: Mapping[str, Any]) -> bool:
        """Whether a request only adds messages to this conversation."""
        if len(messages) <= len(self.messages) or list(tools) != list(self.tools) or variables != self.variables:
            return False
        return all(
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


class Recorder:
    """One episode. Its turns are drawn one after the other.

    Its tokens, in all parts together, are limited to those of the opening messages (at most `maxPromptTokens`) and
    `generate.max_tokens` more.
    """

    result: Ending | CallError | UnrenderableError
    """Set when the episode is over."""

    def __init__(
        self,
        spec: JobSpec,
        chat: ChatFormat,
        prompt: Prompt,
        generate: Generate,
        seed: int,
        *,
        penalises_failures: bool = False,
    ) -> None:
        assert spec.environment is not None
        self.prompt, self.seed = prompt, seed
        self.chat, self._generate, self._filter = chat, generate, ResultFilter(spec, chat, prompt)
        self._max_result_characters = spec.environment.max_tool_result_tokens * MAX_CHARACTERS_PER_TOKEN
        self._max_turns, self._max_prompt_tokens = spec.environment.max_turns, spec.dataset.max_prompt_tokens
        self._parts: list[_Part] = []
        self._tokens_left = generate.max_tokens
        self._last: tuple[RenderedText, Completion, bool] | None = None
        """What the last turn followed, that turn, and whether its last token is part of its text."""
        self.transcript = ""
        """The text of all turns, and of what lies between them, without special tokens."""
        self._num_calls = self._num_tool_tokens = 0
        self.messages: list[Message] = []
        """All that followed the opening messages."""
        self.num_turns = 0
        self.has_hit_limit = False
        """Whether a turn was refused. The episode then counts as cut off."""
        self._has_hit_own_limit = False
        """Whether the last turn was cut off by the `max_tokens` of its request, although the episode had room."""
        self.last_mistake = ""
        """What was wrong with the last turn, as in "the policy …"."""
        self.last_text = ""
        self.events = Events()
        self.tool_seconds = 0.0
        self.tool_errors: list[str] = []
        self._penalises_failures = penalises_failures
        self.calls: dict[str, CallError | None] = {}
        """By the name of a tool or agent: its first failure that an outage may have caused, or None if it worked."""

    def note_call(self, name: str, error: CallError | None = None) -> None:
        """Add a call to `calls`, unless it has failed for a reason of its own."""
        if (error is None or error.is_timeout or error.transient is not None) and not self.calls.get(name):
            self.calls[name] = error

    def note_last_call(self, name: str, error: CallError) -> None:
        """`note_call` for a failure that ends the episode. Before any is penalised, an outage must be ruled out."""
        if self._penalises_failures and self.num_turns and not self.calls.get(name):
            self.calls[name] = error
        else:
            self.note_call(name, error)

    async def turn(
        self,
        messages: Sequence[Message],
        tools: Tools,
        *,
        max_tokens: int | None = None,
        stop: Sequence[str] = (),
        keeps_stop: bool = False,
        max_calls: int | None = None,
        variables: Mapping[str, Any] | None = None,
    ) -> Turn | None:
        """The policy's answer to a whole conversation. None if the episode has reached one of its limits.

        Args:
            max_tokens: limit of this turn.
            stop: the turn ends before the first of these texts.
            keeps_stop: it ends after that text instead.
            max_calls: further calls of tools are dropped. 0 leaves all in the text.
            variables: for the chat template, in addition to the row's.

        Raises:
            UnrenderableError: the chat template rejects the messages, or the opening ones leave no room for a turn.
        """
        self.has_hit_limit |= self.num_turns >= self._max_turns or self._tokens_left < 1
        if self.has_hit_limit:
            return None
        size = self._num_characters(messages, tools, variables, stop)
        if size > (limit := MAX_CHARACTERS_PER_TOKEN * (self._max_prompt_tokens + self._generate.max_tokens)):
            # Encoding them would hold up all other episodes.
            self._exceed_limit(f"{size} characters with the descriptions of the tools (at most {limit} are tokenised)")
            return None
        part, context, new = self._context(messages, tools, {**self.prompt.variables, **(variables or {})})
        free = 0 if self._parts else min(len(context.token_ids), self._max_prompt_tokens)
        budget = self._tokens_left + free - len(context.token_ids)
        if budget < 1:
            self._exceed_limit(f"{len(context.token_ids)} tokens with the descriptions of the tools")
            return None
        read = (*part.token_ids, *context.token_ids)
        drawn = await self._generate(read, _turn_seed(self.seed, self.num_turns), min(budget, max_tokens or budget))
        completion = self._truncated_at(stop, drawn)
        ends_in_text = completion is not drawn or drawn.finish_reason != "stop"
        message = self._message(completion, context, () if max_calls == 0 else tools, max_calls)
        for stop_text in stop:
            head, matched_stop, _ = message["content"].partition(stop_text)
            message["content"] = head + matched_stop if keeps_stop else head

        if self._parts:
            self.messages += new
            self._num_tool_tokens += len(context.token_ids) if part.messages else 0
            self.transcript += self.chat.decode(context.token_ids, is_plain=True) if part.messages else "\n"
        if not part.messages:
            self._parts.append(part)
        part.append(context.token_ids, completion)
        part.messages = [*(messages[:-1] if messages[-1]["role"] == "assistant" else messages), message]
        self.messages.append(message)
        self.last_text = self.chat.decode(completion.token_ids.tolist(), is_plain=True)
        self.transcript += self.last_text
        self._tokens_left, self._last = budget - len(completion.token_ids), (context, completion, ends_in_text)
        self._has_hit_own_limit = completion.finish_reason != "stop" and (max_tokens or budget) < budget
        self.num_turns += 1
        return Turn(message, completion.finish_reason != "stop", len(read), len(completion.token_ids))

    def add_unread(self, results: Sequence[Message]) -> None:
        """Record the results of the last turn's calls. The policy never reads them, so they have no tokens."""
        self.messages += [self._filter.apply(result, Events()) for result in results]

    def rollout(self, text: ResponseText) -> Rollout:
        """The episode so far, not yet judged. Its text is that of the last turn, so no reward reads a tool's result."""
        token_ids = [token_id for part in self._parts for token_id in part.token_ids]
        prompt_length = len(self.prompt.token_ids)
        has_prompt = bool(self._parts) and tuple(token_ids[:prompt_length]) == self.prompt.token_ids
        skipped = prompt_length if has_prompt and not any(self._parts[0].loss_mask[:prompt_length]) else 0
        starts = np.cumsum([0, *(len(part.token_ids) for part in self._parts)])[:-1] - skipped
        last_text, frame, is_cut_off, version = "", NO_FRAME, True, 0
        if self._last is not None:
            context, last, ends_in_text = self._last
            is_cut_off, version = last.finish_reason != "stop", last.policy_version
            before = replace(self.prompt, text=context.text, token_ids=tuple(context.token_ids))
            last_text, frame = text.read(before, last.token_ids, is_cut_off=ends_in_text)
        return Rollout(
            prompt_id=self.prompt.id,
            token_ids=np.array(token_ids[skipped:], np.int32),
            logprobs=np.array([logprob for part in self._parts for logprob in part.logprobs][skipped:], np.float32),
            loss_mask=np.array(
                [is_trained for part in self._parts for is_trained in part.loss_mask][skipped:], np.bool_
            ),
            starts=tuple(starts[starts >= 0].tolist()),
            text=last_text,
            frame=Frame(frame.opened, frame.stop),  # functions for TRL get the episode's messages
            finish_reason="length" if is_cut_off or self.has_hit_limit else "stop",
            policy_version=version,
            episode=EpisodeRecord(
                messages=self.messages,
                num_turns=self.num_turns,
                num_tool_calls=self._num_calls,
                num_tool_errors=len(self.tool_errors),
                tool_error=next(iter(self.tool_errors), ""),
                num_tool_tokens=self._num_tool_tokens,
                tool_seconds=self.tool_seconds,
                events=dict(self.events.counts) | self._other_limit(),
                conversations=[
                    Conversation(tools=list(part.tools), messages=part.messages, is_trained=True)
                    for part in self._parts
                ],
            ),
        )

    def _other_limit(self) -> dict[str, int]:
        """The event of an episode that counts as cut off, but not for its number of tokens."""
        if self._has_hit_own_limit:
            return {"request_limit": 1}
        return {"turn_limit": 1} if self.has_hit_limit and self.num_turns >= self._max_turns else {}

    def _exceed_limit(self, size: str) -> None:
        if not self._parts:
            raise UnrenderableError(
                "",
                f"the opening messages have {size}, which leaves no room for a response",
                "raise dataset.maxPromptTokens",
            )
        self.has_hit_limit = True

    def _num_characters(self, messages: Sequence[Message], *others: Any) -> int:
        """All text that would be tokenised. A tool's result counts as far as it may be kept."""
        results = [min(len(m["content"]), self._max_result_characters) for m in messages if m["role"] == "tool"]
        rest = [message | {"content": ""} if message["role"] == "tool" else message for message in messages]
        return sum(results) + len(json.dumps([rest, others], ensure_ascii=False, default=str))

    def _context(
        self, messages: Sequence[Message], tools: Tools, variables: Mapping[str, Any]
    ) -> tuple[_Part, RenderedText, list[Message]]:
        """The part that the conversation continues or a new one, what is added to it, and the messages that are new."""
        continued = [part for part in self._parts if part.is_continued_by(messages, tools, variables)]
        part = max(reversed(continued), key=lambda candidate: len(candidate.messages), default=None)
        last_turn = max((at for at, message in enumerate(messages) if message["role"] == "assistant"), default=-1)
        num_known = len(part.messages) if part else last_turn + 1 if self._parts else 0
        new = [self._filter.apply(message, self.events) for message in messages[num_known:]]
        if part and (context := self.chat.continuation(part.messages[-1], part.token_ids[-1], new, variables)):
            return part, context, new
        whole = [*(self._filter.apply(message, Events()) for message in messages[:num_known]), *new]  # counted before
        return _Part(tools, variables), self.chat.opening(whole, tools, variables), whole[last_turn + 1 :]

    def _truncated_at(self, stop: Sequence[str], drawn: Completion) -> Completion:
        """The tokens up to the one that completes a stop text, as if the server had stopped there."""
        ids = drawn.token_ids.tolist()

        def has_stopped(length: int) -> bool:
            text = self.chat.decode(ids[:length])
            return any(stop_text in text for stop_text in stop)

        if not stop or not has_stopped(len(ids)):
            return drawn
        end = bisect_left(range(len(ids)), True, key=has_stopped)
        return replace(drawn, token_ids=drawn.token_ids[:end], logprobs=drawn.logprobs[:end], finish_reason="stop")

    def _message(self, completion: Completion, context: RenderedText, tools: Tools, max_calls: int | None) -> Message:
        message = self.chat.read(completion.token_ids.tolist(), after=context.text, tools=tools)
        calls, self.last_mistake = message.pop("tool_calls", [])[:max_calls], ""
        if completion.finish_reason != "stop":  # the parser would complete a call that was cut
            self.last_mistake = "was cut off"
        elif calls:
            message["tool_calls"] = calls
            text = self.chat.decode(completion.token_ids.tolist())
            for name in converted_arguments([call["function"] for call in calls], text):
                self.events.add(
                    "argument_converted",
                    f"the policy wrote the argument {name} in quotes, and the tool gets it as its declared type; vLLM "
                    "does not convert it, so do that too where you serve the model",
                )
            if not all(fits_a_tool(call["function"], tools) for call in calls):
                self.last_mistake = "made a call that fits no tool"
        elif tools and looks_like_call(message["content"], tools):
            self.last_mistake = "made a call that cannot be read"
            self.events.add(
                "call_unread",
                "a turn looks like a call of a tool, but cannot be read and counts as text; if it is well-formed, set "
                f"model.responseTemplate: {message['content'][-150:]!r}",
            )
        for call in message.get("tool_calls", ()):
            self._num_calls += 1
            call["id"] = f"call{self._num_calls:05d}"  # Mistral's templates want nine letters and digits
        return message


def _turn_seed(seed: int, turn: int) -> int:
    """The seed of a turn. The first uses the episode's seed, and later ones get seeds that no other episode has."""
    return int.from_bytes(hashlib.blake2b(f"{seed} {turn}".encode(), digest_size=7).digest()) if turn else seed
