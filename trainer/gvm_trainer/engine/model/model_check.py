"""Checks from its configuration whether a model exists and can be used, before anything is loaded."""

import logging
from typing import Any

from transformers import MODEL_FOR_CAUSAL_LM_MAPPING, AutoConfig, PretrainedConfig
from transformers.models.auto.modeling_auto import MODEL_FOR_CAUSAL_LM_MAPPING_NAMES

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.model_size import layer_configs
from gvm_api.spec import JobSpec, ModelSpec
from gvm_host.model_folder import base_of, check_folder, check_positions
from gvm_host.model_verdict import lacks_head, not_causal, verdict_on
from gvm_trainer.engine.model.language_part import WHOLE
from gvm_trainer.engine.model.model_type import check_model_type

_WITHOUT_LORA_IN_VLLM = ("bloom", "falcon", "gemma3n_text", "gpt2", "gptj", "stablelm")

# transformers warns about the pad token of its own defaults for SmolVLM. We never pad with a model's pad token.
logging.getLogger("transformers.configuration_utils").addFilter(
    lambda record: not record.getMessage().startswith("Model config: pad_token_id must be")
)


def check_model(spec: JobSpec, *, folder: str | None = None) -> list[SpecProblem]:
    """Check that the model's configuration can be read and supports the job's settings. Returns any remarks.

    `folder` contains the configuration, if the model has been downloaded.

    Raises:
        ValueError: it cannot be read, or does not support them. The message names field, value and fix.
    """
    model = spec.model
    check_folder(model.path)
    path, revision = (folder, None) if folder else base_of(model.path) or (model.path, model.revision)
    config = read_config(model, path, revision=revision)
    check_kind(model, config)
    verdict = verdict_on(model, config.to_dict(), spec)
    if spec.serves_adapter:
        _check_served(config)
    _check_split(spec, config)
    check_positions(spec, config.to_dict())
    return verdict.remarks


def read_config(model: ModelSpec, path: str, *, revision: str | None = None) -> PretrainedConfig:
    """The model's configuration, from this folder or hub ID.

    Raises:
        ValueError: it cannot be read, or its type is not known.
    """
    written: dict[str, Any] = {}
    try:
        written, _ = PretrainedConfig.get_config_dict(path, revision=revision)
        check_model_type(model, written)
        config: PretrainedConfig = AutoConfig.from_pretrained(
            path, revision=revision, trust_remote_code=model.trust_remote_code
        )
    except SpecError:
        raise
    except (KeyError, ValueError, OSError) as error:
        for part in (value for value in written.values() if isinstance(value, dict)):  # such as text_config
            if (kind := part.get("model_type")) and str(kind) in str(error):
                check_model_type(model, part)
        raise SpecError(
            "spec.model.path",
            f"cannot read a model from {model.path!r}",
            f"give a directory that exists where the job runs, or a hub ID such as org/name ({error})",
        ) from error
    return config


def check_kind(model: ModelSpec, config: PretrainedConfig) -> None:
    """Check that it is a causal language model. vLLM serves others too, but draws no samples from them."""
    architecture = next(iter(config.architectures or ()), "")
    is_known = type(config) in MODEL_FOR_CAUSAL_LM_MAPPING and not getattr(config, "is_encoder_decoder", False)
    is_custom = "AutoModelForCausalLM" in (getattr(config, "auto_map", None) or ())
    learned = MODEL_FOR_CAUSAL_LM_MAPPING_NAMES.get(config.model_type, "")
    is_part = architecture.endswith("ForConditionalGeneration") and learned.endswith("ForCausalLM")
    if is_known and is_part and config.model_type not in WHOLE:
        raise SpecError(
            "spec.model.path",
            f"{model.path!r} also reads images ({architecture}), but the learner only trains its language model",
            f"save that alone, with AutoModelForCausalLM.from_pretrained({model.path!r}).save_pretrained(FOLDER) and "
            "the same for AutoTokenizer, and set model.path to this folder",
        )
    if is_custom or ((is_known or config.model_type in WHOLE) and not lacks_head(config.to_dict())):
        return
    if "vision_config" in config.sub_configs and architecture.endswith("ForConditionalGeneration"):
        raise SpecError(
            "spec.model.path",
            f"{model.path!r} is a vision model of the type {config.model_type!r}, which the learner cannot train",
            f"give a model for text only, or one of the types gemma3, {', '.join(WHOLE)}",
        )
    raise not_causal(model, architecture or config.model_type)


def _check_served(config: PretrainedConfig) -> None:
    """Check that vLLM's LoRA support suits the model, as far as that is known without vLLM."""
    text, layers = config.get_text_config(), layer_configs(config)
    if any(getattr(layer, "kv_lora_rank", None) for layer in layers):
        reason = "it would ignore a part of the adapter in latent attention (MLA)"
    elif any(getattr(layer, name, None) for layer in layers for name in ("num_experts_per_tok", "top_k_experts")):
        reason = "it would also keep and compute an empty adapter for every expert"
    elif text.model_type in _WITHOUT_LORA_IN_VLLM:
        reason = "it does not have LoRA layers for them"
    else:
        return
    raise SpecError(
        "spec.model.lora.serving",
        f"vLLM cannot use an adapter for {config.model_type} models, because {reason}",
        "set serving: merged",
    )


def _check_split(spec: JobSpec, config: PretrainedConfig) -> None:
    """Check that a server's GPUs can share each layer. vLLM reports this only in its own log."""
    size, layers = spec.rollout.tensor_parallel_size, layer_configs(config)
    if (unsplit := next((layer for layer in layers if not _can_be_split(layer, size)), None)) is None:
        return
    max_gpus = max(n for n in range(1, size) if all(_can_be_split(layer, n) for layer in layers))
    num_heads, num_pairs, width = _split_sizes(unsplit)
    is_given = "tensor-parallel-size" in spec.rollout.engine_args
    where, fix = "engineArgs.tensor-parallel-size", f"set rollout.engineArgs.tensor-parallel-size: {max_gpus}"
    if not is_given:
        where = "resources"
        fix = f"set rollout.resources.limits {{nvidia.com/gpu: {max_gpus}}}, and more rollout.replicas for the rest"
    raise SpecError(
        f"spec.rollout.{where}",
        f"{size} GPUs cannot share the {num_heads} attention heads ({num_pairs} for keys and values) and an MLP width "
        f"of {width} of {spec.model.path!r}",
        fix,
    )


def _can_be_split(layer: PretrainedConfig, num_gpus: int) -> bool:
    num_heads, num_pairs, width = _split_sizes(layer)
    has_pairs = num_pairs % num_gpus == 0 or num_gpus % num_pairs == 0
    return not num_heads or (num_heads % num_gpus == 0 and has_pairs and width % num_gpus == 0)


def _split_sizes(layer: PretrainedConfig) -> tuple[int, int, int]:
    """Attention heads, those for keys and values, and the MLP's width. A size that is missing or a list counts as 0."""
    names = ("num_attention_heads", "num_key_value_heads", "intermediate_size")
    num_heads, num_pairs, width = (size if isinstance(size := getattr(layer, name, 0), int) else 0 for name in names)
    return num_heads, num_pairs or num_heads, width
