"""Token logprobs in a row against full logits of one sequence at a time, by architecture; memory; gradients."""

import copy
import functools
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import torch
from model_sizes import SIZES
from token_batches import collate_tokens
from torch import Tensor, nn
from torch.utils._python_dispatch import TorchDispatchMode
from transformers import (
    CohereConfig,
    CohereForCausalLM,
    Gemma2Config,
    Gemma2ForCausalLM,
    GPT2Config,
    GPT2LMHeadModel,
    GraniteConfig,
    GraniteForCausalLM,
    Lfm2Config,
    Lfm2ForCausalLM,
    LlamaConfig,
    LlamaForCausalLM,
    MambaConfig,
    MambaForCausalLM,
    MiniMaxConfig,
    MiniMaxForCausalLM,
    NemotronConfig,
    NemotronForCausalLM,
    PretrainedConfig,
    PreTrainedModel,
    Qwen2Config,
    Qwen2ForCausalLM,
    Qwen2ForSequenceClassification,
)

from gvm_trainer.engine.model.logit_transform import LogitTransform
from gvm_trainer.engine.model.packed_attention import flash_attention, packed_attention
from gvm_trainer.engine.model.policy_model import TokenLogprobs, head_chunks
from gvm_trainer.engine.model.prompt_features import MOST_FEATURES, pool_hidden_states, projection

MODELS: dict[str, tuple[type[PreTrainedModel], Callable[[], PretrainedConfig]]] = {
    "qwen2": (Qwen2ForCausalLM, lambda: Qwen2Config(**SIZES, tie_word_embeddings=True)),
    "qwen2, a window of 3": (
        Qwen2ForCausalLM,
        lambda: Qwen2Config(**SIZES, use_sliding_window=True, sliding_window=3, max_window_layers=1),
    ),
    "llama": (LlamaForCausalLM, lambda: LlamaConfig(**SIZES)),
    "granite": (GraniteForCausalLM, lambda: GraniteConfig(**SIZES, logits_scaling=8.0)),
    "cohere": (CohereForCausalLM, lambda: CohereConfig(**SIZES)),
    "gemma2": (
        Gemma2ForCausalLM,
        lambda: Gemma2Config(
            **SIZES, head_dim=8, final_logit_softcapping=2.0, attn_logit_softcapping=0.5, sliding_window=3
        ),
    ),
    "gpt2": (GPT2LMHeadModel, lambda: GPT2Config(vocab_size=29, n_embd=16, n_layer=1, n_head=2)),
    "mamba, which mixes tokens itself": (
        MambaForCausalLM,
        lambda: MambaConfig(vocab_size=29, hidden_size=16, num_hidden_layers=1, state_size=4, pad_token_id=0),
    ),
    "lfm2, with convolutions": (
        Lfm2ForCausalLM,
        lambda: Lfm2Config(**SIZES, layer_types=["conv", "full_attention"]),
    ),
    "minimax, with linear attention": (
        MiniMaxForCausalLM,
        lambda: MiniMaxConfig(
            **SIZES,
            num_local_experts=2,
            layer_types=["linear_attention", "full_attention"],
            experts_implementation="eager",  # the others cannot compute in float64
        ),
    ),
    "nemotron, which keeps arguments to itself": (NemotronForCausalLM, lambda: NemotronConfig(**SIZES)),
}
PADDED = {name for name in MODELS if name.startswith(("mamba", "lfm2", "minimax", "nemotron"))}
SEQUENCES = [([3, 4], [5, 6, 7, 2]), ([8], [9]), ([4, 4, 4], [1, 2]), ([3, 1, 3], [6, 5, 2]), ([5], [3, 1, 3, 6, 2])]
BATCH = collate_tokens(SEQUENCES)


def made(name: str) -> tuple[PreTrainedModel, TokenLogprobs]:
    """A model as transformers has it, attention written out, and the same as a policy."""
    torch.manual_seed(0)
    architecture, config = MODELS[name]
    model = architecture(config()).eval()
    policy = TokenLogprobs(copy.deepcopy(model), head_chunks=3)
    if model._supports_sdpa:
        model.set_attn_implementation("eager")
    return model, policy


@pytest.mark.parametrize("name", MODELS)
def test_scores_and_gradients_in_a_row_equal_those_of_one_sequence_at_a_time(name: str) -> None:
    # How float32 rounds depends on the machine. Some models have parts that stay float32.
    model, policy = (each.double() for each in made(name))
    close = functools.partial(torch.testing.assert_close, rtol=1e-4, atol=1e-5, check_dtype=False)
    assert policy.takes_rows == (name not in PADDED)
    scores = policy(BATCH)
    logprobs, entropy = zip(*(alone(model, *sequence) for sequence in SEQUENCES), strict=True)
    close(scores.logprobs, torch.cat(logprobs))
    close(scores.entropy, torch.cat(entropy))
    assert not scores.entropy.requires_grad
    weights = torch.arange(1.0, 1.0 + len(scores.logprobs))
    gradients, references = (
        torch.autograd.grad((values * weights).sum(), list(owner.parameters()), allow_unused=True)
        for values, owner in ((scores.logprobs, policy), (torch.cat(logprobs), model))
    )
    for gradient, reference in zip(gradients, references, strict=True):
        close(gradient, reference)


