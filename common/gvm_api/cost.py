"""What a prefilled and a trained token cost, in generated tokens. Pure.

Prices follow from the job and the model's size and never from a clock, so the machine's load does not change them.
On GPUs they come from `gpu_time`, like the times of `gvm plan`. A run records its prices, and resumes with them.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final, Self

from gvm_api import resolved
from gvm_api.gpu_time.passes import training_passes
from gvm_api.gpu_time.prices import gpu_seconds, priced_gpu
from gvm_api.gpu_time.speed import Speed
from gvm_api.model_size import ModelSize
from gvm_api.spec import JobSpec

_CPU_DECODING, _CPU_OVERHEAD = 2.0, 8.5e6
"""On a CPU a generated token takes as long as this many prefilled ones, and this many further operations for the work
of server and client. Fitted to models of 0.8, 135 and 360 million parameters."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Sharing:
    """How far a job's servers and learner compute a shared prefix only once."""

    block_size: int
    """The servers share whole blocks of this many tokens. 0 if they have no prefix cache."""
    longest_trained: int
    """The learner shares prompts of up to this many tokens. 0 if it shares nothing."""

    @classmethod
    def of(cls, spec: JobSpec, config: Mapping[str, Any], *, in_training: bool) -> Self:
        """That of a job whose model has this config.json. `in_training` is whether its learner can share prefixes."""
        # vLLM caches recurrent states only in very large blocks on GPUs, and not at all on CPUs.
        return cls(
            block_size=0 if ModelSize.of(config).has_state else resolved.cache_block_size(spec.rollout),
            # A micro-batch must have room for a second copy of the prompt, which counts as an eighth.
            longest_trained=spec.learner.micro_batch_tokens * 8 // 9 if in_training else 0,
        )


@dataclass(frozen=True, kw_only=True, slots=True)
class Prices:
    """Costs of a token, in generated tokens.

    Example: Prices(prefilled=0.5, trained=3).of(generated=100, prefilled=40, trained=10) is 100 + 20 + 30.
    """

    prefilled: float
    """One forward pass: a prompt on a server or for the predictor, or a response that the learner scores."""
    trained: float
    """All passes of an update, for tokens of prompts and of responses alike."""
    hand_over: float = 0.0
    """Not a token: waking a colocated learner once more in an iteration, and then its servers."""
    sharing: Sharing | None = None
    """Which tokens are paid for only once. None if there is no job to tell: a whole prompt is then paid for once per
    stage of sampling, and again with every response that the learner reads."""

    def of(self, *, generated: float = 0.0, prefilled: float = 0.0, trained: float = 0.0) -> float:
        """The total cost of these tokens."""
        return generated + self.prefilled * prefilled + self.trained * trained


GPU_LIKE: Final = Prices(prefilled=0.11, trained=0.52)
"""The median prices of the published runs in benchmarks/plan, by which runs on any hardware can be compared."""


def prices_of(spec: JobSpec, config: Mapping[str, Any]) -> Prices:
    """The prices of a job whose model has this config.json: `allocation.prices`, or those of its kind of hardware."""
    size = ModelSize.of(config)
    if spec.rollout.resources.num_gpus or spec.learner.resources.num_gpus:
        gpu = priced_gpu(spec, size)
        seconds = gpu_seconds(spec, size, Speed.of(gpu, spec.model), gpu_memory=gpu.memory)
        prices = Prices(
            prefilled=round_price(seconds.prefilled / seconds.generated),
            trained=round_price(seconds.trained / seconds.generated),
            hand_over=round_price(seconds.hand_over / seconds.generated),
        )
    else:
        prefilled = 1.0 / (_CPU_DECODING + _CPU_OVERHEAD / (2 * size.num_multiplied))
        prices = Prices(prefilled=round_price(prefilled), trained=round_price(prefilled * training_passes(spec)))
    if (configured := spec.allocation.prices) is not None:
        return replace(prices, prefilled=configured.prefilled, trained=configured.trained)
    return prices


def round_price(price: float) -> float:
    """Round to two significant digits, because the cost model is no more precise than that."""
    return float(f"{price:.2g}")
