"""A low-rank adapter (LoRA) in the policy: adding it, switching it off, merging it into the weights, and writing it.

PEFT's layers are inserted into the Hugging Face model, so other modules use that model as before. If parameters are
sharded, the caller must gather those of a `Weight` before reading it.

An adapted layer computes W x + s B A x. A [r, in] and B [out, r] are trained, and s = alpha / rank. GPT-2's layers
store the transpose of W.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple, cast
from zlib import crc32

import torch
from peft import LoraConfig, get_peft_model_state_dict, inject_adapter_in_model
from peft.tuners.lora import Linear as LoraLinear
from safetensors.torch import save_file
from torch import Tensor, nn
from transformers import PreTrainedModel
from transformers.pytorch_utils import Conv1D

from gvm_api.errors import SpecError
from gvm_api.spec import LoraSpec, ModelSpec
from gvm_host.model_source import base_name
from gvm_trainer.engine.model.adapted_linear import round_once
from gvm_trainer.engine.model.language_part import is_other_part
from gvm_trainer.engine.model.pretrained import keeping_modes

_NAME = "default"
"""Name of the only adapter, as used by PEFT."""
_WITH_FUSED_OUTPUT = ("falcon_h1", "falcon_mamba", "mamba", "mamba2", "nemotron_h")
"""PEFT refuses to adapt `out_proj` in these, because Mamba's kernel reads that weight without calling the layer."""


class Weight(NamedTuple):
    """A weight by the name that files and servers use.

    parameters: needed to compute it; the first has the same shape and type.
    read: returns the tensor, if the parameters are gathered.
    """

    name: str
    parameters: tuple[Tensor, ...]
    read: Callable[[], Tensor]


def adapted_layers(model: PreTrainedModel, spec: LoraSpec) -> list[str]:
    """The full names of the layers that get an adapter.

    Raises:
        ValueError: a name in `spec.target_modules` does not match a linear layer.
    """
    head = model.get_output_embeddings()  # type: ignore[no-untyped-call]  # transformers
    layers = [
        name for name, module in model.named_modules() if isinstance(module, nn.Linear | Conv1D) and module is not head
    ]
    layers = [name for name in layers if not is_other_part(model, name) and not _is_router(model.get_submodule(name))]
    if model.config.model_type in _WITH_FUSED_OUTPUT:
        layers = [name for name in layers if not name.endswith(".out_proj")]
    adapted: set[str] = set()
    for name in spec.target_modules:
        matching = {layer for layer in layers if f".{layer}".endswith(f".{name}")}
        if not matching:
            valid_names = ", ".join(sorted({layer.rpartition(".")[2] for layer in layers}))
            raise SpecError(
                "spec.model.lora.targetModules",
                f"{name!r} does not match a linear layer of {type(model).__name__}",
                f"use some of {valid_names}, or leave it empty for all",
            )
        adapted |= matching
    return sorted(adapted or layers)


def add_adapter(model: PreTrainedModel, spec: LoraSpec) -> None:
    """Freeze the model and add an adapter, which does not change the output yet. Raises like `adapted_layers`."""
    config = LoraConfig(
        r=spec.rank,
        lora_alpha=spec.alpha,
        # By their full names: from shorter ones, PEFT would also adapt experts, which are no layers of their own.
        target_modules=adapted_layers(model, spec),
        fan_in_fan_out=any(type(module) is Conv1D for module in model.modules()),
        task_type="CAUSAL_LM",
    )
    inject_adapter_in_model(config, model, adapter_name=_NAME)
    for _, layer in _layers(model):
        round_once(layer)


def _is_router(layer: nn.Module) -> bool:
    """PhiMoE's routers are linear layers that also choose experts. An adapter cannot be added to their output."""
    return type(layer).__name__.endswith("Router")


def weights(model: nn.Module, *, trained_only: bool = False) -> Iterator[Weight]:
    """All weights of the model, with the adapter merged into them, by the names they have without an adapter.

    They include the constants that its files store. vLLM would replace those with whatever is in new memory.

    With `trained_only`, a model with an adapter gives only two matrices for each layer, LAYER.lora_B and LAYER.lora_A,
    whose product is added to the weight: s B in float32 and A, or Aᵀ and s Bᵀ if the layer stores Wᵀ.
    """
    layers = dict(_layers(model))
    if layers and trained_only:
        for name, layer in layers.items():
            left, right = _update_factors(layer)
            yield right._replace(name=f"{name}.lora_A")
            yield left._replace(name=f"{name}.lora_B")
        return
    for name, parameter in model.named_parameters():
        layer_name, _, suffix = name.rpartition(".base_layer.")
        if suffix == "weight":
            yield _merged(f"{layer_name}.weight", parameter, layers[layer_name])
        elif ".lora_" not in name:
            yield Weight(name.replace(".base_layer.", "."), (parameter,), parameter.detach)
    for name, buffer in model.named_buffers():
        layer_name, _, key = name.rpartition(".")
        # Qwen4 hashes n-grams with integers. Those of an encoder only count batches, and servers may not know them.
        is_needed = buffer.is_floating_point() or (buffer.dtype == torch.int64 and key != "num_batches_tracked")
        if is_needed and key not in model.get_submodule(layer_name)._non_persistent_buffers_set:
            yield Weight(name, (buffer,), buffer.detach)


