"""Reads a model's size from its config.json.

Common architectures are described by their differences from Llama, and need no library. Their parameters are counted
exactly, except for those of a vision encoder. transformers counts those of all others.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from gvm_api.model_size import ModelSize
from gvm_api.spec import JobSpec
from gvm_checks.plan.layer_details import LayerDetails, LinearAttention
from gvm_checks.plan.meta_model import inspect_model


@dataclass(frozen=True, kw_only=True, slots=True)
class _Family:
    """Differences from Llama's architecture."""

    biases: str = "attention_bias"
    """The field that decides whether queries, keys and values have a bias. Empty: they always have one."""
    has_output_bias: bool = True
    """Whether that field also applies to the attention's output."""
    norms_heads: bool = False
    """Whether queries and keys are normalised."""
    norms_outputs: bool = False
    """Whether attention and MLP are normalised before and after."""
    is_gemma: bool = False
    """Whether norms keep their scaled input in float32, and the vocabulary matrices are tied by default, as in
    Gemma."""
    is_fused: bool = False
    """Whether one matrix computes queries, keys and values, and another both inputs of the MLP's product."""


_FAMILIES = {
    "llama": _Family(),
    "mistral": _Family(),
    "qwen2": _Family(biases="", has_output_bias=False),
    "qwen3": _Family(norms_heads=True),
    "phi3": _Family(is_fused=True),
    "smollm3": _Family(),
    "granite": _Family(),
    "gemma": _Family(is_gemma=True),
    "gemma2": _Family(is_gemma=True, norms_outputs=True),
    "gemma3_text": _Family(is_gemma=True, norms_outputs=True, norms_heads=True),
    "mixtral": _Family(),
    "qwen2_moe": _Family(biases="qkv_bias", has_output_bias=False),
    "qwen3_moe": _Family(norms_heads=True),
}
_WITH_IMAGES = {
    "gemma3": "gemma3_text",
    "idefics3": "llama",
    "qwen2_vl": "qwen2",
    "qwen2_5_vl": "qwen2",
    "qwen3_vl": "qwen3",
}
"""The architecture of each vision-language model's language part."""
_GEMMA3 = {"vocab_size": 262_208, "num_attention_heads": 8, "num_key_value_heads": 4, "head_dim": 256}
"""Defaults that Gemma 3's published files leave out."""
_REQUIRED = ("hidden_size", "vocab_size", "num_hidden_layers", "num_attention_heads")
_GATED_DELTA = ("qwen3_5", "qwen3_5_text", "qwen3_5_moe", "qwen3_5_moe_text", "qwen3_next")
"""Models with linear attention whose layers are measured. transformers counts their parameters."""
_ATTENTION = ("full_attention", "sliding_attention")
_OTHER_LAYER_FACTOR = 4
"""The guess for an unknown kind of layer, relative to an ordinary one. Linear attention, for example, needs 3.6."""
_STATE_SPACE_FACTOR = 10
"""The guess for a state-space layer. transformers' reference code for Mamba-2 needs about 8 at published sizes."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ModelShape:
    """Sizes of a decoder. Widths are numbers of values, not bytes."""

    architecture: str
    num_layers: int
    width: int
    num_heads: int
    num_pairs: int
    """Number of heads for keys and values."""
    head_dim: int
    num_vocab: int
    mlp_width: int
    """Width of the MLP that a token passes through in a layer, summed over its experts."""
    num_experts_used: int
    """Number of experts per token; 0 if the model has none."""
    num_parameters: int
    num_active: int
    """Parameters used for one token. With experts, these are fewer than all."""
    largest_layer: int
    """Number of parameters in the largest layer, with all its experts."""
    is_tied: bool
    """Whether the same matrix embeds tokens and computes logits."""
    window: int | None
    """Number of tokens visible to layers with a sliding window. None if all layers see everything."""
    num_windowed: int
    num_recurrent: int
    """Layers with a state of constant size in place of attention."""
    linear_widths: Mapping[str, int]
    """Inputs plus outputs of the linear layers with each name, summed over the model."""
    norms_heads: bool
    norms_outputs: bool
    is_gemma: bool
    is_fused: bool
    softcaps_logits: bool
    softcaps_attention: bool
    num_feed_forward: int = 0
    """Layers that only have an MLP."""
    num_frozen: int = 0
    """How many of `num_parameters` are in a vision encoder."""
    takes_rows: bool = False
    """Whether the learner is known to pack its sequences without padding, which sharing prefixes needs."""
    details: LayerDetails = field(default_factory=LayerDetails)
    auxiliary: tuple[ModelShape, ...] = ()
    """Other frozen models that the learner runs on every trained token, besides the reference policy."""

    @property
    def vocabulary_parameters(self) -> int:
        """Parameters of one of the two vocabulary matrices."""
        return self.num_vocab * self.width

    @property
    def needs_checkpointing(self) -> bool:
        """Whether a new job on GPUs always gets gradient checkpointing, because a layer's memory is uncertain.

        That of linear attention depends on its kernels, and grows with the padding of short sequences to whole chunks.
        """
        return self.details.can_recompute and bool(self.details.unmeasured_factor or self.details.linear_attention)

    @property
    def has_unknown_layers(self) -> bool:
        """Whether the plan has no formula for some kind of its layers, so that its guess may be far too low."""
        return self.details.unmeasured_factor >= _OTHER_LAYER_FACTOR

    def in_job(self, spec: JobSpec) -> ModelShape:
        """The shape as this job's learner runs it."""
        if self.details.pads_images and spec.has_images and spec.rollout.resources.num_gpus:
            return replace(self, details=replace(self.details, is_padded=True))
        return self

    def adapter_parameters(self, rank: int, targets: Collection[str] = ()) -> int:
        """Parameters of a low-rank adapter for these linear layers, or for all. Experts are not linear layers."""
        names = {target.rpartition(".")[2] for target in targets} or self.linear_widths.keys()
        return rank * sum(self.linear_widths.get(name, 0) for name in names)

    def can_be_split(self, num_gpus: int) -> bool:
        """Whether attention heads and MLPs can be divided among this many GPUs, as vLLM requires."""
        pairs = self.num_pairs
        has_heads = self.num_heads % num_gpus == 0 and (pairs % num_gpus == 0 or num_gpus % pairs == 0)
        return has_heads and self.mlp_width % num_gpus == 0


