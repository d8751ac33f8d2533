"""Refuses a `maxPromptTokens` that is too low for the data.

Its default cannot follow the data, because the servers and the micro-batch are sized before anything has read that.
"""

import itertools
from collections.abc import Iterable

from gvm_api.errors import SpecError
from gvm_tasks.prompts.lazy_prompts import LazyPrompts
from gvm_tasks.prompts.lengths import Lengths
from gvm_tasks.prompts.prompt_set import SMALLER_IMAGES, PromptSet, by_source

_MOST_PERCENT = 5
_LONGEST = 2**17
"""Prompts that are far longer than this are not tokenised whole."""
_BATCH = 256


def check_default_limit(limit: int, sets: Iterable[PromptSet]) -> None:
    """Raise ValueError if the limit drops more than 5 % of a set. The message has a value that is enough for all."""
    needs = [(_needed(by_source(prompts)[0], prompts.num_dropped), prompts) for prompts in sets if _drops_many(prompts)]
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
        (kept,) = by_source(prompts)
        problems, needed = kept.problems, _needed(kept, prompts.num_dropped)
        raise SpecError(
            "spec.dataset.maxPromptTokens",
            f"{limit} is less than the shortest prompt of {problems.rows.source}",
            f"raise it to {needed} or more" + ("" if problems.images is None else f", or {SMALLER_IMAGES}"),
        )


def _drops_many(prompts: PromptSet) -> bool:
    return 100 * prompts.num_dropped > _MOST_PERCENT * (len(prompts.prompts) + prompts.num_dropped)


def _needed(kept: LazyPrompts, num_dropped: int) -> int:
    numbers, measure = set(kept.numbers), Lengths(kept.renderer, _LONGEST).measure
    dropped = (problem for problem in kept.problems if problem.number not in numbers)
    lengths = [length for batch in itertools.batched(dropped, _BATCH, strict=False) for length in measure(batch)]
    may_drop = (len(numbers) + num_dropped) * _MOST_PERCENT // 100
    return sorted(lengths, reverse=True)[may_drop] + kept.renderer.num_repeated