def adapter_parameters(model: nn.Module) -> list[nn.Parameter]:
    """A and B of every adapted layer."""
    return [layer.get_parameter("weight") for layer in adapter_layers(model)]


def adapter_layers(model: nn.Module) -> list[nn.Linear]:
    """The linear layers that multiply by A and by B, for every adapted layer."""
    return [
        cast(nn.Linear, matrices[_NAME]) for _, layer in _layers(model) for matrices in (layer.lora_A, layer.lora_B)
    ]


def without_adapter(policy: nn.Module) -> Callable[..., Any]:
    """The policy as it was before training: the same module, with its adapter switched off during each call."""

    def call(*inputs: object) -> Any:
        with keeping_modes(policy), ExitStack() as stack:
            policy.eval()
            for _, layer in _layers(policy):
                layer.enable_adapters(False)
                stack.callback(layer.enable_adapters, True)
            return policy(*inputs)

    return call


def write_adapter(model: PreTrainedModel, directory: Path, spec: ModelSpec) -> None:
    """Write only the adapter, in PEFT's format. Its parameters must be gathered."""
    config = cast(LoraConfig, model.peft_config[_NAME])
    config.base_model_name_or_path, config.revision = base_name(spec)
    config.save_pretrained(str(directory))
    state = get_peft_model_state_dict(model, adapter_name=_NAME, save_embedding_layers=False)
    # PEFT expects the names that its own wrapper would give.
    tensors = {f"base_model.model.{name}": tensor.cpu().contiguous() for name, tensor in state.items()}
    save_file(tensors, directory / "adapter_model.safetensors", metadata={"format": "pt"})


@torch.no_grad()
def merged_weight(name: str, weight: Tensor, left: Tensor, right: Tensor) -> Tensor:
    """A weight plus the product of two matrices, in the weight's type."""
    return rounded(weight.float().addmm(left.float(), right.float()), weight.dtype, seed=crc32(name.encode()))


def rounded(values: Tensor, dtype: torch.dtype, *, seed: int) -> Tensor:
    """Convert a float32 matrix to another type. For bfloat16 it rounds up or down at random, to be right on average.

    The change from a few updates is often smaller than half the distance between two bfloat16 numbers, so rounding to
    the nearest would remove most of it. One random number per row and per column makes the errors uncorrelated, and
    is far cheaper than one per element.
    """
    if dtype != torch.bfloat16:
        return values.to(dtype)
    generator = torch.Generator(values.device).manual_seed(seed)
    rows, columns = (
        torch.randint(1 << 16, (size,), generator=generator, dtype=torch.int32, device=values.device)
        for size in values.shape
    )
    bits = (rows[:, None] ^ columns).add_(values.view(torch.int32))
    return bits.bitwise_and_(-1 << 16).view(torch.float32).to(dtype)


def _layers(model: nn.Module) -> Iterator[tuple[str, LoraLinear]]:
    return ((name, module) for name, module in model.named_modules() if isinstance(module, LoraLinear))


def _update_factors(layer: LoraLinear) -> tuple[Weight, Weight]:
    """Two matrices, both without a name, whose product is added to the layer's weight."""
    (A, B), scale = adapter_parameters(layer), float(layer.scaling[_NAME])
    left, right = Weight("", (B,), lambda: B.detach().float() * scale), Weight("", (A,), A.detach)
    if layer.fan_in_fan_out:  # it stores Wᵀ
        return _transposed(right), _transposed(left)
    return left, right


def _transposed(weight: Weight) -> Weight:
    return weight._replace(read=lambda: weight.read().T.contiguous())


def _merged(name: str, weight: Tensor, layer: LoraLinear) -> Weight:
    left, right = _update_factors(layer)
    parameters = (weight, *left.parameters, *right.parameters)
    return Weight(name, parameters, lambda: merged_weight(name, weight, left.read(), right.read()))