def alone(model: PreTrainedModel, prompt: list[int], response: list[int]) -> tuple[Tensor, Tensor]:
    """Logprobs and entropies of a response's tokens."""
    log_probs = model(input_ids=torch.tensor([prompt + response])).logits[0, len(prompt) - 1 : -1].log_softmax(-1)
    return log_probs.gather(-1, torch.tensor(response)[:, None])[:, 0], -(log_probs.exp() * log_probs).sum(-1)


def test_flash_attention_takes_a_row_as_it_is() -> None:
    """Checks only shapes, because the kernel needs a GPU."""
    query, key = (torch.empty(10, heads, 8, device="meta", dtype=torch.bfloat16) for heads in (4, 2))
    query.requires_grad_()
    boundaries = torch.empty(3, device="meta", dtype=torch.int32)
    for window in (None, 3):
        output = flash_attention(query, key, key, boundaries, longest=6, scaling=0.3, window=window)
        assert output.shape == (10, 4, 8)
        output.sum().backward()


@pytest.mark.gpu
@pytest.mark.skipif(not torch.cuda.is_available(), reason="needs a GPU")
@pytest.mark.parametrize("window", [None, 3])
@pytest.mark.parametrize("precision", [torch.bfloat16, torch.float32], ids=["flash", "by length"])
def test_attention_on_a_gpu_equals_that_on_a_cpu(precision: torch.dtype, window: int | None) -> None:
    torch.manual_seed(0)
    boundaries = torch.tensor([0, 6, 7, 20], dtype=torch.int32)
    row = [torch.randn(1, heads, 20, 64) for heads in (4, 2, 2)]
    outputs = [
        packed_attention(
            nn.Identity(),
            *(x.to(device, dtype) for x in row),
            None,
            cu_seq_lens_q=boundaries.to(device),
            max_length_q=13,
            sliding_window=window,
        )[0]
        for device, dtype in (("cpu", torch.float32), ("cuda", precision))
    ]
    torch.testing.assert_close(outputs[1].cpu().float(), outputs[0], rtol=0.02, atol=0.02)


@pytest.mark.parametrize("sequences", [[([3, 4], [5, 6, 7, 2]), ([8], [9])], [([1], [2])], []])
def test_the_head_is_called_equally_often_for_every_batch(sequences: list[tuple[list[int], list[int]]]) -> None:
    model = Qwen2ForCausalLM(Qwen2Config(**SIZES))
    rows: list[int] = []
    model.lm_head.register_forward_hook(lambda _module, inputs, _output: rows.append(len(inputs[0])))
    with torch.no_grad():
        TokenLogprobs(model, head_chunks=4)(collate_tokens(sequences))
    assert len(rows) == 4
    assert sum(rows) == sum(len(response) for _, response in sequences)


def test_a_batch_without_responses_gives_every_parameter_a_zero_gradient() -> None:
    model = Qwen2ForCausalLM(Qwen2Config(**SIZES))
    TokenLogprobs(model)(collate_tokens([])).logprobs.sum().backward()
    assert all(parameter.grad.abs().max() == 0.0 for parameter in model.parameters())


def test_bfloat16_logits_are_normalised_in_float32() -> None:
    policy = TokenLogprobs(Qwen2ForCausalLM(Qwen2Config(**SIZES)).bfloat16())
    assert policy(BATCH).logprobs.dtype == torch.float32


def test_saved_config_does_not_mention_packed_attention(tmp_path: Path) -> None:
    policy = TokenLogprobs(Qwen2ForCausalLM(Qwen2Config(**SIZES)))
    policy.model.save_pretrained(tmp_path)
    assert "packed" not in (tmp_path / "config.json").read_text()


class LargestTensor(TorchDispatchMode):
    """Notes how many elements the largest result of any operation has."""

    num_elements = 0

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        result = func(*args, **(kwargs or {}))
        if isinstance(result, torch.Tensor):
            self.num_elements = max(self.num_elements, result.numel())
        return result


@pytest.mark.parametrize("name", ["qwen2", "gemma2", "cohere"])
def test_logits_of_the_whole_batch_never_exist(name: str) -> None:
    architecture, config = MODELS[name]
    settings = config()
    settings.vocab_size = 5000
    policy = TokenLogprobs(architecture(settings), head_chunks=4)
    batch = collate_tokens([([3], list(range(4, 44)))] * 2)
    with LargestTensor() as largest:
        policy(batch).logprobs.sum().backward()
    assert largest.num_elements == 20 * 5000, "80 response tokens in 4 parts; matrices have 16 × 5000"


