"""The operations behind the MFU, against those that torch counts and against enumerated pairs of tokens."""

import asyncio
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from torch.utils.flop_counter import FlopCounterMode
from transformers import AutoConfig, AutoModelForCausalLM

from gvm_api.spec import LoraSpec
from gvm_tasks.datatypes.samples import TokenSequence
from gvm_trainer.engine.model.adapter import add_adapter
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.update_stats import UpdateStats
from gvm_trainer.losses.batching import collate_sequences
from gvm_trainer.losses.prefixes import computed_lengths
from gvm_trainer.records.utilisation import TrainingOperations, Utilisation, peak_operations

SIZES = {
    "hidden_size": 64,
    "intermediate_size": 256,
    "num_hidden_layers": 2,
    "num_attention_heads": 4,
    "num_key_value_heads": 4,
    "vocab_size": 500,
}
PER_KEY = 3 * 4 * 64
"""Operations for a pair of tokens in one layer, forwards and backwards."""


def policy_of(kind, **sizes):
    model = AutoModelForCausalLM.from_config(AutoConfig.for_model(kind, **SIZES | sizes))
    return TokenLogprobs(model, chunk_tokens=1000)


def sequence(prompt, response, **others):
    return TokenSequence(prompt_token_ids=tuple(prompt), response_token_ids=np.array(response, np.int32), **others)


def in_attention(operations, sequences, lengths):
    in_matrices = sum(
        operations.num_in_layers * n + 64 * 500 * s.is_scored.sum() for s, n in zip(sequences, lengths, strict=True)
    )
    return (
        sum(map(operations.count, sequences, lengths, strict=True)) - (4 if operations.has_adapter else 6) * in_matrices
    )


@pytest.mark.parametrize(("kind", "has_adapter"), [("llama", False), ("llama", True), ("phi", False)])
def test_the_matrices_count_what_torch_multiplies_with_or_without_a_gate(kind, has_adapter):
    policy, sequences = policy_of(kind), [sequence(range(30), range(10)), sequence(range(5), range(20))]
    if has_adapter:
        add_adapter(policy.model, LoraSpec(rank=1))
        policy.model.enable_input_require_grads()
    with FlopCounterMode(display=False) as counter:
        policy(collate_sequences(sequences)).logprobs.sum().backward()
    by_kind = counter.get_flop_counts()["Global"]
    multiplied = by_kind[torch.ops.aten.mm] + by_kind.get(torch.ops.aten.addmm, 0)

    operations = TrainingOperations.of(policy, has_adapter=has_adapter)
    counted = sum(map(operations.count, sequences, (40, 25), strict=True)) - in_attention(
        operations, sequences, (40, 25)
    )
    assert (0.97 if has_adapter else 1) * multiplied <= counted <= multiplied


@pytest.mark.parametrize("window", [None, 6])
def test_attention_counts_each_visible_pair_of_a_prefix_tree_once(window):
    operations = TrainingOperations.of(policy_of("mistral", sliding_window=window), has_adapter=False)
    rows = [(*range(9), *response) for response in ([20, 21, 22], [20, 21, 30, 31, 32], [40])]
    sequences = [sequence(row[:9], row[9:]) for row in rows]
    nodes = {row[:end] for row in rows for end in range(1, len(row))}
    num_pairs = 2 * sum(min(len(node), window or 99) for node in nodes)
    assert in_attention(operations, sequences, computed_lengths(sequences)) == PER_KEY * num_pairs


def test_tokens_after_a_restart_of_the_context_do_not_attend_to_earlier_ones():
    operations = TrainingOperations.of(policy_of("llama"), has_adapter=False)
    episode = sequence([1, 2], [3, 4, 5, 6, 7], starts=(2,))
    assert in_attention(operations, [episode], [7]) == PER_KEY * 2 * ((1 + 2 + 3) + (1 + 2))


@pytest.mark.parametrize(
    ("devices", "is_bfloat16", "peak"),
    [
        (["NVIDIA H200"], True, 989e12),
        (["NVIDIA H200"], False, 67e12),
        (["NVIDIA H100 80GB HBM3", "NVIDIA A100-SXM4-80GB"], True, 1301e12),
        (["NVIDIA L40S"] * 2, True, 724e12),
        (["NVIDIA H200", "NVIDIA L40"], True, None),
        (["NVIDIA H200 NVL"], True, None),
        (["NVIDIA H100 PCIe"], True, None),
        (["NVIDIA A100-SXM4-40GB MIG 1g.5gb"], True, None),
        ([], True, None),
    ],
)
def test_the_peak_is_that_of_all_ranks_or_unknown(devices, is_bfloat16, peak):
    assert peak_operations(devices, is_bfloat16=is_bfloat16) == peak


def test_float32_on_tensor_cores_has_no_known_peak():
    matmul = torch.backends.cuda.matmul
    before, matmul.fp32_precision = matmul.fp32_precision, "tf32"
    try:
        assert peak_operations(["NVIDIA H200"], is_bfloat16=False) is None
    finally:
        matmul.fp32_precision = before


def utilisation_on(device, *names):
    async def call(method):
        return method()

    ranks = [SimpleNamespace(gpu_name=name) for name in names]
    engine = SimpleNamespace(policy=policy_of("llama"), is_bfloat16=True, survey=lambda: ranks)
    collective = SimpleNamespace(gang=SimpleNamespace(device=torch.device(device)), engine=engine, call=call)
    return asyncio.run(Utilisation.of(collective, SimpleNamespace(model=SimpleNamespace(lora=None))))


def test_the_mfu_counts_computed_tokens_against_the_peak_of_all_ranks():
    utilisation = utilisation_on("cuda", "NVIDIA H200", "NVIDIA H200")
    stats = UpdateStats(loss=0, grad_norm=1, learning_rate=1, num_samples=1, means={}, num_computed=[1])
    # Only the prompt's last token passes the layers and the head. It sees three keys in each layer.
    expected = 6 * (2 * 64 * (4 * 64 + 3 * 256) + 64 * 500) + PER_KEY * 2 * 3
    assert utilisation.mfu([([sequence([1, 2, 3], [4])], stats)], 5.0) == expected / (2 * 989e12 * 5)
    assert utilisation.mfu([], 5.0) is None


def test_there_is_no_mfu_without_a_known_peak():
    assert (utilisation_on("cpu", ""), utilisation_on("cuda", "Tesla T4")) == (None, None)
