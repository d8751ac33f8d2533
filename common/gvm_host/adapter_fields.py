"""What each field of PEFT's LoraConfig means for a starting adapter.

The learner and the servers add the same multiple of B A to each adapted linear layer. An adapter for which PEFT
computes anything else is refused.
"""

import math
import re
from collections.abc import Iterable, Mapping
from typing import Any

from gvm_api.errors import SpecError, SpecProblem
from gvm_host.model_folder import ADAPTER_CONFIG, MERGE_BY_HAND, model_error

_CONVERT = "save it as plain LoRA, with PEFT's save_pretrained(FOLDER, path_initial_model_for_weight_conversion=...)"

HONOURED = ("base_model_name_or_path", "lora_alpha", "peft_type", "r", "revision", "use_rslora")
TARGETS = ("target_modules", "exclude_modules", "layers_to_transform", "layers_pattern")
"""These must include every layer for which the adapter has matrices."""
BY_VALUE = ("bias", "init_lora_weights")
WITHOUT_EFFECT = (
    "auto_mapping", "inference_mode", "lora_dropout", "peft_version", "runtime_config", "task_type",
    "fan_in_fan_out",  # PEFT corrects it by the type of each layer
    "megatron_config", "megatron_core",  # only for Megatron's layers
    # Settings of what another field switches on:
    "astra_config", "corda_config", "ensure_weight_tying", "eva_config", "loftq_config", "lora_ga_config",
    "qalora_group_size",
)  # fmt: skip
_VARIANTS = ("arrow_config", "kasa_config", "monteclora_config", "use_bdlora", "velora_config")
"""Even an empty object switches these on."""
REFUSED = (
    *_VARIANTS, "alora_invocation_tokens", "alpha_pattern", "layer_replication", "lora_bias", "modules_to_save",
    "rank_pattern", "target_parameters", "trainable_token_indices", "use_dora", "use_qalora",
)  # fmt: skip
FIELDS = frozenset((*HONOURED, *TARGETS, *BY_VALUE, *WITHOUT_EFFECT, *REFUSED))

_KEEP_THE_BASE = ("true", "false", "none", "eva", "gaussian", "mica", "nora", "orthogonal")
"""Values of init_lora_weights. The others subtract the initial adapter from the model's weights."""
_NEED_DATA = ("astra", "corda", "lora_ga")
"""PEFT cannot repeat these when it loads the adapter."""
_WRAPPERS = re.compile(
    r"^(?:_orig_mod\.|module\.)+|(?<=\.)_orig_mod\.|_(?:fsdp|checkpoint)_wrapped_module\.|(?<=\.lora_[AB]\.)default\."
)
_MATRIX = re.compile(r".+(?<!lm_head)\.lora_[AB]\.weight")


def effective_alpha(config: Mapping[str, Any]) -> float:
    """The alpha with which plain LoRA has this adapter's scale, alpha / rank."""
    alpha: float = config["lora_alpha"]
    return alpha * math.sqrt(config["r"]) if config.get("use_rslora") else alpha


def refusal(folder: str, config: Mapping[str, Any], fields: Iterable[str], reason: str, fix: str) -> SpecError:
    """The error that names these fields with their values."""
    settings = " and ".join(f"{name}: {str(config[name])[:200]}" for name in fields)
    return model_error(f"the adapter in {folder!r} has {settings}, {reason}", fix)


def plain_name(tensor: str) -> str:
    """A tensor's name without what torch.compile, FSDP and DDP add to it, and without the adapter's name in memory."""
    return _WRAPPERS.sub("", tensor)


def check_fields(folder: str, config: Mapping[str, Any], tensors: Iterable[str]) -> list[SpecProblem]:
    """Check an adapter by its configuration and the names of its tensors, and return the warnings.

    Raises:
        SpecError: it is not plain LoRA, or has no effect.
    """
    others = [name for name in map(plain_name, tensors) if not _MATRIX.fullmatch(name)]
    refused = [name for name in REFUSED if config.get(name) or (name in _VARIANTS and config.get(name) == {})]
    if config.get("bias", "none") != "none" and any(name.endswith(".bias") for name in others):
        refused.append("bias")
    if refused:
        raise refusal(folder, config, refused, "but only plain LoRA is supported", MERGE_BY_HAND)
    if (start := str(config.get("init_lora_weights")).lower()) not in _KEEP_THE_BASE:
        fix = _CONVERT if start in _NEED_DATA else MERGE_BY_HAND
        raise refusal(folder, config, ["init_lora_weights"], "so it may not belong to its model's own weights", fix)
    if not config["lora_alpha"]:
        fix = f"set it in {ADAPTER_CONFIG} to the value from its training (verl's model merger may write 0)"
        raise refusal(folder, config, ["lora_alpha"], "so it has no effect and cannot learn", fix)
    if others:
        reason = f"the adapter in {folder!r} has {min(others)}, but target_modules can only be inner linear layers"
        raise model_error(f"{reason}, and no whole weights can be replaced", MERGE_BY_HAND)
    return [
        SpecProblem(
            "spec.model.path",
            f"the adapter in {folder!r} has the unknown field {name}: {str(value)[:200]}, which is ignored",
            "if it changes what the model computes, merge the adapter with the library that wrote it",
        )
        for name, value in config.items()
        if value and name not in FIELDS
    ]
