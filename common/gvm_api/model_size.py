"""A model's sizes, read from its config.json without any library. Pure."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Self

_RECURRENT = ("linear_attention", "mamba", "conv")
"""Types of layers with a state in place of a KV cache."""
_FEED_FORWARD = ("mlp", "moe")
_PATTERN = {"M": "mamba", "*": "attention", "-": "mlp", "E": "moe"}
"""The letters of Nemotron-H's `hybrid_override_pattern`."""
_ALIASED = (
    "hidden_size",
    "num_hidden_layers",
    "num_attention_heads",
    "num_key_value_heads",
    "num_experts_per_tok",
    "layer_types",
)
"""What some of transformers' configurations store under other names, or compute."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ModelSize:
    """The matrices of a decoder's layers. `gvm plan` adds norms, biases and routers to this count."""

    width: int
    num_layers: int
    num_heads: int
    num_kv_heads: int
    head_dim: int
    mlp_width: int
    """MLP width of one expert. A dense model counts as having a single one."""
    shared_expert_width: int
    num_experts: int
    num_experts_used: int
    num_vocab: int
    is_tied: bool
    norms_heads: bool = False
    """Whether queries and keys are normalised, as in Qwen3 and Gemma 3."""
    num_recurrent: int = 0
    """Layers with a state of constant size in place of attention."""
    num_feed_forward: int = 0
    """Layers that only have an MLP, as in Nemotron-H. If there are any, the other layers have none."""
    num_dense: int = 0
    dense_mlp_width: int = 0
    """Layers that have an ordinary MLP although the configuration has experts, and the width of that MLP."""
    num_windowed: int = 0
    window: int | None = None
    """Layers with a sliding window, and the tokens that they see."""
    has_state: bool = False
    """Whether any layer has a recurrent state, if only beside its attention."""

    @classmethod
    def of(cls, config: Mapping[str, Any]) -> Self:
        """Read the config.json of any decoder. A missing width or depth defaults to that of Qwen2.5-1.5B."""
        sizes = {**config, **(config.get("text_config") or {})}

        def size(*names: str, otherwise: int) -> int:
            return next((value for name in names if isinstance(value := sizes.get(name), int) and value > 0), otherwise)

        width = size("hidden_size", "n_embd", "d_model", otherwise=1536)
        num_heads = size("num_attention_heads", "n_head", "n_heads", otherwise=1)
        layer_types = _layer_types(sizes)
        num_layers = size("num_hidden_layers", "n_layer", "n_layers", "num_layers", otherwise=len(layer_types) or 28)
        num_windowed = _num_windowed(sizes, num_layers)
        return cls(
            width=width,
            num_layers=num_layers,
            num_heads=num_heads,
            num_kv_heads=size("num_key_value_heads", otherwise=num_heads),
            head_dim=size("head_dim", otherwise=width // num_heads),
            mlp_width=size("moe_intermediate_size", "intermediate_size", otherwise=8 * width // 3),
            shared_expert_width=size("shared_expert_intermediate_size", otherwise=0),
            num_experts=size("num_local_experts", "num_experts", "n_routed_experts", otherwise=1),
            num_experts_used=size("num_experts_per_tok", otherwise=1),
            num_vocab=size("vocab_size", otherwise=0),
            is_tied=bool(sizes.get("tie_word_embeddings")),
            norms_heads=str(sizes.get("model_type")).startswith(("qwen3", "gemma3")),
            num_recurrent=sum(layer in _RECURRENT for layer in layer_types),
            num_feed_forward=sum(layer in _FEED_FORWARD for layer in layer_types),
            num_dense=_num_dense(sizes, num_layers),
            dense_mlp_width=size("intermediate_size", otherwise=0),
            num_windowed=num_windowed,
            window=(size("sliding_window", otherwise=0) or None) if num_windowed else None,
            has_state=_has_state(sizes),
        )

    def layer_parameters(self, num_experts: int) -> int:
        """Parameters of one layer's attention and of this many experts."""
        attention = 2 * (self.num_heads + self.num_kv_heads) * self.head_dim
        return self.width * (attention + 3 * (num_experts * self.mlp_width + self.shared_expert_width))

    @property
    def num_attending(self) -> int:
        """Layers with a KV cache. At least one, so that a sequence is never free."""
        return max(1, self.num_layers - self.num_recurrent - self.num_feed_forward)

    def keys_seen(self, position: float) -> float:
        """Keys that a token at this position attends to, summed over the layers. Servers cache no others."""
        in_window = min(position, self.window or position)
        return (self.num_attending - self.num_windowed) * position + self.num_windowed * in_window

    def keys_seen_until(self, length: int) -> int:
        """`keys_seen`, summed over the tokens of a sequence."""
        past_window = length - min(length, self.window or length)
        return (self.num_attending * length * (length + 1) - self.num_windowed * past_window * (past_window + 1)) // 2

    @property
    def operations_per_key(self) -> int:
        """Operations of a forward pass that multiply a token's queries with a key, and the scores with its value."""
        return 4 * self.num_heads * self.head_dim

    @property
    def used_mlp_width(self) -> int:
        """Width of the MLP that a token passes through in a layer, summed over its experts."""
        return self.num_experts_used * self.mlp_width + self.shared_expert_width

    @property
    def embedding_parameters(self) -> int:
        """Parameters of the input embeddings and the output head."""
        return self.width * self.num_vocab * (1 if self.is_tied else 2)

    @property
    def num_parameters(self) -> int:
        """Parameters of all matrices."""
        return self._in_layers(self.num_experts) + self.embedding_parameters

    @property
    def num_multiplied(self) -> int:
        """Parameters that are multiplied with each token."""
        return self._in_layers(self.num_experts_used) + self.width * self.num_vocab

    def _in_layers(self, num_experts: int) -> int:
        attention = 2 * (self.num_heads + self.num_kv_heads) * self.head_dim
        num_sparse = (self.num_feed_forward or self.num_layers) - self.num_dense
        mlps = num_sparse * (num_experts * self.mlp_width + self.shared_expert_width)
        mlps += self.num_dense * self.dense_mlp_width
        if self.num_feed_forward:  # these MLPs have no gate, and Mamba's three matrices are twice as wide as the model
            return self.width * (self.num_attending * attention + self.num_recurrent * 6 * self.width + 2 * mlps)
        return self.width * (self.num_layers * attention + 3 * mlps)


def layer_configs(config: Any) -> list[Any]:
    """The language part of a configuration of transformers, or one for each layer if they differ, as in Gemma 4.

    Reading a size that differs between layers from the whole configuration raises an error, even with a default.
    """
    text = config.get_text_config()
    return list(text.per_layer_config) if getattr(text, "is_heterogeneous", False) else [text]


def language_config(config: Any) -> dict[str, Any]:
    """What `ModelSize.of` needs from a configuration of transformers. `to_dict` alone would lose its aliases.

    If the layers differ, the sizes are those of the layer with the largest KV cache.
    """
    layers = [each.to_dict() | {name: getattr(each, name, None) for name in _ALIASED} for each in layer_configs(config)]
    text: dict[str, Any] = max(layers, key=lambda layer: (size := ModelSize.of(layer)).num_kv_heads * size.head_dim)
    text["num_experts_per_tok"] = text["num_experts_per_tok"] or text.get("top_k_experts")  # Gemma 4's name
    return text


def _layer_types(sizes: Mapping[str, Any]) -> Sequence[str]:
    """Empty if the configuration does not list them."""
    from_pattern = [_PATTERN.get(letter, "") for letter in sizes.get("hybrid_override_pattern") or ""]
    return sizes.get("layer_types") or sizes.get("layers_block_type") or from_pattern


def _has_state(sizes: Mapping[str, Any]) -> bool:
    if layer_types := _layer_types(sizes):
        return any(layer in (*_RECURRENT, "hybrid") for layer in layer_types)
    return any(name in sizes for name in ("linear_num_key_heads", "mamba_d_state", "state_size"))


def _num_dense(sizes: Mapping[str, Any], num_layers: int) -> int:
    if period := sizes.get("expert_layer_period") or sizes.get("decoder_sparse_step"):
        return num_layers - num_layers // int(period)
    return min(int(sizes.get("first_k_dense_replace") or 0), num_layers) or _layer_types(sizes).count("mlp")


def _num_windowed(sizes: Mapping[str, Any], num_layers: int) -> int:
    kind = str(sizes.get("model_type"))
    if layer_types := _layer_types(sizes):
        return sum(layer == "sliding_attention" for layer in layer_types)
    if not sizes.get("sliding_window") or not sizes.get("use_sliding_window", kind not in ("qwen2", "qwen3")):
        return 0
    if kind == "gemma2":
        return (num_layers + 1) // 2
    if kind.startswith("gemma3"):
        return num_layers - num_layers // int(sizes.get("sliding_window_pattern") or 6)
    return max(num_layers - int(sizes.get("max_window_layers") or 0), 0)
