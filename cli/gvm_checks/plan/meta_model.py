"""The shape of a model for which there is no formula: transformers builds it on the meta device, without weights."""

import re
import sys
from collections import Counter
from collections.abc import Mapping
from typing import Any

from gvm_api.model_size import ModelSize, language_config
from gvm_checks.model_configuration import meta_model
from gvm_checks.plan.layer_details import OTHER_FAMILY_FACTOR, LayerDetails

_OTHER_MODEL = "plan with a model of a similar size (gvm plan --model)"
_LAYER = re.compile(r"\.(\d+)\.")


def inspect_model(config: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any], LayerDetails]:
    """The language part's configuration with its defaults, `ModelShape`'s counts of parameters, and how its layers run.

    Raises:
        ValueError: transformers cannot build the model. A model's own code is never run.
    """
    # Imported here, because the command line works without the learner's packages.
    import torch
    from transformers.pytorch_utils import Conv1D

    from gvm_trainer.engine.model.language_part import is_other_part
    from gvm_trainer.engine.model.packed_attention import use_packed_attention

    try:
        model, kind = meta_model(config), config["model_type"]
    except ValueError as error:
        raise ValueError(f"{error}; {_OTHER_MODEL}") from error
    text = language_config(model.config)
    if not isinstance(text["num_hidden_layers"], int):
        raise ValueError(f"model_type {kind!r} is not one stack of layers; {_OTHER_MODEL}")
    size, head = ModelSize.of(text), model.get_output_embeddings()
    counts = {name: parameter.numel() for name, parameter in model.named_parameters()}
    trained = {name: count for name, count in counts.items() if not is_other_part(model, name)}
    in_experts = sum(count for name, count in trained.items() if ".experts." in name)
    layers, linear_widths = Counter[str](), Counter[str]()
    for name, count in trained.items():
        if index := _LAYER.search(name):
            layers[index[1]] += count
    for name, module in model.named_modules():
        if isinstance(module, torch.nn.Linear | Conv1D) and module is not head and not is_other_part(model, name):
            linear_widths[name.rpartition(".")[2]] += sum(module.weight.shape)
    takes_rows = use_packed_attention(model)
    details = LayerDetails(
        is_padded=not takes_rows,
        keeps_products=not model._supports_sdpa,
        can_recompute=model.supports_gradient_checkpointing,
        unmeasured_factor=0 if _has_ordinary_layers(model, text) else OTHER_FAMILY_FACTOR,
    )
    fields = {
        "num_parameters": sum(counts.values()),
        "num_frozen": sum(counts.values()) - sum(trained.values()),
        "num_active": sum(trained.values()) - in_experts + in_experts * size.num_experts_used // size.num_experts,
        "largest_layer": max(layers.values(), default=0),
        "linear_widths": dict(linear_widths),
        "takes_rows": takes_rows,
        "is_tied": head.weight is model.get_input_embeddings().weight,
    }
    return text, fields, details


def _has_ordinary_layers(model: Any, config: Mapping[str, Any]) -> bool:
    """Whether each layer has exactly the parts of Llama's, as in Granite 4 without state-space layers and experts.

    Those are two RMS norms, attention with a matrix for each of its inputs and whole rotary embeddings, and a gated
    MLP.
    """
    from transformers.modeling_layers import GradientCheckpointingLayer

    size, rope = ModelSize.of(config), config.get("rope_parameters") or {}
    if size.num_experts > 1 or config.get("attn_logit_softcapping") or rope.get("partial_rotary_factor", 1) != 1:
        return False
    layers = [module for module in model.modules() if isinstance(module, GradientCheckpointingLayer)]
    for layer in layers:
        weights = {name: weight for name, weight in layer.named_parameters() if not name.endswith(".bias")}
        norms = [module for module in layer.modules() if type(module).__name__.endswith("RMSNorm")]
        if (
            sum(weight.numel() for weight in weights.values()) != size.layer_parameters(1) + 2 * size.width
            or not any(name.endswith(".v_proj.weight") for name in weights)
            or len(norms) != 2
            or not all(_keeps_one_float32_copy(norm, size.width) for norm in norms)
            or not _rotates_without_copies(layer)
        ):
            return False
    return len(layers) == size.num_layers


def _keeps_one_float32_copy(norm: Any, width: int) -> bool:
    """Whether a norm in bfloat16 keeps as much for the backward pass as Llama's. Gemma's keeps two such copies."""
    import torch

    inputs = torch.empty(1, 1, width, dtype=torch.bfloat16, device="meta", requires_grad=True)
    saved: list[torch.Tensor] = []
    with torch.enable_grad(), torch.autograd.graph.saved_tensors_hooks(saved.append, lambda nothing: nothing):
        norm.bfloat16()(inputs)
    return len({id(tensor) for tensor in saved if tensor.shape == inputs.shape and tensor.dtype == torch.float32}) == 1


def _rotates_without_copies(layer: Any) -> bool:
    """Whether rotary embeddings keep only the angles that all layers share. ERNIE's keep a copy in each layer."""
    import torch

    rotate = getattr(sys.modules[type(layer).__module__], "apply_rotary_pos_emb", None)
    if rotate is None:
        return False
    angles = torch.empty(1, 1, 8, dtype=torch.bfloat16, device="meta")
    heads = torch.empty(1, 1, 1, 8, dtype=torch.bfloat16, device="meta", requires_grad=True)
    saved: list[torch.Tensor] = []
    with torch.enable_grad(), torch.autograd.graph.saved_tensors_hooks(saved.append, lambda nothing: nothing):
        try:
            rotate(heads, heads, angles, angles)
        except TypeError, RuntimeError:  # it takes other arguments than Llama's
            return False
    return all(tensor._base is angles for tensor in saved)
