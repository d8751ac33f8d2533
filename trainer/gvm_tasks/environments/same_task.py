"""Refuses users' code that would give every episode the same task, because it expects one process to play them all.

If an episode has advanced a variable that outlives it (see `carried_state`), its prompt is played a few more times,
without the policy. The task of such a play is the words that the policy would read first, and those of the instance's
data. A word is stuck if it changes when one process plays on with the same seed, and yet every new process has it,
whatever its seed. Code whose task comes from its row, or from a generator, has no such word.
"""

import re
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass

import numpy as np

from gvm_api.errors import InvalidInputError
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_tasks.datatypes.constraint import Constraint
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.environments.carried_state import OF_INSTANCE
from gvm_tasks.environments.chat_format import ChatFormat, UnrenderableError
from gvm_tasks.environments.hosted import ROUTE_COLUMN
from gvm_tasks.environments.recorder import Recorder
from gvm_tasks.images.placement import ModelInput
from gvm_tasks.workers.forks import Forks
from gvm_tasks.workers.text import CallError
from gvm_tasks.workers.worker import Worker

_NUM_IN_ONE_PROCESS = 3
_NUM_SEEDS = 16
"""A word that a generator draws in half of all episodes is in so many in a row once in 30,000 jobs."""
_MOST_NAMED = 8
_READ = "what the policy reads"

type _Word = tuple[str, str, int]
"""Its place, its text, and how often that text has come before it there."""


class SameTaskCheck:
    """Looks at each kind of episode once. `play` is `EpisodeRunner.play`."""

    def __init__(
        self, spec: JobSpec, chat: ChatFormat, workers: Forks, play: Callable[[Worker, Recorder], Awaitable[object]]
    ) -> None:
        assert spec.environment is not None
        self._spec, self._environment = spec, spec.environment
        self._chat, self._workers, self._play = chat, workers, play
        self._checked: set[object] = set()

    async def advanced_in(self, worker: Worker) -> list[str]:
        """The names of the variables that the worker's episode may have advanced."""
        if not (self._environment.class_ or self._environment.agent):
            return []
        try:
            return list(await worker.call("advanced", seconds=self._environment.step_timeout_seconds))
        except CallError:  # the episode is over, and counts as it is
            return []

    async def require_variety(self, prompt: Prompt, advanced: list[str]) -> None:
        """Raise InvalidInputError if a part of the prompt's task comes from the variables that have advanced."""
        kind = (tuple(advanced), prompt.source, str(prompt.row.get(ROUTE_COLUMN)))
        if kind in self._checked:
            return
        self._checked.add(kind)
        tasks = await self._tasks(prompt, advanced, seed=0, num_plays=_NUM_IN_ONE_PROCESS)
        stuck = _changing_words(tasks)
        for seed in range(1, _NUM_SEEDS):
            if not stuck:
                return
            fresh = await self._tasks(prompt, advanced, seed=seed, num_plays=1)
            stuck &= fresh[0] if fresh else set()
        if stuck:
            raise self._refusal(advanced, stuck)

    async def _tasks(self, prompt: Prompt, advanced: list[str], *, seed: int, num_plays: int) -> list[set[_Word]]:
        """The tasks of successive plays in one new process, up to the first that does not reach the policy."""
        seconds = self._environment.step_timeout_seconds
        tasks: list[set[_Word]] = []
        with suppress(CallError):  # a lost process proves nothing
            async with self._workers.acquire() as worker:
                await worker.call("begin_tracing", advanced, seconds=seconds)
                for _ in range(num_plays):
                    policy = _Listener(self._spec.rollout.max_response_tokens)
                    with suppress(CallError, UnrenderableError):  # as expected, since no turn makes sense
                        await self._play(worker, Recorder(self._spec, self._chat, prompt, policy, seed))
                    if not policy.first_read:
                        break
                    texts = await worker.call("traces", seconds=seconds)
                    tasks.append(_words({**texts, _READ: self._chat.decode(list(policy.first_read))}))
        return tasks

    def _refusal(self, advanced: list[str], stuck: set[_Word]) -> InvalidInputError:
        field = "agent" if self._environment.agent else "class"
        name = self._environment.agent or self._environment.class_
        place, word, _ = min(stuck, key=lambda each: (each[0] != _READ, each))
        return InvalidInputError(
            f"spec.environment.{field}",
            f"{name} goes from task to task with {' or '.join(advanced[:_MOST_NAMED])}, but each episode begins in a "
            f"new process, so all would get the same one ({word[:40]!r} in {place})",
            "take the task from the row, or draw it, as with random.choice; if that state belongs to one episode, "
            "create it in reset or run",
        )


@dataclass
class _Listener:
    """A policy that notes what it reads first, and writes one token."""

    max_tokens: int
    first_read: ModelInput = ()

    async def __call__(
        self, token_ids: ModelInput, seed: int, max_tokens: int | None = None, constraint: Constraint | None = None
    ) -> Completion:
        self.first_read = self.first_read or token_ids
        return Completion(
            request=SampleRequest(token_ids=token_ids, seed=seed, max_tokens=max_tokens, constraint=constraint),
            token_ids=np.array(list(token_ids)[-1:], np.int32),
            logprobs=np.zeros(1, np.float32),
            finish_reason="length",
            policy_version=0,
        )


def _words(texts: dict[str, str]) -> set[_Word]:
    counts = Counter((place, word) for place, text in texts.items() for word in re.findall(r"\w+", text))
    return {(place, word, earlier) for (place, word), count in counts.items() for earlier in range(count)}


def _changing_words(tasks: Sequence[set[_Word]]) -> set[_Word]:
    """The words of the first task that a later one lacks. A running number that only the instance knows is none."""
    if len(tasks) < 2:
        return set()
    first, second, *_ = tasks
    changing = first - first.intersection(*tasks)
    return {word for word in changing if not (word[0].startswith(f"{OF_INSTANCE}.") and _counted_up(word) in second)}


def _counted_up(word: _Word) -> _Word:
    place, text, _ = word
    return place, re.sub(r"\d{1,18}$", lambda digits: str(int(digits[0]) + 1).zfill(len(digits[0])), text), 0
