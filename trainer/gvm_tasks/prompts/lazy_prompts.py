"""Sequences of prompts that are only rendered and tokenised when they are asked for."""

import bisect
import itertools
from collections.abc import Container, Iterator, Sequence
from typing import overload

from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.prompts.problems import Problem, Problems
from gvm_tasks.prompts.rendering import PromptRenderer

_BATCH = 128
"""Prompts that are prepared together. Other threads get their turn in between, and a stop is noticed."""
_MAX_REMEMBERED_TOKENS = 2**21
"""About 100 MB of prompts, which is all of a small data set."""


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
        place = range(len(self))[index]
        if isinstance(place, range):
            return tuple(self[position] for position in place)
        return self.at([place])[0]

    def at(self, indices: Sequence[int]) -> list[Prompt]:
        """Several prompts, which are tokenised together."""
        known = {index: self._remembered[index] for index in indices if index in self._remembered}
        if missing := [index for index in indices if index not in known]:
            problems = list(map(self.problem_at, missing))
            bare = [self.problems.prompt(problem, source=self._source) for problem in problems]
            for index, prompt in zip(missing, self.renderer.rendered(bare, problems), strict=True):
                known[index] = prompt
                self._remember(index, prompt)
        return [known[index] for index in indices]

    def problem_at(self, index: int) -> Problem:
        """What the prompt at this index is rendered from."""
        problem = self.problems.at(self.numbers[index])
        assert problem is not None, "rows without an answer were left out"
        return problem

    def _remember(self, index: int, prompt: Prompt) -> None:
        if self._num_tokens < _MAX_REMEMBERED_TOKENS:
            self._remembered[index] = prompt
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


def in_batches(prompts: Sequence[Prompt], indices: Sequence[int]) -> Iterator[dict[int, Prompt]]:
    """The prompts by their indices, a few at a time. They are sorted, because neighbours are unpacked together."""
    for batch in itertools.batched(sorted(indices), _BATCH, strict=False):
        yield dict(zip(batch, prompts_at(prompts, batch), strict=True))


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
