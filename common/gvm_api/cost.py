"""What a prefilled and a trained token cost, in generated tokens. Pure.

Prices follow from the job and the model's size and never from a clock, so the machine's load does not
change them. They do not depend on the number of servers or learner processes either. On GPUs they are those of an
A100 with 80 GB, for one more token in a full batch, without attention. Runs resume with them, so they must not change.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, Self

from gvm_api import resolved
from gvm_api.spec import JobSpec

COMPUTE_SHARE = 0.4
"""Share of a GPU's peak compute rate reached in training and prefill."""
BANDWIDTH_SHARE = 0.6
"""Share of its peak memory bandwidth reached in decoding."""
STEP_SECONDS = 0.005
"""Shortest time of a decoding step, for scheduling and kernel launches."""

_OPERATIONS = {2: 312e12, 4: 19.5e12}
"""Peak operations per second of the GPU, by the bytes of a number."""
_BANDWIDTH, _USABLE_MEMORY = 2039e9, 70e9
_AT_ONCE = 256
"""Sequences in a full batch, if the KV cache has room for them."""

_CPU_DECODING, _CPU_OVERHEAD = 2.0, 8.5e6
"""On a CPU a generated token takes as long as this many prefilled ones, and this many further operations for the work
of server and client. Fitted to models of 0.8, 135 and 360 million parameters."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Sharing:
    """How far a job's servers and learner compute a shared prefix only once."""

    block_size: int
    """The servers share whole blocks of this many tokens. 0 if they have no prefix cache."""
    longest_trained: int
    """The learner shares prompts of up to this many tokens. 0 if it shares nothing."""

    @classmethod
    def of(cls, spec: JobSpec, config: Mapping[str, Any], *, in_training: bool) -> Self:
        """That of a job whose model has this config.json. `in_training` is whether its learner can share prefixes."""
        # vLLM caches the states of linear attention only in very large blocks on GPUs, and not at all on CPUs.
        has_linear_attention = "linear_num_key_heads" in (config.get("text_config") or config)
        return cls(
            block_size=0 if has_linear_attention else resolved.cache_block_size(spec.rollout),
            # A micro-batch must have room for a second copy of the prompt, which counts as an eighth.
            longest_trained=spec.learner.micro_batch_tokens * 8 // 9 if in_training else 0,
        )


@dataclass(frozen=True, kw_only=True, slots=True)
class Prices:
    """Costs of a token, in generated tokens.

    Example: Prices(prefilled=0.5, trained=3).of(generated=100, prefilled=40, trained=10) is 100 + 20 + 30.
    """

    prefilled: float
    """One forward pass: a prompt on a server or for the predictor, or a response that the learner scores."""
    trained: float
    """All passes of an update, for tokens of prompts and of responses alike."""
    sharing: Sharing | None = None
    """Which tokens are paid for only once. None in a run that a release before 0.8.0 started: it pays for a whole
    prompt once per stage of sampling, and again with every response that the learner reads."""

    def of(self, *, generated: float = 0.0, prefilled: float = 0.0, trained: float = 0.0) -> float:
        """The total cost of these tokens."""
        return generated + self.prefilled * prefilled + self.trained * trained


