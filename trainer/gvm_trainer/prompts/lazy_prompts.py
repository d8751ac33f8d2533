"""Sequences of prompts that are only rendered and tokenised when they are asked for."""

import bisect
import itertools
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, overload

from gvm_trainer.prompt import Prompt
from gvm_trainer.prompts.problems import Problem, Problems
from gvm_trainer.prompts.rendering import PromptRenderer

if TYPE_CHECKING:
    pass

_MAX_REMEMBERED_TOKENS = 2**21
"""About 100 MB of prompts, which is all of a small data set."""


def rendered_prompt(prompt: Prompt, problem: Problem, renderer: PromptRenderer) -> Prompt:
    """A problem's prompt with its text and tokens."""
    text = renderer.short_text(problem)
    return replace(
        prompt,
        text=renderer.special.unmarked(text),
        token_ids=renderer.prompt_tokens(problem, text),
        messages=renderer.messages(problem) if renderer.is_chat else (),
    )


class LazyPrompts(Sequence[Prompt]):
    """The prompts of the rows with these numbers, rendered when they are asked for."""

    def __init__(self, problems: Problems, numbers: Sequence[int], renderer: PromptRenderer, *, source: str) -> None:
        self.problems, self.numbers, self.renderer, self._source = problems, numbers, renderer, source
        self._remembered: dict[int, Prompt] = {}
        self._num_tokens = 0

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

    def _prompt(self, number: int) -> Prompt:
        if number in self._remembered:
            return self._remembered[number]
        problem = self._problem(number)
        prompt = rendered_prompt(self.problems.prompt(problem, source=self._source), problem, self.renderer)
        if self._num_tokens < _MAX_REMEMBERED_TOKENS:
            self._remembered[number] = prompt
            self._num_tokens += len(prompt.token_ids) + len(repr(prompt.row)) // 32 + 16
            self._num_tokens += (
                sum(len(image.source) for image in prompt.images if isinstance(image.source, bytes)) // 32
            )
        return prompt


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


def source_parts(prompts: Sequence[Prompt]) -> Sequence[Sequence[Prompt]]:
    """The prompts of each source."""
    return prompts.parts if isinstance(prompts, JoinedPrompts) else [prompts]
