"""A tiny random model of any architecture: transformers' default configuration, shrunk by one rule."""

from pathlib import Path
from typing import Any

import torch
from transformers import CONFIG_MAPPING, PretrainedConfig

from gvm_trainer.engine.model.language_part import auto_class

_MOST_PARAMETERS = 40_000_000
_SIZES = {
    512: "vocab_size vocab_size_per_layer_input",
    256: "max_position_embeddings n_positions max_seq_len mamba_d_ssm",
    128: "hidden_size n_embd d_model embed_dim embedding_size word_embed_proj_dim out_hidden_size",
    64: """intermediate_size ffn_dim ffn_hidden_size moe_intermediate_size shared_intermediate_size
        shared_expert_intermediate_size moe_shared_expert_intermediate_size intermediate_size_mlp q_lora_rank
        dense_intermediate_size prefix_dense_intermediate_size expert_ffn_hidden_size global_head_dim""",
    32: """head_dim swa_head_dim linear_key_head_dim linear_value_head_dim mamba_d_head mamba_head_dim sliding_window
        hidden_size_per_layer_input""",
    16: "mamba_d_state ssm_state_size state_size rotary_dim chunk_size mamba_chunk_size",
    8: "mamba_n_heads mamba_num_heads n_mamba_heads",
    4: """num_attention_heads n_head n_heads num_heads swa_num_attention_heads num_experts num_local_experts
        n_routed_experts moe_num_experts linear_num_value_heads linear_num_key_heads""",
    2: """num_key_value_heads swa_num_key_value_heads num_experts_per_tok num_experts_per_token moe_k moe_topk
        top_k_experts eos_token_id""",
    1: "n_group topk_group n_groups mamba_n_groups first_k_dense_replace bos_token_id",
    0: "pad_token_id",
}  # fmt: skip
"""The fields that get each size, wherever a configuration has them."""
_SIZE_OF = {name: size for size, names in _SIZES.items() for name in names.split()}
_NEEDED = ("num_key_value_heads", "head_dim", "num_experts_per_tok", "n_routed_experts", "n_group", "topk_group")
"""Sizes that some defaults leave empty, although the model's code needs them."""
_DEPTHS = ("num_hidden_layers", "n_layer", "n_layers", "num_layers", "depth")
_GEMMA4 = {"num_kv_shared_layers": 2, "enable_moe_block": True, "num_experts": 4, "top_k_experts": 2}
_IMAGE_POSITIONS = {"rope_parameters": {"rope_type": "default", "rope_theta": 1e6, "mrope_section": [4, 6, 6]}}
_CONVOLUTION = {"num_hidden_layers": 2, "layer_types": ["conv", "full_attention"]}
_BIASED_ROUTER = {"topk_method": "noaux_tc", "scoring_func": "sigmoid"}
_QWEN4 = {
    **{
        "hc_lowrank": 32,
        "ple_layer_ids": [1],
        "ple_embed_dim": 128,
        "ngram_vocab_size_base": 64,
        "split_ngram_parts": 4,
    },
    **{"indexer_n_heads": 4, "indexer_kv_heads": 1, "indexer_head_dim": 128},
    **{"indexer_budget": 2048, "indexer_compress_ratio": 4, "eos_token_id": 2, "output_gate_type": "sigmoid"},
}
_AS_PUBLISHED: dict[str, dict[str, Any]] = {
    "afmoe": {"score_func": "sigmoid", "route_norm": True, "n_group": 1, "topk_group": 1},
    "deepseek_v3": _BIASED_ROUTER,
    "falcon": {"ffn_hidden_size": 512},
    "gemma3n_text": {"num_kv_shared_layers": 2},
    "gemma4_vision": {"use_clipped_linears": True, "standardize": True, "position_embedding_size": 16},
    "gemma4_text": _GEMMA4 | {"moe_intermediate_size": 64},
    "glm4_moe": {"head_dim": 32},
    "glm4_moe_lite": _BIASED_ROUTER | {"first_k_dense_replace": 1, "mlp_layer_types": ["dense", "sparse", "sparse"]},
    "granitemoehybrid": {"num_hidden_layers": 2, "layer_types": ["mamba", "attention"]},
    "lfm2": _CONVOLUTION | {"conv_dim": 128, "block_dim": 128, "block_ff_dim": 64, "block_auto_adjust_ff_dim": False},
    "lfm2_moe": _CONVOLUTION | {"num_dense_layers": 1},
    "mamba2": {"num_heads": 8},
    "minimax_m2": {"rotary_dim": 32, "scoring_func": "sigmoid", "use_routing_bias": True},
    "phimoe": {"attention_bias": True, "lm_head_bias": True},
    "qwen2_5_vl_text": _IMAGE_POSITIONS,
    "qwen2_vl_text": _IMAGE_POSITIONS,
    "qwen4_exp_text": _QWEN4,
    "qwen4_moe_text": _QWEN4,
}
"""Settings like those of published models: parts that the defaults leave out, and fields that only vLLM reads."""


