"""Features of prompts that need no pass through the model: their lengths and their sources."""

import math
from collections.abc import Sequence

import numpy as np

from gvm_tasks.datatypes.prompt import Prompt
from gvm_trainer.allocation.saved_arrays import FloatArray

_LENGTH_BANDS = 5


def outlines(prompts: Sequence[Prompt], sources: Sequence[str]) -> FloatArray:
    """The logarithm of each prompt's length, and for each of a mixture's sources whether it is from it; [m, 1 + S]."""
    return np.array([[math.log1p(len(p.token_ids)), *(p.source == name for name in sources)] for p in prompts])


def length_bands(prompts: Sequence[Prompt]) -> FloatArray:
    """How far each prompt belongs to each of five bands, from the shortest to the longest of these prompts; [m, 5].

    With the length alone, a regression can only find that longer is harder or easier. With the bands it can also find
    that the shortest prompts are solved, the longest hopeless, and all those in between worth sampling.
    """
    lengths = np.array([len(prompt.token_ids) for prompt in prompts])
    ordered = np.sort(lengths)
    quantiles = (ordered.searchsorted(lengths, "left") + ordered.searchsorted(lengths, "right")) / (2 * lengths.size)
    distances = np.abs(quantiles[:, None] * (_LENGTH_BANDS - 1) - np.arange(_LENGTH_BANDS))
    memberships: FloatArray = np.maximum(1.0 - distances, 0.0)
    return memberships
