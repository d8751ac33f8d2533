"""Shared prefixes against transformers on one sequence at a time: by family, with adapters and checkpointing."""

import copy
import re
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import torch
import transformers
from model_sizes import SIZES
from transformers import AutoConfig, AutoModelForCausalLM

from gvm_api.spec import LoraSpec
from gvm_tasks.datatypes.samples import TokenSequence
from gvm_trainer.engine.forward_checks import carries_state
from gvm_trainer.engine.model import packed_attention, prefix_check
from gvm_trainer.engine.model.adapter import add_adapter
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.model.prefix_check import model_fault
from gvm_trainer.engine.model.pretrained import switch_off_dropout
from gvm_trainer.extensions.teacher.loaded import Teacher
from gvm_trainer.losses.batching import collate_sequences
from gvm_trainer.losses.prefixes import PrefixTree, select_rows

CPU = torch.device("cpu")
WINDOW = {"sliding_window": 7, "layer_types": ["sliding_attention", "full_attention"], "head_dim": 8}
EXPERTS = {"moe_intermediate_size": 8, "num_experts_per_tok": 2, "experts_implementation": "eager"}
FAMILIES = {
    "llama": {},
    "smollm3": {"no_rope_layers": [1, 0]},
    "mistral": {"sliding_window": 7},
    "mixtral": {"num_local_experts": 3, "experts_implementation": "eager"},
    "qwen2": {"use_sliding_window": True, "sliding_window": 7, "max_window_layers": 1},
    "phimoe": {"num_local_experts": 3, "sliding_window": 7, "experts_implementation": "eager"},
    "qwen2_moe": {"num_experts": 3, "use_sliding_window": True, "sliding_window": 7, **EXPERTS},
    "qwen3": {"head_dim": 8},
    "qwen3_moe": {"num_experts": 3, **EXPERTS},
    "gemma2": {"attn_logit_softcapping": 0.5, **WINDOW},
    "gemma3_text": WINDOW,
    "glm4": {"head_dim": 8},
    "phi3": {},
    "olmo2": {},
    "granite": {},
    "cohere": {},
    "gpt2": {},
    "gpt_neox": {},
    "deepseek_v3": {
        **{"kv_lora_rank": 8, "q_lora_rank": 8, "qk_rope_head_dim": 4, "qk_nope_head_dim": 4, "v_head_dim": 6},
        **{"num_key_value_heads": 2, "first_k_dense_replace": 2},
    },
}


def sequence(prompt, response, **fields):
    return TokenSequence(prompt_token_ids=tuple(prompt), response_token_ids=np.array(response, np.int32), **fields)


def made_up():
    """Short and long branches, duplicates, a response that begins another, a lone prompt, and an episode's parts."""
    generator = np.random.default_rng(0)
    system, first, second, long = (generator.integers(3, 29, length).tolist() for length in (20, 3, 15, 45))
    history = [*system, *first, 5, 6]
    is_scored = np.array([1, 1, *[0] * (len(history) + 1), 1, 1, 1], bool)
    return [
        sequence(system + first, [5, 6, 2]),
        sequence(system + second, long),
        sequence(system + first, [5, 6, 2]),
        sequence([9], [4, 2]),
        sequence(system + first, [5, 6, 7, 8, 2]),
        sequence(system + second, [7]),
        sequence(system + first, [5, 6, *history, 11, 12, 13, 2], loss_mask=is_scored, starts=(2,)),
        sequence(system + second, long[::-1][:19]),
    ]


SEQUENCES = made_up()
SEPARATE = collate_sequences(SEQUENCES)
SHARED = replace(SEPARATE, prefixes=PrefixTree.of(SEQUENCES))
WEIGHTS = torch.linspace(-1.0, 2.0, len(SEPARATE.targets))


def model_of(family):
    torch.manual_seed(0)
    config = AutoConfig.for_model(family, **SIZES | FAMILIES[family])
    return AutoModelForCausalLM.from_config(config, attn_implementation="eager").double().eval()


def one_at_a_time(model):
    """The log-probabilities of the scored tokens, with a separate call of transformers for each part."""
    parts = SEPARATE.input_ids.split(SEPARATE.part_lengths.tolist())
    logprobs = [model(input_ids=ids[None]).logits[0].log_softmax(-1)[range(len(ids)), ids.roll(-1)] for ids in parts]
    return torch.cat(logprobs)[SEPARATE.contexts]


