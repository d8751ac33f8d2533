"""Loads new weights into a model that vLLM is serving. Both ways return the parameters for which no weight came."""

from collections import defaultdict
from collections.abc import Iterable
from functools import partial
from typing import Any

from torch import Tensor, nn
from vllm.model_executor.layers.attention import Attention, is_deferred_attention_layer
from vllm.model_executor.layers.fused_moe.fused_moe_method_base import FusedMoEMethodBase
from vllm.model_executor.layers.linear import UnquantizedLinearMethod
from vllm.model_executor.layers.vocab_parallel_embedding import UnquantizedEmbeddingMethod
from vllm.model_executor.model_loader.reload import finalize_layerwise_reload, initialize_layerwise_reload
from vllm.platforms import current_platform


def reload(model: Any, config: Any, weights: Iterable[tuple[str, Tensor]]) -> list[str]:
    """vLLM's way, which builds each layer anew, converts it for its kernel, and copies it over the old one."""
    _pack_experts_again(model)
    _name_loaders(model)
    aliases = _aliases(model)
    initialize_layerwise_reload(model)
    loadable = _parameter_names(model)  # quantisation adds scales afterwards, which are computed from the weights
    loaded = model.load_weights(weights)
    finalize_layerwise_reload(model, config)
    _update_convolutions(model)
    arrived = {alias for name in loaded or () for alias in aliases.get(name, [name])}
    return sorted((_parameter_names(model) & loadable) - arrived)


def load_in_place(model: Any, _config: Any, weights: Iterable[tuple[str, Tensor]]) -> list[str]:
    """Copy the weights straight into the parameters, which takes a CPU half as long."""
    loaded = model.load_weights(weights)
    for layer, method in _kernels(model):
        method.process_weights_after_loading(layer)  # the head's kernel may have a packed copy
    return sorted(_parameter_names(model) - (loaded or set()))


def can_load_in_place(model: nn.Module, config: Any) -> bool:
    """Whether this is a CPU, and vLLM keeps all of the model's weights in the form in which it loads them."""
    return (
        current_platform.is_cpu()
        and all(type(method) in (UnquantizedLinearMethod, UnquantizedEmbeddingMethod) for _, method in _kernels(model))
        and all(type(layer) is Attention for layer in model.modules() if is_deferred_attention_layer(layer))
        and all(weight.numel() and weight.ndim <= 2 and weight.dtype == config.dtype for weight in model.parameters())
    )


def _parameter_names(model: nn.Module) -> set[str]:
    return {name for name, _ in model.named_parameters()}


def _aliases(model: nn.Module) -> dict[str, list[str]]:
    """All names of each parameter, by each of them. A loader only reports the one that it has used."""
    names: defaultdict[int, list[str]] = defaultdict(list)
    for name, parameter in model.named_parameters(remove_duplicate=False):
        names[id(parameter)].append(name)
    return {name: aliases for aliases in names.values() for name in aliases}


def _name_loaders(model: nn.Module) -> None:
    """vLLM's reload reads the name of each weight's loader, and those of MiniMax-M2's norms have none."""
    for parameter in model.parameters():
        loader = vars(parameter).get("weight_loader")
        if isinstance(loader, partial):
            vars(loader).setdefault("__name__", "partial")


def _kernels(model: nn.Module) -> list[tuple[nn.Module, Any]]:
    """The layers for which vLLM chooses a kernel, each with its `quant_method`."""
    return [(layer, method) for layer in model.modules() if (method := getattr(layer, "quant_method", None))]


def _pack_experts_again(model: nn.Module) -> None:
    """Let vLLM pack the weights of experts after this reload too, as its kernel for CPUs expects them.

    It only does so while there is no kernel yet, and would otherwise sample from a mixed-up model without any error.
    """
    if current_platform.is_cpu():
        for _, method in _kernels(model):
            if isinstance(method, FusedMoEMethodBase) and method.moe_kernel is not None:
                method.moe_kernel = None


def _update_convolutions(model: Any) -> None:
    """Give Mamba-2's layers their new convolution.

    They compute with a view of that weight. On CPUs with instructions for bfloat16, vLLM replaces the weight with a
    packed one, and the view would keep the first values without any error.
    """
    for layer in model.modules():
        if hasattr(layer, "conv_weights") and hasattr(layer.conv1d, "_cpu_unpacked_conv_weight"):
            layer.conv_weights.data.copy_(layer.conv1d._cpu_unpacked_conv_weight)
