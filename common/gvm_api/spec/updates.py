"""The rule for an iteration's updates, which keeps a large batch from wasting most of its samples. Pure.

A larger batch gets more updates of the size for which the learning rate was tuned, as long as its tokens stay young
enough. Beyond that the updates grow, and the rate with their square root. benchmarks/results/updates.md has the study.

Example:
    4,096 samples are 16 batches of 256. Without overlap they make 16 updates. With maxStaleness 1 they make 5, each of
    3.2 batches, at 1.8 times the rate and with a warm-up of 4 updates in place of 10.
"""

from typing import Final

TUNED_BATCH_ON_GPUS: Final = 256
TUNED_BATCH_ON_CPUS: Final = 32
"""Samples per update for which the default rates hold."""
LARGEST_STUDIED: Final = 32
"""The largest iteration of the study, in tuned batches."""
_OLDEST = 8
"""The highest mean age of a token, in updates."""
_LARGEST_UPDATE = 8
"""In tuned batches. It keeps an adapter's rate below the lowest at which published sweeps collapsed."""
_COST_OF_AGE = 2
"""Samples that a run loses for each by which it is behind. The study found 1.4 to 4.9."""


def most_updates(staleness: int) -> int:
    """A token waits for `staleness` whole iterations, and on average for half of its own."""
    return max(1, int(_OLDEST / (staleness + 1 / 2)))


def growth(samples_per_update: float, tuned_batch: int) -> float:
    """How many tuned batches an update counts as. A smaller one keeps the tuned rate."""
    return min(max(samples_per_update / tuned_batch, 1), _LARGEST_UPDATE)


def extra_samples(batch: int, staleness: int) -> float:
    """How many more samples a run needs than one that would train on each at once, by its tokens' mean age."""
    return _COST_OF_AGE * (staleness + 1 / 2) * batch
