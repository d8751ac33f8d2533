"""Records an episode: draws the policy's turns, and keeps every token as the policy read or wrote it.

Each request has a whole conversation. The recorder finds the one in `conversations` that it continues, if any. It gets
the prompt from `reading`, draws the turn, has `turn_parser` make a message of it, and adds the tokens to the episode's
`parts`. All parts together are one rollout.
"""

import hashlib
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.completion import Completion
from gvm_tasks.datatypes.frame import NO_FRAME, Frame
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import EpisodeRecord, Rollout
from gvm_tasks.environments import parts
from gvm_tasks.environments.base import Generate
from gvm_tasks.environments.chat_format import ChatFormat, Tools, UnrenderableError
from gvm_tasks.environments.conversations import Exchange, rewriting
from gvm_tasks.environments.events import Events
from gvm_tasks.environments.hosted import MAX_CHARACTERS_PER_TOKEN
from gvm_tasks.environments.reading import Reader, Reading, num_up_to_last_turn
from gvm_tasks.environments.tool_results import ResultFilter
from gvm_tasks.environments.turn_parser import TurnParser
from gvm_tasks.environments.turns import Message, Turn, TurnRequest
from gvm_tasks.rewards.context import Ending
from gvm_tasks.rewards.response_text import ResponseText
from gvm_tasks.workers.credentials import safe_to_record
from gvm_tasks.workers.text import CallError

MAX_UNTRAINED_TURNS = 256