def model_shape(config: Mapping[str, Any]) -> ModelShape:
    """Read the sizes from a config.json.

    Raises:
        ValueError: the architecture is unknown, or a field is missing.
    """
    if not isinstance(kind := config.get("model_type"), str):
        raise ValueError("config.json has no model_type; complete it from the model's own repository")
    if kind in _WITH_IMAGES:
        text = {**(_GEMMA3 if kind == "gemma3" else {}), **config, **(config.get("text_config") or {})}
        shape = model_shape(text | {"model_type": _WITH_IMAGES[kind], "text_config": None})
        frozen = _vision_parameters(config.get("vision_config") or {}, shape.width)
        details, total = replace(shape.details, pads_images=kind == "gemma3"), shape.num_parameters + frozen
        return replace(shape, architecture=kind, num_parameters=total, num_frozen=frozen, details=details)
    if kind in _FAMILIES:
        family = _FAMILIES[kind]
        return _shape(kind, family, config, _counts(family, config) | {"takes_rows": True}, LayerDetails())
    try:
        return _shape(kind, _Family(), *inspect_model(config))
    except ModuleNotFoundError as error:
        raise ValueError(f"model_type {kind!r} can only be planned with {error.name}; run gvm setup") from error


def _vision_parameters(config: Mapping[str, Any], text_width: int) -> int:
    """Approximate parameters of the encoder's layers and a projection of 4 patches to a token. Defaults: SigLIP's."""
    width = config.get("embed_dim") or config.get("hidden_size", 1152)
    num_matrices = 3 if config.get("hidden_act") == "silu" else 2
    layer = width * (4 * width + num_matrices * config.get("intermediate_size", 4 * width))
    return int(
        (config.get("depth") or config.get("num_hidden_layers", 12)) * layer + 4 * width * (4 * width + text_width)
    )


def _shape(
    kind: str, family: _Family, config: Mapping[str, Any], counts: Mapping[str, Any], details: LayerDetails
) -> ModelShape:
    size = ModelSize.of(config)
    return ModelShape(
        architecture=kind,
        num_layers=size.num_layers,
        width=size.width,
        num_heads=size.num_heads,
        num_pairs=size.num_kv_heads,
        head_dim=size.head_dim,
        num_vocab=size.num_vocab,
        mlp_width=size.num_experts_used * size.mlp_width + size.shared_expert_width,
        num_experts_used=size.num_experts_used if size.num_experts > 1 else 0,
        window=size.window,
        num_windowed=size.num_windowed,
        num_feed_forward=size.num_feed_forward,
        num_recurrent=size.num_recurrent,
        norms_heads=family.norms_heads,
        norms_outputs=family.norms_outputs,
        is_gemma=family.is_gemma,
        is_fused=family.is_fused,
        softcaps_logits=config.get("final_logit_softcapping") is not None,
        softcaps_attention=config.get("attn_logit_softcapping") is not None,
        details=_with_layer_kinds(details, kind, config),
        **counts,
    )