GPU_LIKE: Final = Prices(prefilled=0.62, trained=3.1)
"""The prices of the jobs in examples/paper/1.5b, by which runs on other hardware can be compared."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ModelSize:
    """The matrices of a decoder whose layers are all alike. `gvm plan` adds norms, biases and routers to this count."""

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

    @classmethod
    def of(cls, config: Mapping[str, Any]) -> Self:
        """Read the config.json of any decoder. A missing width or depth defaults to that of Qwen2.5-1.5B."""
        sizes = {**config, **(config.get("text_config") or {})}

        def size(*names: str, otherwise: int) -> int:
            return next((value for name in names if isinstance(value := sizes.get(name), int) and value > 0), otherwise)

        width = size("hidden_size", "n_embd", "d_model", otherwise=1536)
        num_heads = size("num_attention_heads", "n_head", "n_heads", otherwise=1)
        return cls(
            width=width,
            num_layers=size("num_hidden_layers", "n_layer", "n_layers", "num_layers", otherwise=28),
            num_heads=num_heads,
            num_kv_heads=size("num_key_value_heads", otherwise=num_heads),
            head_dim=size("head_dim", otherwise=width // num_heads),
            mlp_width=size("moe_intermediate_size", "intermediate_size", otherwise=8 * width // 3),
            shared_expert_width=size("shared_expert_intermediate_size", otherwise=0),
            num_experts=size("num_local_experts", "num_experts", "n_routed_experts", otherwise=1),
            num_experts_used=size("num_experts_per_tok", otherwise=1),
            num_vocab=size("vocab_size", otherwise=0),
            is_tied=bool(sizes.get("tie_word_embeddings")),
        )

    def layer_parameters(self, num_experts: int) -> int:
        """Parameters of one layer's attention and of this many experts."""
        attention = 2 * (self.num_heads + self.num_kv_heads) * self.head_dim
        return self.width * (attention + 3 * (num_experts * self.mlp_width + self.shared_expert_width))

    @property
    def embedding_parameters(self) -> int:
        """Parameters of the input embeddings and the output head."""
        return self.width * self.num_vocab * (1 if self.is_tied else 2)

    @property
    def num_parameters(self) -> int:
        """Parameters of all matrices."""
        return self.num_layers * self.layer_parameters(self.num_experts) + self.embedding_parameters

    @property
    def num_multiplied(self) -> int:
        """Parameters that are multiplied with each token."""
        return self.num_layers * self.layer_parameters(self.num_experts_used) + self.width * self.num_vocab

    @property
    def num_cached(self) -> int:
        """Numbers in the KV cache for each token."""
        return 2 * self.num_layers * self.num_kv_heads * self.head_dim


def prices_of(spec: JobSpec, config: Mapping[str, Any]) -> Prices:
    """The prices of a job whose model has this config.json: `allocation.prices`, or those of its hardware."""
    if (configured := spec.allocation.prices) is not None:
        return Prices(prefilled=configured.prefilled, trained=configured.trained)
    size = ModelSize.of(config)
    if spec.rollout.resources.num_gpus or spec.learner.resources.num_gpus:
        prefilled = _prefilled_on_gpus(spec, size)
    else:
        prefilled = 1.0 / (_CPU_DECODING + _CPU_OVERHEAD / (2 * size.num_multiplied))
    return Prices(prefilled=_round_price(prefilled), trained=_round_price(prefilled * training_passes(spec)))


def training_passes(spec: JobSpec) -> int:
    """The arithmetic of training on a token, in forward passes. An adapter needs no gradients of the weights."""
    backward = 2 if spec.model.lora is None else 1
    return 1 + backward + spec.learner.gradient_checkpointing + (spec.algorithm.kl_coefficient > 0)


def _prefilled_on_gpus(spec: JobSpec, size: ModelSize) -> float:
    """Arithmetic limits a prefill, whereas a decoding step reads all weights and the cache of all its sequences."""
    value_bytes, num_gpus = resolved.value_bytes(spec.model, on_gpu=True), spec.rollout.tensor_parallel_size
    prefill = 2 * size.num_multiplied / (COMPUTE_SHARE * _OPERATIONS[value_bytes])
    weights = value_bytes * size.num_parameters
    # Prompts and responses are taken to be half as long as they may be, and a response is half done on average.
    cache = value_bytes * size.num_cached * (spec.dataset.max_prompt_tokens / 2 + spec.rollout.max_response_tokens / 4)
    at_once = min(_AT_ONCE, max(1.0, (num_gpus * _USABLE_MEMORY - weights) / cache))
    reading = (weights / at_once + cache) / (BANDWIDTH_SHARE * _BANDWIDTH)
    return prefill / max(reading, prefill, num_gpus * STEP_SECONDS / at_once)


def _round_price(price: float) -> float:
    """Round to two significant digits, because the cost model is no more precise than that."""
    return float(f"{price:.2g}")
