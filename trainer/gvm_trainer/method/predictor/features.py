"""Features of prompts that need no pass through the model: their lengths, their sources and their tokens."""

import math
from collections.abc import Sequence
from pathlib import Path

import numpy as np
import numpy.typing as npt

from gvm_tasks.datatypes.prompt import Prompt
from gvm_trainer.allocation.saved_arrays import FloatArray, load_arrays, save_arrays

Tokens = npt.NDArray[np.int64]

_NUM_BUCKETS = 61
_NUM_SELECTED = 192
_FEWEST_PROMPTS = 2
"""A token that fewer of the first prompts contain is too rare to learn from."""
_NONE: Tokens = np.empty(0, np.int64)
_FILE = "predictor-vocabulary.safetensors"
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


class TokenCounts:
    """Counts the tokens whose counts vary most among the first prompts, or else all tokens in a few buckets.

    In natural language, a bucket mixes so many words that it hides much of a prompt's topic. Buckets are kept if the
    first prompts have too few distinct tokens to select from, and always without `may_select`.
    """

    def __init__(self, *, may_select: bool) -> None:
        self._may_select = may_select
        self._selected: Tokens | None = None if may_select else _NONE
        """In ascending order. Empty means buckets, and None that no prompts have been seen."""

    @property
    def is_settled(self) -> bool:
        """Whether it is known what is counted."""
        return self._selected is not None

    def of(self, prompts: Sequence[Prompt]) -> FloatArray:
        """The square roots of each prompt's counts; [m, D]. The first call determines what is counted."""
        sequences = [np.fromiter(prompt.token_ids, np.int64) for prompt in prompts]
        if self._selected is None:
            self._selected = _most_varied(sequences)
        roots: FloatArray = np.sqrt(np.stack([_counts(tokens, self._selected) for tokens in sequences]))
        return roots

    def save(self, directory: Path) -> None:
        """Write the state into `directory`."""
        if self._may_select:
            selected = _NONE if self._selected is None else self._selected
            save_arrays(directory / _FILE, selected=selected, is_known=np.array([self._selected is not None]))

    def load(self, directory: Path) -> None:
        """Restore what `save` wrote. A run without the file has counted in buckets."""
        arrays = load_arrays(directory / _FILE, "selected", "is_known")
        self._selected = arrays.get("selected", _NONE) if arrays.get("is_known", True) else None


def _counts(tokens: Tokens, selected: Tokens) -> npt.NDArray[np.intp]:
    if not selected.size:
        return np.bincount(tokens % _NUM_BUCKETS, minlength=_NUM_BUCKETS)
    ordered = np.sort(tokens)
    return ordered.searchsorted(selected, "right") - ordered.searchsorted(selected, "left")


def _most_varied(sequences: Sequence[Tokens]) -> Tokens:
    """The tokens for which the square root of the count has the highest variance. Empty if there are too few."""
    by_prompt = [np.unique(tokens, return_counts=True) for tokens in sequences]
    occurring, counts = (np.concatenate(column) for column in zip(*by_prompt, strict=True))
    vocabulary, positions, num_prompts = np.unique(occurring, return_inverse=True, return_counts=True)
    means = np.bincount(positions, np.sqrt(counts)) / len(sequences)
    variances = np.bincount(positions, counts) / len(sequences) - means**2
    is_useful = (num_prompts >= _FEWEST_PROMPTS) & ~np.isclose(variances, 0.0)  # a template's tokens do not vary
    if is_useful.sum() < _NUM_SELECTED:
        return _NONE
    ranked = vocabulary[is_useful][np.argsort(-variances[is_useful], kind="stable")]
    return np.sort(ranked[:_NUM_SELECTED])