def gradients(logprobs, model):
    return torch.autograd.grad(logprobs @ WEIGHTS.to(logprobs), [p for p in model.parameters() if p.requires_grad])


@pytest.mark.parametrize("how", ["all weights", "adapter and checkpointing"])
@pytest.mark.parametrize("family", FAMILIES)
def test_scores_and_gradients_equal_those_of_one_sequence_at_a_time(family, how):
    model = model_of(family)
    if how != "all weights":
        add_adapter(model, LoraSpec(rank=2))
        for name, parameter in model.named_parameters():
            if "lora_B" in name:
                torch.nn.init.normal_(parameter, std=0.02)
    policy = TokenLogprobs(copy.deepcopy(model), head_chunks=3)
    if how != "all weights":
        policy.model.gradient_checkpointing_enable({"use_reentrant": False})
        switch_off_dropout(policy.model.train())
    assert policy.takes_rows
    shared, expected = policy(SHARED).logprobs, one_at_a_time(model)
    torch.testing.assert_close(shared, expected, rtol=1e-4, atol=1e-5, check_dtype=False)
    for gradient, reference in zip(gradients(shared, policy), gradients(expected, model), strict=True):
        torch.testing.assert_close(gradient, reference, rtol=1e-4, atol=1e-5 * max(1.0, reference.abs().max()))
    assert model_fault(policy.float().eval(), CPU, torch.float32) is None
    assert not carries_state(policy.bfloat16(), CPU, torch.bfloat16)


def test_architectures_with_the_sliding_window_only_in_the_mask_are_listed():
    needed = ("create_sliding_window_causal_mask", "ForCausalLM(", "_supports_flash_attn = True", "_backend = True")
    sources = {
        path.parent.name: path.read_text() for path in Path(transformers.__path__[0]).glob("models/*/modeling_*")
    }
    windowed = {name: source for name, source in sources.items() if all(text in source for text in needed)}
    silent = {name for name, source in windowed.items() if not re.search(r"(?m)^ +sliding_window=", source)}
    assert silent == packed_attention.WINDOW_IN_MASK


def test_the_decoder_reads_each_distinct_prefix_once():
    parts = [ids.tolist() for ids in SEPARATE.input_ids.split(SEPARATE.part_lengths.tolist())]
    prefixes = {tuple(part[:end]) for part in parts for end in range(1, len(part))}
    policy, num_read = TokenLogprobs(model_of("llama")), []
    policy.model.model.layers[0].mlp.register_forward_hook(lambda _, inputs, __: num_read.append(inputs[0].shape[1]))
    policy(SHARED)
    assert num_read == [len(prefixes)]
    assert len(prefixes) < len(SEPARATE.input_ids) / 2


def test_a_loaded_teacher_gives_the_same_divergence():
    module, policy = TokenLogprobs(model_of("qwen3")), TokenLogprobs(model_of("llama"), chunk_tokens=20)
    teacher = Teacher(module=module, head=tuple(module.head.parameters()), clip=10.0)
    shared, separate = (
        policy(batch, divergence=teacher.read(batch, num_parts=policy.num_head_parts(batch))).divergence
        for batch in (SHARED, SEPARATE)
    )
    assert separate.median() > 0.01
    torch.testing.assert_close(shared, separate, rtol=1e-4, atol=1e-5)


def test_gradients_of_a_shared_row_accumulate_without_bfloat16_rounding():
    row = torch.ones(1, 4, dtype=torch.bfloat16, requires_grad=True)
    select_rows(row, torch.zeros(1024, dtype=torch.int64)).sum().backward()
    assert row.grad.tolist() == [[1024.0] * 4]  # a sum in bfloat16 stops at 256


def test_the_check_notices_a_model_that_mixes_neighbouring_tokens():
    policy = TokenLogprobs(model_of("llama").float())
    policy.model.model.layers[0].mlp.register_forward_hook(lambda _, __, output: output + output.roll(1, dims=1))
    assert "change the hidden states of LlamaForCausalLM" in model_fault(policy, CPU, torch.float32)


