"""Chooses the token limits of a new job, and says how many of its prompts fit. Pure."""

import bisect
import math
from collections.abc import Sequence
from statistics import fmean

from gvm_cli.init.model import Model
from gvm_cli.init.plan import DataPlan

CHARACTERS_PER_TOKEN = 2
"""Assumed without a tokenizer."""
_PERCENTILE = 95


def context_tokens(model: Model, data: DataPlan) -> int:
    """The longest sequence of a prompt and its response."""
    return model.longest_sequence or (32_768 if model.thinks or data.images else 4096)


def longest_prompt(model: Model, data: DataPlan) -> int:
    """The most tokens that still leave room for a response."""
    return context_tokens(model, data) * 7 // 8


def prompt_limit(model: Model, data: DataPlan, *, has_gpus: bool) -> tuple[int, int]:
    """`maxPromptTokens`, and how many training prompts the budget can count on.

    It has room for 95 % of the prompts, but only takes more than half of the context if most of them need that.
    """
    longest = longest_prompt(model, data)
    usable = data.tokens[: bisect.bisect(data.tokens, longest)]
    needed = max(_percentile(usable), data.shortest_held_out)
    text = 1 << (needed - 1 if data.tokens else _percentile(data.lengths) // CHARACTERS_PER_TOKEN).bit_length()
    text = min(max(1024 if has_gpus else 256, text), context_tokens(model, data) // 2, 16_384 if has_gpus else 4096)
    if max(_percentile(usable, 50), data.shortest_held_out) > text:
        text = needed
    limit = min(text + _added_tokens(model, data), longest)
    num_prompts = data.num_prompts or 2**20
    if not data.lengths:
        return limit, num_prompts
    if not data.tokens:
        num_by_characters = bisect.bisect(data.lengths, CHARACTERS_PER_TOKEN * limit)
        return limit, num_prompts * num_by_characters // len(data.lengths)
    num_short = bisect.bisect(data.tokens, text)
    if len(data.tokens) < num_prompts:  # allow for three standard errors of the sample
        num_short -= round(3 * math.sqrt(num_short * (1 - num_short / len(data.tokens))))
    return limit, max(1, num_prompts * num_short // len(data.tokens))


def mean_prompt_tokens(model: Model, data: DataPlan, limit: int) -> int:
    """The mean length of the prompts that are trained on, with their images and tools. 0 if it was not measured."""
    tokens = data.tokens[: bisect.bisect(data.tokens, limit)]
    return min(math.ceil(fmean(tokens)) + _added_tokens(model, data), limit) if tokens else 0


def _added_tokens(model: Model, data: DataPlan) -> int:
    """What a prompt has besides its row's text. Tools get a share of the context, and the rest from the response."""
    opening = min(data.episodes.opening_tokens, context_tokens(model, data) // 8) if data.episodes else 0
    return opening + data.images_per_prompt * model.tokens_per_image


def _percentile(ascending: Sequence[int], percent: int = _PERCENTILE) -> int:
    return ascending[len(ascending) * percent // 100] if ascending else 0
