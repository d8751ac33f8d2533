"""gpt-oss whose experts and attention sinks can be reloaded.

vLLM copies these straight into their parameters. During a reload the parameters are on the meta device, where a copy
does nothing, and only what passes through a parameter's `weight_loader` arrives.
"""

from collections.abc import Iterable, Iterator

from torch import Tensor
from vllm.distributed.parallel_state import get_tensor_model_parallel_rank
from vllm.model_executor.models import gpt_oss

_STACKED = tuple(f".experts.{name}" for name in ("gate_up_proj", "gate_up_proj_bias", "down_proj", "down_proj_bias"))
_HAS_SINK_LOADER = hasattr(gpt_oss, "make_attention_sink")
"""Later releases of vLLM reload the sinks themselves."""


class GptOssForCausalLM(gpt_oss.GptOssForCausalLM):  # type: ignore[misc]  # vLLM
    """Loads its files as vLLM does, and later weights through their loaders."""

    def load_weights(self, weights: Iterable[tuple[str, Tensor]]) -> set[str]:
        """Load weights by the names of transformers, and return the names of the parameters that received one."""
        is_reloading = any(parameter.is_meta for parameter in self.parameters())
        loaded: set[str] = super().load_weights(self._through_loaders(weights) if is_reloading else weights)
        return loaded

    def _through_loaders(self, weights: Iterable[tuple[str, Tensor]]) -> Iterator[tuple[str, Tensor]]:
        for name, weight in weights:
            if name.endswith(_STACKED):  # vLLM does use the loader for a single expert
                layer, _, matrix = name.rpartition(".")
                yield from ((f"{layer}.{number}.{matrix}", expert) for number, expert in enumerate(weight))
                continue
            if name.endswith(".sinks") and not _HAS_SINK_LOADER:
                self._load_sinks(name.replace(".self_attn.", ".attn."), weight)
            yield name, weight

    def _load_sinks(self, name: str, weight: Tensor) -> None:
        sinks = dict(self.named_parameters()).get(name)
        # Another stage of the pipeline may have the layer. A first load that quantises has only other weights on meta.
        if sinks is not None and sinks.is_meta:
            sinks.weight_loader(sinks, weight.narrow(0, get_tensor_model_parallel_rank() * len(sinks), len(sinks)))
