"""Sequences of prompts that are only rendered and tokenised when they are asked for."""

import bisect
import itertools
import re
from collections.abc import Container, Iterator, Sequence
from dataclasses import replace
from typing import overload

from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.prompts.problems import Problem, Problems
from gvm_tasks.prompts.rendering import PromptRenderer

BATCH = 128
"""Prompts that are prepared together. Other threads get their turn in between, and a stop is noticed."""
_MAX_REMEMBERED_TOKENS = 2**21
"""About 100 MB of prompts, which is all of a small data set."""


def rendered_prompt(prompt: Prompt, problem: Problem, renderer: PromptRenderer) -> Prompt:
    """A problem's prompt with its text and tokens."""
    return _rendered([prompt], [problem], renderer)[0]


def _rendered(prompts: Sequence[Prompt], problems: Sequence[Problem], renderer: PromptRenderer) -> list[Prompt]:
    texts = list(map(renderer.short_text, problems))
    token_ids = renderer.prompt_tokens(problems, texts)
    messages = [renderer.messages(problem) if renderer.is_chat else () for problem in problems]
    return [
        replace(prompt, text=renderer.special.unmarked(text), token_ids=tokens, messages=chat)
        for prompt, text, tokens, chat in zip(prompts, texts, token_ids, messages, strict=True)
    ]


class LazyPrompts(Sequence[Prompt]):
    """The prompts of the rows with these numbers, rendered when they are asked for."""

    def __init__(self, problems: Problems, numbers: Sequence[int], renderer: PromptRenderer, *, source: str) -> None:
        self.problems, self.numbers, self.renderer, self._source = problems, numbers, renderer, source
        self._remembered: dict[int, Prompt] = {}
        self._num_tokens = 0

    def __getstate__(self) -> dict[str, object]:
        """A copy remembers no prompts, to which another thread may be adding."""
        return vars(self) | {"_remembered": {}, "_num_tokens": 0}

    def __len__(self) -> int:
        return len(self.numbers)

    @overload
    def __getitem__(self, index: int) -> Prompt: ...
    @overload
    def __getitem__(self, index: slice) -> tuple[Prompt, ...]: ...
    def __getitem__(self, index: int | slice) -> Prompt | tuple[Prompt, ...]:
        if isinstance(index, slice):
            return tuple(map(self._prompt, self.numbers[index]))
        return self._prompt(self.numbers[index])

    def problem_at(self, index: int) -> Problem:
        """What the prompt at this index is rendered from."""
        return self._problem(self.numbers[index])

    def candidates_for(self, pattern: re.Pattern[str]) -> Iterator[Prompt]:
        """The first prompt for each sequence of roles, for the templates' tokens, and those whose rows match."""
        seen = set()
        for problem in map(self._problem, self.numbers):
            roles = () if isinstance(problem.question, str) else tuple(message["role"] for message in problem.question)
            if roles not in seen or any(map(pattern.search, problem.texts)):
                seen.add(roles)
                yield self._prompt(problem.number)

    def _problem(self, number: int) -> Problem:
        problem = self.problems.at(number)
        assert problem is not None, "rows without an answer were left out"
        return problem

    def at(self, indices: Sequence[int]) -> list[Prompt]:
        """Several prompts, which are tokenised together."""
        return self._prompts([self.numbers[index] for index in indices])

    def _prompt(self, number: int) -> Prompt:
        return self._remembered.get(number) or self._prompts([number])[0]

    def _prompts(self, numbers: Sequence[int]) -> list[Prompt]:
        known = {number: self._remembered[number] for number in numbers if number in self._remembered}
        if missing := [number for number in numbers if number not in known]:
            problems = list(map(self._problem, missing))
            bare = [self.problems.prompt(problem, source=self._source) for problem in problems]
            for number, prompt in zip(missing, _rendered(bare, problems, self.renderer), strict=True):
                known[number] = prompt
                self._remember(number, prompt)
        return [known[number] for number in numbers]

    def _remember(self, number: int, prompt: Prompt) -> None:
        if self._num_tokens < _MAX_REMEMBERED_TOKENS:
            self._remembered[number] = prompt
            image_bytes = sum(len(image.source) for image in prompt.images if isinstance(image.source, bytes))
            self._num_tokens += len(prompt.token_ids) + len(repr(prompt.row)) // 32 + image_bytes // 32 + 16


class JoinedPrompts(Sequence[Prompt]):
    """The prompts of one source after those of another."""

    def __init__(self, parts: Sequence[Sequence[Prompt]]) -> None:
        self.parts = parts
        self._starts = [0, *itertools.accumulate(map(len, parts))]

    def __len__(self) -> int:
        return self._starts[-1]

    @overload
    def __getitem__(self, index: int) -> Prompt: ...
    @overload
    def __getitem__(self, index: slice) -> tuple[Prompt, ...]: ...
    def __getitem__(self, index: int | slice) -> Prompt | tuple[Prompt, ...]:
        place = range(len(self))[index]
        if isinstance(place, range):
            return tuple(self[position] for position in place)
        at = bisect.bisect(self._starts, place) - 1
        return self.parts[at][place - self._starts[at]]


def prompts_at(prompts: Sequence[Prompt], indices: Sequence[int]) -> list[Prompt]:
    """The prompts at these ascending indices."""
    found, start = list[Prompt](), 0
    for part in source_parts(prompts):
        own = [index - start for index in indices if start <= index < start + len(part)]
        found += part.at(own) if isinstance(part, LazyPrompts) else [part[index] for index in own]
        start += len(part)
    return found


def prompts_with_ids(prompts: Sequence[Prompt], ids: Container[str]) -> dict[str, Prompt]:
    """The prompts with these IDs, by ID. Reads every row, but renders only the matching ones."""
    every = (
        each.id
        for part in source_parts(prompts)
        for each in (map(part.problem_at, range(len(part))) if isinstance(part, LazyPrompts) else part)
    )
    return {prompt.id: prompt for prompt in prompts_at(prompts, [at for at, each in enumerate(every) if each in ids])}


def source_parts(prompts: Sequence[Prompt]) -> Sequence[Sequence[Prompt]]:
    """The prompts of each source."""
    return prompts.parts if isinstance(prompts, JoinedPrompts) else [prompts]
