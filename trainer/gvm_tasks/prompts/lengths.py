"""Tells which prompts are short enough, and tokenises as few of them as possible for that.

The order of draws depends on the exact number of prompts, so it must be known before the first iteration. But most
prompts are far below the limit, which their bytes or words prove, and a huge one is beyond it after its first pages.

A `maxPromptTokens` that is too low for the data is refused. Its default cannot follow the data, because the servers and
the micro-batch are sized before anything has read that.
"""

import itertools
import math
import unicodedata
from collections.abc import Iterable, Sequence

from gvm_api.errors import SpecError
from gvm_tasks.prompts.problems import Problem
from gvm_tasks.prompts.prompt_set import SMALLER_IMAGES, PromptSet, by_source
from gvm_tasks.prompts.rendering import PromptRenderer
from gvm_tasks.prompts.special_text import SpecialText

_SEAM_TOKENS = 8
"""Allowance for each text from a row: at its ends, it may change how the template's text is divided."""
_WORD_MARGIN = 1.1
"""Words are counted one by one. That is exact for the usual tokenizers, except within runs of white space.
A prompt that still exceeds the limit slightly only leaves less room for its response."""
_PROBE = 'x"\\é\n<&y'
"""Gets longer in a chat template that escapes or repeats the text."""
_MAX_REMEMBERED, _LONGEST_WORD = 100_000, 64
_MOST_PERCENT = 5
_LONGEST = 2**17
"""Prompts that are far longer than this are not tokenised whole."""
_BATCH = 256


class Lengths:
    """Compares the prompts of a renderer with a limit, in tokens."""

    def __init__(self, renderer: PromptRenderer, limit: int) -> None:
        self._renderer = renderer
        self._limit = limit
        self._frames: dict[str, float] = {}
        self._words = _WordTokens(renderer.special)

    def fit(self, problems: Sequence[Problem]) -> list[bool]:
        """For each problem, whether its prompt is within the limit. Raises ValueError if one cannot be rendered."""
        fits = [self._surely_fits(problem) for problem in problems]
        doubtful = [at for at, is_sure in enumerate(fits) if not is_sure]
        for at, length in zip(doubtful, self.measure([problems[at] for at in doubtful]), strict=True):
            fits[at] = length <= self._limit
        return fits

    def _surely_fits(self, problem: Problem) -> bool:
        if problem.images:
            return False
        # Everything that the chat template sees of a problem, except for its texts.
        shape = repr(([{**message, "content": ""} for message in problem.messages], problem.variables, problem.tools))
        if shape not in self._frames:
            if len(self._frames) >= _MAX_REMEMBERED:
                return False
            self._frames[shape] = self._template_overhead(problem)
        room, text = self._limit - self._frames[shape], " ".join(problem.texts)
        if _num_bytes(text) <= room:  # no token is shorter than a byte
            return True
        if len(text) >= 8 * room or self._renderer.special.first_in(text):  # words are cut at a special token's text
            return False
        return _WORD_MARGIN * sum(map(self._words.__getitem__, text.split(" "))) <= room

    def _template_overhead(self, problem: Problem) -> float:
        """Upper bound on the tokens that the templates add to any problem with these roles and variables."""
        short, probed = (self._renderer.text(_with_text(problem, text)) for text in ("x", _PROBE))
        if len(probed) - len(short) > len(problem.texts) * (len(_PROBE) - 1):
            return math.inf
        return len(self._renderer.token_ids([short])[0]) + _SEAM_TOKENS * len(problem.texts)

    def measure(self, problems: Sequence[Problem]) -> list[int]:
        """The tokens of each prompt. Of one that is far beyond the limit, only the start is counted."""
        texts = [self._truncate_overlong(self._renderer.text(problem)) for problem in problems]
        return [len(ids) for ids in self._renderer.token_ids(texts)] if texts else []

    def _truncate_overlong(self, text: str) -> str:
        """The text, or a start of it that is far beyond the limit already."""
        size = 16 * (self._limit + 64)
        while size < len(text):
            if len(self._renderer.token_ids([text[:size]])[0]) > 2 * (self._limit + 64):
                return text[:size]
            size *= 4
        return text


class _WordTokens(dict[str, int]):
    """Caches an upper bound on the tokens of each word when it follows a space."""

    def __init__(self, special: SpecialText) -> None:
        self._special = special

    def __missing__(self, word: str) -> int:
        if len(self) >= _MAX_REMEMBERED or len(word) > _LONGEST_WORD or word.isdigit():
            return _num_bytes(word) + 1
        self[word] = max(1, len(self._special.encode(f" {word}", as_text=True)))
        return self[word]


def _num_bytes(text: str) -> int:
    """Length in UTF-8, allowing for a tokenizer's normalisation, which makes a few characters much longer."""
    if text.isascii():
        return len(text)
    return max(len(text.encode()), len(unicodedata.normalize("NFKC", text).encode()))


def _with_text(problem: Problem, text: str) -> Problem:
    messages = [{**message, "content": text} for message in problem.messages]
    return problem._replace(question=messages or text, values=(text,) * len(problem.values))


def check_default_limit(limit: int, sets: Iterable[PromptSet]) -> None:
    """Raise ValueError if the limit drops more than 5 % of a set. The message has a value that is enough for all."""
    needs = [(_needed(prompts), prompts) for prompts in sets if prompts.num_dropped > _may_drop(prompts)]
    if not needs:
        return
    needed, prompts = max(needs, key=lambda need: need[0])
    problems, total = by_source(prompts)[0].problems, len(prompts.prompts) + prompts.num_dropped
    raise SpecError(
        "spec.dataset.maxPromptTokens",
        f"the default of {limit} would drop {prompts.num_dropped:,} of the {total:,} prompts of {problems.rows.source}",
        f"set it to {needed} or more, which keeps {100 - _MOST_PERCENT} % of them, or to {limit} to drop them anyway"
        + ("" if problems.images is None else f", or {SMALLER_IMAGES}"),
    )


def check_any_fits(limit: int, prompts: PromptSet) -> None:
    """Raise ValueError if the limit drops a whole set."""
    if prompts.num_dropped and not prompts.prompts:
        problems, needed = by_source(prompts)[0].problems, _needed(prompts)
        raise SpecError(
            "spec.dataset.maxPromptTokens",
            f"{limit} is less than the shortest prompt of {problems.rows.source}",
            f"raise it to {needed} or more" + ("" if problems.images is None else f", or {SMALLER_IMAGES}"),
        )


def _may_drop(prompts: PromptSet) -> int:
    return (len(prompts.prompts) + prompts.num_dropped) * _MOST_PERCENT // 100


def _needed(prompts: PromptSet) -> int:
    (kept,) = by_source(prompts)
    numbers, measure = set(kept.numbers), Lengths(kept.renderer, _LONGEST).measure
    dropped = (problem for problem in kept.problems if problem.number not in numbers)
    lengths = [length for batch in itertools.batched(dropped, _BATCH, strict=False) for length in measure(batch)]
    return sorted(lengths, reverse=True)[_may_drop(prompts)] + kept.renderer.num_repeated