@pytest.mark.parametrize("dtype", [torch.float32, torch.bfloat16])
def test_a_state_that_nothing_declares_is_found_and_padding_keeps_the_sequences_apart(dtype):
    policy = TokenLogprobs(model_of("llama").to(dtype))
    assert not carries_state(policy, CPU, dtype)
    policy.model.model.layers[0].mlp.register_forward_hook(lambda _, __, output: output.cumsum(dim=1))
    assert carries_state(policy, CPU, dtype)
    policy.pad_sequences()
    assert not carries_state(policy, CPU, dtype)


@pytest.mark.parametrize("kind", ["recurrent_gemma", "granitemoehybrid", "zaya", "minimax", "qwen3_5_text"])
def test_models_with_a_state_are_padded(kind):
    with torch.device("meta"):
        model = AutoModelForCausalLM.from_config(AutoConfig.for_model(kind, num_hidden_layers=4))
    assert not TokenLogprobs(model).takes_rows


@pytest.mark.parametrize("dtype", [torch.float32, torch.bfloat16])
def test_check_detects_a_model_that_drops_the_branches_argument(dtype):
    policy = TokenLogprobs(model_of("llama").to(dtype))
    assert model_fault(policy, CPU, dtype) is None
    for layer in policy.model.model.layers:
        layer.self_attn.register_forward_pre_hook(
            lambda _, arguments, named: (arguments, named | {"branches": None}), with_kwargs=True
        )
    assert "change the hidden states" in model_fault(policy, CPU, dtype)


def flash_kernel(aligns_last):
    """What `varlen_attn` computes, if it aligns the last query with the last key, or else the first with the first."""

    def attend(query, key, value, query_starts, key_starts, most_queries, most_keys, *, scale, window_size, enable_gqa):
        assert most_queries >= query_starts.diff().max() >= query_starts.diff().min() > 0
        assert most_keys >= key_starts.diff().max()
        splits = [
            query.split(query_starts.diff().tolist()),
            *(x.split(key_starts.diff().tolist()) for x in (key, value)),
        ]
        outputs = []
        for q, k, v in zip(*splits, strict=True):
            offset = (len(k) - len(q)) * aligns_last
            seen = torch.ones(len(q), len(k), dtype=torch.bool).tril(offset + window_size[1])
            seen = seen if window_size[0] < 0 else seen.triu(offset - window_size[0])
            heads = (x.transpose(0, 1) for x in (q, k, v))
            output = torch.nn.functional.scaled_dot_product_attention(*heads, seen, scale=scale, enable_gqa=enable_gqa)
            outputs.append(output.transpose(0, 1))
        return torch.cat(outputs)

    return attend


@pytest.mark.parametrize("family", ["llama", "mistral", "gemma3_text"])
def test_the_path_for_gpus_is_exact_with_a_kernel_that_aligns_as_torch_documents(family, monkeypatch):
    monkeypatch.setattr(packed_attention, "has_flash_attention", lambda *_: True)
    monkeypatch.setattr(packed_attention, "varlen_attn", flash_kernel(aligns_last=True))
    model = model_of(family)
    policy = TokenLogprobs(copy.deepcopy(model))
    shared, expected = policy(SHARED).logprobs, one_at_a_time(model)
    torch.testing.assert_close(shared, expected, rtol=1e-4, atol=1e-5, check_dtype=False)
    for gradient, reference in zip(gradients(shared, policy), gradients(expected, model), strict=True):
        torch.testing.assert_close(gradient, reference, rtol=1e-4, atol=1e-5 * max(1.0, reference.abs().max()))


@pytest.mark.parametrize("aligns_last", [True, False])
def test_the_check_notices_a_kernel_that_aligns_the_first_query_with_the_first_key(aligns_last, monkeypatch):
    monkeypatch.setattr(prefix_check, "has_flash_attention", lambda *_: True)
    monkeypatch.setattr(packed_attention, "varlen_attn", flash_kernel(aligns_last))
    assert (prefix_check.kernel_fault(CPU, torch.bfloat16) is None) == aligns_last


@pytest.mark.gpu
@pytest.mark.skipif(not torch.cuda.is_available(), reason="needs a GPU")
def test_flash_attention_on_a_gpu_passes_the_check():
    assert prefix_check.kernel_fault(torch.device("cuda"), torch.bfloat16) is None
