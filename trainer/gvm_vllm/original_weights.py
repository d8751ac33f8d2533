"""Remembers the weights that a worker has loaded from the model's files, to show what a sync does to them.

vLLM's first load is right for every model that it serves, but its reload is not. Comparing the two needs no knowledge
of how vLLM names or converts a weight. The worker keeps this record, so a learner that restarts finds the same fault.
"""

from collections.abc import Mapping

from torch import Tensor

from gvm_vllm.fingerprints import Fingerprints, fingerprint

_NUM_SAMPLED = 1021
_LARGEST_ROUNDING = 0.1
"""The relative change that can come from rounding. For example, vLLM keeps exp(A_log) of state-space layers in float32,
and the learner sends A_log in bfloat16. Wrong or misplaced numbers change a weight by about its own size."""


class OriginalWeights:
    """A worker's weights before the first sync."""

    def __init__(self, weights: Mapping[str, Tensor], fingerprints: Fingerprints) -> None:
        self.fingerprints = fingerprints
        self.samples = {name: _sample(weight) for name, weight in weights.items()}
        """Evenly spaced numbers of each weight."""
        self.nonzero = {name for name, weight in weights.items() if not _is_zero(weight)}

    def zeroed(self, weights: Mapping[str, Tensor]) -> Fingerprints:
        """The weights that were not zero, and are now."""
        return {
            name: fingerprint(weight) for name, weight in weights.items() if name in self.nonzero and _is_zero(weight)
        }

    def changed(self, weights: Mapping[str, Tensor]) -> Fingerprints:
        """The weights that differ from the original by more than rounding."""
        return {
            name: fingerprint(weight)
            for name, weight in weights.items()
            if name in self.samples and _differs(_sample(weight), self.samples[name])
        }


def _sample(weight: Tensor) -> Tensor:
    step = weight.numel() // _NUM_SAMPLED | 1  # an even step could stay in a few columns
    return weight.data.flatten()[::step].cpu().double().clone()


def _is_zero(weight: Tensor) -> bool:
    return not (_sample(weight).any() or weight.data.any())  # the sample usually saves a pass over the weight


def _differs(sample: Tensor, original: Tensor) -> bool:
    if sample.shape != original.shape or not original.isfinite().all():
        return False
    is_close = (sample - original).abs().sum() <= _LARGEST_ROUNDING * original.abs().sum()  # false for NaN
    return not is_close