class WholeTensors(TorchDispatchMode):
    """Counts the operations, by name, that read a value for each of 5,000 tokens at 20 positions."""

    def __init__(self) -> None:
        super().__init__()
        self.counts: Counter[str] = Counter()

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        if args and getattr(args[0], "shape", None) == (20, 5000):
            self.counts[func.__name__.partition(".")[0]] += 1
        return func(*args, **(kwargs or {}))


def test_the_backward_pass_does_not_repeat_the_entropy() -> None:
    policy = TokenLogprobs(Qwen2ForCausalLM(Qwen2Config(**SIZES | {"vocab_size": 5000})), head_chunks=4)
    batch = collate_tokens([([3], list(range(4, 44)))] * 2)
    with WholeTensors() as plain:
        policy(batch).logprobs.sum().backward()
    assert (plain.counts["_log_softmax"], plain.counts["exp"]) == (8, 4)


def test_long_micro_batches_over_large_vocabularies_have_more_parts() -> None:
    assert head_chunks(num_tokens=16_384, num_vocab=151_936) == 10
    assert head_chunks(num_tokens=32_768, num_vocab=256_000) == 32
    assert head_chunks(num_tokens=4096, num_vocab=100) == 8


def test_missing_linear_head_and_zero_head_chunks_are_refused() -> None:
    with pytest.raises(ValueError, match="has no linear head"):
        TokenLogprobs(Qwen2ForSequenceClassification(Qwen2Config(**SIZES)))
    with pytest.raises(ValueError, match="head_chunks is 0"):
        TokenLogprobs(Qwen2ForCausalLM(Qwen2Config(**SIZES)), head_chunks=0)


def test_tied_matrices_are_recognised() -> None:
    tied, untied = (Qwen2ForCausalLM(Qwen2Config(**SIZES, tie_word_embeddings=t)) for t in (True, False))
    assert TokenLogprobs(tied).is_tied
    assert not TokenLogprobs(untied).is_tied
    assert isinstance(TokenLogprobs(tied).head, nn.Linear)


@pytest.mark.parametrize("name", MODELS)
def test_pooled_features_are_a_plain_forward_pass_of_each_prompt(name: str) -> None:
    model, policy = made(name)
    prompts = [(5, 6, 7), (8,), (9, 10, 11, 12, 13)]
    tokens = collate_tokens([(prompt, ()) for prompt in prompts])
    with torch.no_grad():
        features = pool_hidden_states(policy(tokens, without_head=True), tokens) / policy.transform.scale
        for prompt, row in zip(prompts, features, strict=True):
            hidden = model(input_ids=torch.tensor([prompt]), output_hidden_states=True).hidden_states[-1][0]
            torch.testing.assert_close(row, torch.cat([hidden[-1], hidden.mean(dim=0)]), rtol=0.0, atol=1e-5)


def test_model_without_a_base_model_prefix_is_still_scored() -> None:
    class Nameless(Qwen2ForCausalLM):
        base_model_prefix = ""

    torch.manual_seed(0)
    model = Nameless(Qwen2Config(**SIZES)).eval()
    policy = TokenLogprobs(copy.deepcopy(model))
    assert policy.decoder is policy.model.model
    torch.testing.assert_close(policy(BATCH).logprobs[:4], alone(model, *SEQUENCES[0])[0])


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"model_type": "granite", "logits_scaling": 8.0}, LogitTransform(scale=0.125)),
        ({"model_type": "hyperclovax", "logits_scaling": 8.0}, LogitTransform(scale=8.0)),
        ({"model_type": "falcon_h1", "lm_head_multiplier": 0.5}, LogitTransform(scale=0.5)),
        ({"model_type": "gemma3_text", "final_logit_softcapping": None}, LogitTransform()),
        ({"model_type": "recurrent_gemma", "logits_soft_cap": 30.0}, LogitTransform(cap=30.0)),
    ],
)
def test_logit_transform_is_read_from_the_config(fields: dict[str, Any], expected: LogitTransform) -> None:
    assert LogitTransform.of(PretrainedConfig(**fields)) == expected


def test_a_projection_bounds_the_features_keeps_their_distances_and_is_always_the_same() -> None:
    device = torch.device("cpu")
    assert projection(MOST_FEATURES, device) is None
    matrix = projection(4096, device)
    assert matrix is not None
    assert matrix.shape == (4096, MOST_FEATURES)
    torch.manual_seed(1)
    again = projection(4096, device)
    assert again is not None
    assert torch.equal(matrix, again)
    rows = torch.randn(50, 4096)
    ratios = torch.pdist(rows @ matrix) / torch.pdist(rows)
    assert 0.8 < float(ratios.min()) < float(ratios.max()) < 1.2