def write_tiny_model(model_type: str, architecture: str, folder: Path, *, seed: int = 0, **settings: Any) -> None:
    """Save a model in bfloat16, without a tokenizer. `architecture` is the name by which vLLM knows it.

    Raises:
        Exception: the rule gives no valid configuration, or no small one.
    """
    # Gemma 4's default configuration has no encoder, but all published ones have.
    encoder: dict[str, Any] = {"vision_config": {}} if model_type == "gemma4" else {}
    config = CONFIG_MAPPING[model_type](**_shrunk(CONFIG_MAPPING[model_type](**encoder)) | settings)
    loader: Any = auto_class(config)
    with torch.device("meta"):
        num_parameters = loader.from_config(config).num_parameters()
    if num_parameters > _MOST_PARAMETERS:
        raise ValueError(f"it still has {num_parameters:,} parameters")
    torch.manual_seed(seed)
    model = loader.from_config(config, dtype=torch.bfloat16)
    for tensor in model.state_dict().values():  # zeros and ones would hide weights that a sync loses or mixes up
        if tensor.is_floating_point() and tensor.ndim:
            tensor.add_(torch.randn_like(tensor), alpha=0.05)
    model.save_pretrained(folder)
    model.config.architectures = [architecture]
    model.config.save_pretrained(folder)


def _shrunk(default: PretrainedConfig) -> dict[str, Any]:
    """The settings that differ from the default ones."""
    fields = default.to_dict()
    settings: dict[str, Any] = {
        name: _SIZE_OF[name]
        for name, value in fields.items()
        if name in _SIZE_OF and ((isinstance(value, int) and value) or (value is None and name in _NEEDED))
    }
    if fields.get("kv_lora_rank"):  # latent attention, whose kernels only exist for the published sizes of heads
        settings.pop("head_dim", None)
        settings["num_key_value_heads"] = _SIZE_OF["num_attention_heads"]
    for name in default.sub_configs:
        if isinstance(part := getattr(default, name, None), PretrainedConfig):
            settings[name] = {"model_type": part.model_type} | _shrunk(part)
    return settings | _fewer_layers(fields) | _AS_PUBLISHED.get(default.model_type, {})


def _fewer_layers(fields: dict[str, Any]) -> dict[str, Any]:
    """Keep the first and the last layer of each kind, by the lists that have an entry for every layer."""
    depth = next((name for name in _DEPTHS if isinstance(fields.get(name), int)), None)
    if depth is None:
        return {}
    lists = {name: value for name, value in fields.items() if isinstance(value, list) and len(value) == fields[depth]}
    kinds = [str([entries[layer] for entries in lists.values()]) for layer in range(fields[depth])]
    kept = sorted({kinds.index(kind) for kind in kinds} | {len(kinds) - 1 - kinds[::-1].index(kind) for kind in kinds})
    settings: dict[str, Any] = {depth: len(kept)}
    for name, entries in lists.items():
        settings[name] = [_SIZE_OF.get(name.removesuffix("_per_layer"), entries[layer]) for layer in kept]
    if "first_k_dense_replace" in fields and "mlp_layer_types" in settings:
        settings["first_k_dense_replace"] = settings["mlp_layer_types"].count("dense")
    return settings