def _with_layer_kinds(details: LayerDetails, kind: str, config: Mapping[str, Any]) -> LayerDetails:
    """Add what the configuration says to what the built model has shown."""
    size, others = ModelSize.of(config), set(config.get("layer_types") or ()) - set(_ATTENTION)
    linear_attention, factor = LinearAttention.of(config), 0
    has_unknown_layers = others - {"linear_attention"} if linear_attention else others or details.is_padded
    if has_unknown_layers:
        has_state_space = any(key.startswith("mamba_") or key == "state_size" for key in config)
        factor = _STATE_SPACE_FACTOR if has_state_space else _OTHER_LAYER_FACTOR
    elif kind not in (_GATED_DELTA if linear_attention else _FAMILIES):
        factor = details.unmeasured_factor
    return replace(
        details,
        linear_attention=linear_attention,
        unmeasured_factor=factor,
        num_experts=size.num_experts if size.num_experts > 1 else 0,
        copies_output=kind == "phi3",
        has_shared_expert=size.shared_expert_width > 0,
        keeps_products=details.keeps_products or config.get("attn_logit_softcapping") is not None,
    )


def _counts(family: _Family, config: Mapping[str, Any]) -> dict[str, Any]:
    """The fields of `ModelShape` that count parameters."""
    size = ModelSize.of({"tie_word_embeddings": family.is_gemma, **config})
    are_sparse = [size.num_experts > 1 and _has_experts(config, layer) for layer in range(size.num_layers)]
    mlp = "moe_intermediate_size" if all(are_sparse) and "moe_intermediate_size" in config else "intermediate_size"
    for name in (*_REQUIRED, mlp):
        if not isinstance(config.get(name), int) or config[name] < 1:
            raise ValueError(f"config.json has no {name}; complete it from the model's own repository")
    dense = replace(size, mlp_width=config[mlp], shared_expert_width=0, num_experts=1, num_experts_used=1)
    layers = [size if is_sparse else dense for is_sparse in are_sparse]
    whole = [layer.layer_parameters(layer.num_experts) + _small_parameters(family, config, layer) for layer in layers]
    unused = size.layer_parameters(size.num_experts) - size.layer_parameters(size.num_experts_used)
    total = sum(whole) + size.embedding_parameters + size.width
    return {
        "num_parameters": total,
        "num_active": total - sum(are_sparse) * unused,
        "largest_layer": max(whole),
        "linear_widths": _linear_widths(family, size),
        "is_tied": size.is_tied,
    }


def _small_parameters(family: _Family, config: Mapping[str, Any], layer: ModelSize) -> int:
    """A layer's norms, biases and router."""
    count = layer.width * (4 if family.norms_outputs else 2) + 2 * layer.head_dim * family.norms_heads
    if not family.biases or config.get(family.biases, family.biases == "qkv_bias"):
        count += (layer.num_heads + 2 * layer.num_kv_heads) * layer.head_dim + layer.width * family.has_output_bias
    if layer.num_experts > 1:
        return count + layer.width * (layer.num_experts + bool(layer.shared_expert_width))
    return count + (2 * layer.mlp_width + layer.width) * bool(config.get("mlp_bias"))


def _linear_widths(family: _Family, size: ModelSize) -> dict[str, int]:
    d, a, p, f = size.width, size.num_heads * size.head_dim, size.num_kv_heads * size.head_dim, size.mlp_width
    if family.is_fused:
        widths = {"qkv_proj": d + a + 2 * p, "o_proj": a + d, "gate_up_proj": d + 2 * f, "down_proj": f + d}
    else:
        widths = {"q_proj": d + a, "k_proj": d + p, "v_proj": d + p, "o_proj": a + d}
        if size.num_experts == 1:
            widths |= dict.fromkeys(("gate_proj", "up_proj", "down_proj"), d + f)
    return {name: size.num_layers * width for name, width in widths.items()}


def _has_experts(config: Mapping[str, Any], layer: int) -> bool:
    is_dense = layer in (config.get("mlp_only_layers") or ())
    return not is_dense and (layer + 1) % config.get("decoder_sparse_step", 1) == 0
