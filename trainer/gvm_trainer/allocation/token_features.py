"""Features of prompts that need no pass through the model: their lengths, their sources, and the tokens in them."""

import zlib
from collections.abc import Sequence

import numpy as np

from gvm_trainer.allocation.predictor import FloatArray
from gvm_trainer.prompt import Prompt

_TOKEN_BUCKETS = 61
_SOURCE_SIGNS = 4


def outlines(prompts: Sequence[Prompt]) -> FloatArray:
    """The logarithm of each prompt's length, and a few bits of a checksum of its source's name; [m, 5].

    The bits are constant unless the data set is a mixture, and the predictor ignores constant features.
    """
    lengths = np.log1p([len(prompt.token_ids) for prompt in prompts])
    checksums = np.array([zlib.crc32(prompt.source.encode(errors="replace")) for prompt in prompts])
    return np.column_stack([lengths, checksums[:, None] >> np.arange(_SOURCE_SIGNS) & 1])


def token_counts(prompts: Sequence[Prompt]) -> FloatArray:
    """Square roots of how often tokens occur in each prompt, with the vocabulary folded into a few buckets; [m, 61]."""
    counts = [np.bincount(np.array(p.token_ids, np.int64) % _TOKEN_BUCKETS, minlength=_TOKEN_BUCKETS) for p in prompts]
    roots: FloatArray = np.sqrt(np.stack(counts))
    return roots
