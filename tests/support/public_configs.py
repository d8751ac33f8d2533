"""The sizes in the config.json of public models."""

from typing import Any

_KEYS = (
    *("model_type", "hidden_size", "num_hidden_layers", "num_attention_heads", "num_key_value_heads", "head_dim"),
    *("intermediate_size", "vocab_size", "tie_word_embeddings"),
)
_SIZES = {
    "Qwen2.5-0.5B": ("qwen2", 896, 24, 14, 2, 64, 4864, 151_936, True),
    "Qwen3-0.6B": ("qwen3", 1024, 28, 16, 8, 128, 3072, 151_936, True),
    "Qwen2.5-1.5B": ("qwen2", 1536, 28, 12, 2, 128, 8960, 151_936, True),
    "Qwen3-4B": ("qwen3", 2560, 36, 32, 8, 128, 9728, 151_936, True),
    "Qwen2-7B": ("qwen2", 3584, 28, 28, 4, 128, 18_944, 152_064, False),
    "Qwen3-8B": ("qwen3", 4096, 36, 32, 8, 128, 12_288, 151_936, False),
    "Llama-3.1-8B": ("llama", 4096, 32, 32, 8, 128, 14_336, 128_256, False),
    "Qwen2.5-14B": ("qwen2", 5120, 48, 40, 8, 128, 13_824, 152_064, False),
    "Qwen3-30B-A3B": ("qwen3_moe", 2048, 48, 32, 4, 128, 6144, 151_936, False),
    "Qwen3-32B": ("qwen3", 5120, 64, 64, 8, 128, 25_600, 151_936, False),
    "Llama-3.1-70B": ("llama", 8192, 80, 64, 8, 128, 28_672, 128_256, False),
}
CONFIGS: dict[str, dict[str, Any]] = {name: dict(zip(_KEYS, sizes, strict=True)) for name, sizes in _SIZES.items()}
CONFIGS["Qwen3-30B-A3B"] |= {"num_experts": 128, "num_experts_per_tok": 8, "moe_intermediate_size": 768}