class Recorder:
    """One episode. Its turns are drawn one after the other.

    `generate.max_tokens` limits what the policy writes, together with the messages that are added to its conversations.
    The opening of a conversation does not count, and so neither does a rewritten history. But each conversation must
    fit into `maxPromptTokens` and that limit together, as it must on the servers.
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
        self.prompt = prompt
        self.seed = seed
        self.chat = chat
        self._generate = generate
        self.events = Events()
        self._filter = ResultFilter(spec, chat, prompt)
        self._reader = Reader(spec.environment, chat, prompt, self._filter, self.events)
        self._parser = TurnParser(chat, self.events)
        self._penalises_failures = penalises_failures

        self._max_turns = spec.environment.max_turns
        self._max_length = spec.dataset.max_prompt_tokens + generate.max_tokens
        self._tokens_left = generate.max_tokens

        self._exchanges: list[Exchange] = []
        """The last one of each conversation."""
        self._parts: list[parts.Part] = []
        self._last: tuple[Reading, Completion, bool] | None = None
        """What the last turn followed, that turn, and whether its last token is part of its text."""
        self._untrained: list[Turn] = []
        self._num_draws = 0
        self._num_calls = 0
        self._num_tool_tokens = 0
        self._has_hit_own_limit = False
        """Whether the last turn was cut off by the `max_tokens` of its request, although the episode had room."""

        self.transcript = ""
        """The text of all turns, and of what lies between them, without special tokens."""
        self.messages: list[Message] = []
        """All that followed the opening messages."""
        self.num_turns = 0
        self.has_hit_limit = False
        """Whether a turn was refused. The episode then counts as cut off."""
        self.last_mistake = ""
        """What was wrong with the last turn, as in "the policy …"."""
        self.last_text = ""
        self.tool_seconds = 0.0
        self.tool_errors: list[str] = []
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

    async def turn(self, messages: Sequence[Message], tools: Tools, **options: Any) -> Turn | None:
        """`turns` for a single one. A last message of the assistant is its beginning."""
        continues_last = messages[-1]["role"] == "assistant"
        request = TurnRequest(messages=list(messages), tools=tools, continues_last=continues_last, **options)
        return next(iter(await self.turns(request)), None)

    async def turns(self, request: TurnRequest) -> list[Turn]:
        """The policy's answers to a request. Empty if the episode has reached one of its limits.

        Several choices count as one turn, with the tokens of the longest. The first is the one that a reward reads.

        Raises:
            UnrenderableError: the chat template rejects the messages, or the opening ones leave no room for a turn.
            ConstraintError: the servers cannot follow the request's constraint.
        """
        if request.is_trained:
            self.has_hit_limit |= self.num_turns >= self._max_turns or self._tokens_left < 1
            if self.has_hit_limit:
                return []
        elif len(self._untrained) >= MAX_UNTRAINED_TURNS:
            raise UnrenderableError("", f"the episode has had {MAX_UNTRAINED_TURNS} untrained turns", "ask for fewer")

        previous = next((each for each in reversed(self._exchanges) if each.is_continued_by(request)), None)
        size = self._reader.num_characters(request, previous)
        limit = MAX_CHARACTERS_PER_TOKEN * self._max_length
        if size > limit:  # tokenising them would hold up all other episodes
            with_tools = f"{size} characters with the descriptions of the tools"
            self._exceed_limit(request, f"{with_tools} (at most {limit} are tokenised)")
            return []
        reading = self._reader.read(request, previous, is_first=not self._parts)

        tokens_left = self._tokens_left - reading.num_added if request.is_trained else self._generate.max_tokens
        budget = min(tokens_left, self._max_length - len(reading.token_ids))
        if budget < 1:
            self._exceed_limit(request, f"{len(reading.token_ids)} tokens with the descriptions of the tools")
            return []
        max_tokens = min(budget, request.max_tokens or budget)
        drawn = [await self._draw(request, reading, max_tokens) for _ in range(request.num_choices)]

        completions = [self._parser.stopped(completion, request.stop) for completion in drawn]
        turns = [self._parser.parse(completion, request, reading) for completion in completions]
        if request.is_trained:
            self._record_request(request, reading)
            self._record_turn(request, turns[0], completions[0])
            is_cut_off = completions[0].finish_reason != "stop"
            self._last = reading, completions[0], is_cut_off or completions[0] is not drawn[0]
            self._has_hit_own_limit = is_cut_off and max_tokens < budget
            self._tokens_left = tokens_left - max(turn.num_written for turn in turns)
        else:
            self._untrained += turns
        self._keep(request, reading, turns, completions)
        return turns

    def add_unread(self, results: Sequence[Message]) -> None:
        """Record the results of the last turn's calls. The policy never reads them, so they have no tokens."""
        self.messages += [self._filter.apply(result, Events()) for result in results]

    def rollout(self, text: ResponseText) -> Rollout:
        """The episode so far, not yet judged. Its text is that of the last turn, so no reward reads a tool's result."""
        last_text, frame, is_cut_off, version = "", NO_FRAME, True, 0
        if self._last is not None:
            reading, last, ends_in_text = self._last
            is_cut_off = last.finish_reason != "stop"
            version = last.policy_version
            before = replace(self.prompt, text=reading.ending, token_ids=reading.token_ids)
            last_text, frame = text.read(before, last.token_ids, is_cut_off=ends_in_text)
        return Rollout(
            prompt_id=self.prompt.id,
            **parts.join(self._parts, tuple(self.prompt.token_ids))._asdict(),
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
                num_untrained_read=sum(turn.num_read for turn in self._untrained),
                num_untrained_written=sum(turn.num_written for turn in self._untrained),
                tool_seconds=self.tool_seconds,
                events=dict(self.events.counts) | self._other_limit(),
                conversations=[exchange.record() for exchange in self._exchanges],
            ),
        )

    def _other_limit(self) -> dict[str, int]:
        """The event of an episode that counts as cut off, but not for its number of tokens."""
        if self._has_hit_own_limit:
            return {"request_limit": 1}
        return {"turn_limit": 1} if self.has_hit_limit and self.num_turns >= self._max_turns else {}

    def _exceed_limit(self, request: TurnRequest, size: str) -> None:
        if not (request.is_trained and self._parts):
            messages = "the opening messages" if request.is_trained else "the messages of an untrained turn"
            reason = f"{messages} have {size}, which leaves no room for a response"
            raise UnrenderableError("", reason, "raise dataset.maxPromptTokens")
        self.has_hit_limit = True

    async def _draw(self, request: TurnRequest, reading: Reading, max_tokens: int) -> Completion:
        seed = _turn_seed(self.seed, self._num_draws)
        completion = await self._generate(reading.token_ids, seed, max_tokens, request.constraint)
        self._num_draws += 1
        return completion

    def _record_request(self, request: TurnRequest, reading: Reading) -> None:
        """Add what is new in a request to the episode's messages and transcript."""
        if not self._parts:
            return
        if reading.previous is None and (difference := rewriting(request, self._exchanges)):
            self.events.add(
                "history_rewritten",
                "the agent has rewritten its history, so training reads that history once more: "
                + safe_to_record(difference),
            )
        new = reading.shown[num_up_to_last_turn(reading.shown) :]
        self.messages += map(self._with_tool_name, new)
        self._num_tool_tokens += reading.num_added
        if reading.previous is None:
            self.transcript += "\n"
        elif reading.previous.part.is_continued_by(reading.token_ids):
            added = reading.token_ids[len(reading.previous.part.token_ids) :]
            self.transcript += self.chat.decode(added, is_plain=True)
        else:
            self.transcript += "".join(f"\n{message['content']}" for message in new) + "\n"

    def _with_tool_name(self, message: Message) -> Message:
        """Agents name a result's call, but rewards for TRL look for its tool."""
        if message["role"] != "tool" or "name" in message:
            return message
        return message | {"name": self._parser.tool_names.get(message.get("tool_call_id", ""), "")}

    def _record_turn(self, request: TurnRequest, turn: Turn, completion: Completion) -> None:
        self.messages.append(turn.message)
        self.last_text = self.chat.decode(completion.token_ids.tolist(), is_plain=True)
        self.transcript += self.last_text
        self.num_turns += 1
        self._num_calls += len(turn.calls)
        self.last_mistake = self._parser.mistake_in(turn, completion, request)

    def _keep(self, request: TurnRequest, reading: Reading, turns: list[Turn], completions: list[Completion]) -> None:
        """Add the turns to parts and conversations. Only the first choice can continue the earlier ones."""
        previous = reading.previous
        prompt = None if request.continues_last else reading.prompt
        for turn, completion in zip(turns, completions, strict=True):
            if previous is not None and previous.part.is_continued_by(reading.token_ids):
                part = previous.part
            else:
                part = parts.Part()
                self._parts += [part] if request.is_trained else []
            part.add(reading.token_ids, completion)

            exchange = Exchange(request=request, shown=reading.shown, prompt=prompt, turn=turn, part=part)
            if previous is None:
                self._exchanges.append(exchange)
            else:
                self._exchanges[self._exchanges.index(previous)] = exchange
            previous = None


def _turn_seed(seed: int, draw: int) -> int:
    """The seed of a turn. The first uses the episode's seed, and later ones get seeds that no other episode has."""
    return int.from_bytes(hashlib.blake2b(f"{seed} {draw}".encode(), digest_size=7).digest()) if draw else seed
