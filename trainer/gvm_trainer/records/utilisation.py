"""The model FLOPs utilisation (MFU) of an iteration's updates.

Only what the gradient needs is counted: the policy's forward and backward pass over the tokens that were computed, the
head at the scored ones, and attention between pairs that no mask removes. Padding, recomputation, the reference policy,
a teacher and a vision encoder take time, but add no operations.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Self

import torch
from torch import nn

from gvm_api.gpu_time.gpus import gpu_called
from gvm_api.model_size import ModelSize, language_config
from gvm_api.spec import JobSpec
from gvm_api.wording import share
from gvm_tasks.datatypes.samples import TokenSequence
from gvm_trainer.engine.collective import Collective
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.sharding import whole_shape
from gvm_trainer.records.work import Updates, with_computed


@dataclass(frozen=True, kw_only=True, slots=True)
class TrainingOperations:
    """Counts the floating-point operations of training a model."""

    size: ModelSize
    num_in_layers: int
    """Parameters that are multiplied with each computed token."""
    has_adapter: bool

    @classmethod
    def of(cls, policy: TokenLogprobs, *, has_adapter: bool) -> Self:
        """Count for a loaded policy. Its matrices are the limit, because `ModelSize` assumes a gate in every MLP."""
        size = ModelSize.of(language_config(policy.model.config))
        modules = (module for module in policy.decoder.modules() if not isinstance(module, nn.Embedding))
        shapes = (whole_shape(parameter) for module in modules for parameter in module.parameters(recurse=False))
        num_loaded = sum(math.prod(shape) for shape in shapes if len(shape) > 1)
        num_in_layers = min(size.num_multiplied - size.width * size.num_vocab, num_loaded)
        return cls(size=size, num_in_layers=num_in_layers, has_adapter=has_adapter)

    def count(self, sequence: TokenSequence, num_computed: int) -> float:
        """For a sequence of which this many tokens were computed, and the others shared."""
        size = self.size
        multiplied = self.num_in_layers * num_computed + size.width * size.num_vocab * int(sequence.is_scored.sum())
        num_passes = 2 if self.has_adapter else 3  # an adapter needs no gradients of the weights
        return num_passes * 2 * multiplied + 3 * size.operations_per_key * self._keys_seen(sequence, num_computed)

    def _keys_seen(self, sequence: TokenSequence, num_computed: int) -> int:
        """Which parts shared their prefix is not known, so it is assumed of the longest, which saves the most."""
        lengths = sorted((max(length - 1, 0) for length in sequence.part_lengths), reverse=True)  # without last tokens
        num_keys, num_shared = 0, max(sum(lengths) - num_computed, 0)
        for length in lengths:
            prefix = min(num_shared, length)
            num_keys += self.size.keys_seen_until(length) - self.size.keys_seen_until(prefix)
            num_shared -= prefix
        return num_keys


def peak_operations(devices: Sequence[str], *, is_bfloat16: bool) -> float | None:
    """Operations per second of all these devices together, by their drivers' names. None if that of any is unknown."""
    gpus = [gpu for name in devices if (gpu := gpu_called(name))]
    uses_tf32 = not is_bfloat16 and torch.backends.cuda.matmul.fp32_precision == "tf32"
    if not gpus or len(gpus) < len(devices) or uses_tf32:
        return None
    return sum(gpu.bfloat16 if is_bfloat16 else gpu.float32 for gpu in gpus)


@dataclass(frozen=True, slots=True)
class Utilisation:
    """A model on GPUs that can do `peak` operations per second together."""

    operations: TrainingOperations
    peak: float

    @classmethod
    async def of(cls, collective: Collective, spec: JobSpec) -> Self | None:
        """That of a job's learner. None if the peak of its devices is unknown."""
        engine = collective.engine
        if collective.gang.device.type != "cuda":
            return None
        ranks = await collective.call(engine.survey)
        if not (peak := peak_operations([rank.gpu_name for rank in ranks], is_bfloat16=engine.is_bfloat16)):
            return None
        return cls(TrainingOperations.of(engine.policy, has_adapter=spec.model.lora is not None), peak)

    def mfu(self, updates: Updates, seconds: float) -> float | None:
        """The share of the peak that these updates used in this time. None if there were none."""
        count = sum(self.operations.count(sample, num) for sample, num in with_computed(updates))
        return share(count or None, self.peak * seconds)
