"""Fingerprints in layouts that only GPUs have. tests/integration/test_servers.py has those of real servers."""

import pytest
import torch

from gvm_trainer.engine.fingerprint import fingerprint
from gvm_trainer.weight_sync.fingerprints import ExpectedWeights

LAYERS = [f"model.layers.{number}" for number in range(6)]
PARTS = ["self_attn.q_proj", "self_attn.k_proj", "self_attn.v_proj", "self_attn.o_proj", "norm", "converted"]


def weights_of(seed):
    generator = torch.Generator().manual_seed(seed)
    names = ["model.embed_tokens.weight", *(f"{layer}.{part}.weight" for layer in LAYERS for part in PARTS)]
    return {name: torch.randn(8, 8, generator=generator).bfloat16() for name in names}


def workers_with(weights, *, repeats_keys=False, dtype=torch.bfloat16):
    """Two workers of tensor parallelism."""
    workers = []
    for rank in range(2):
        padded = torch.nn.functional.pad(weights["model.embed_tokens.weight"], (0, 0, 0, 4))
        held = {"model.embed_tokens.weight": padded.chunk(2)[rank]}
        for layer in LAYERS:
            q, k, v, o, norm, converted = (weights[f"{layer}.{part}.weight"] for part in PARTS)
            k, v = (k, v) if repeats_keys else (k.chunk(2)[rank], v.chunk(2)[rank])
            held |= {
                f"{layer}.self_attn.qkv_proj.weight": torch.cat([q.chunk(2)[rank], k, v]),
                f"{layer}.self_attn.o_proj.weight": o.chunk(2, dim=1)[rank].T,
                f"{layer}.norm.weight": norm,
                f"{layer}.converted.weight": converted.exp(),
            }
        workers.append({"parameters": {name: fingerprint(weight.to(dtype)) for name, weight in held.items()}})
    return workers


def fingerprints(weights):
    return {name: fingerprint(weight) for name, weight in weights.items()}


@pytest.mark.parametrize(
    ("layout", "says"), [({}, "19 of 19"), ({"repeats_keys": True}, "13 of 13"), ({"dtype": torch.float32}, "")]
)
def test_a_right_server_passes_in_any_layout_and_a_missed_sync_shows_in_all_comparable_weights(layout, says):
    first, second = weights_of(0), weights_of(1)
    expected = ExpectedWeights(fingerprints(first))
    expected.learn_layout(workers_with(first, **layout))
    expected.sent = fingerprints(second)
    assert not expected.fault(workers_with(second, **layout))
    assert expected.fault(workers_with(first, **layout)).partition(" weights")[0] == says


def test_a_fault_in_the_first_sync_is_not_taken_for_a_layout():
    weights, (first, second) = weights_of(0), (f"{layer}.self_attn.k_proj.weight" for layer in LAYERS[:2])
    expected = ExpectedWeights(fingerprints(weights))
    expected.learn_layout(workers := workers_with(weights | {first: weights[second], second: weights[first]}))
    assert expected.fault(workers).startswith("2 of 19 weights are not the learner's, first model.layers.0.self_attn")


def test_both_fused_inputs_of_linear_attention_are_compared():
    name, generator = "model.layers.0.linear_attn.in_proj_{}.weight".format, torch.Generator().manual_seed(0)
    qkv, z, b, a = (torch.randn(rows, 8, generator=generator) for rows in (12, 4, 2, 2))
    expected = ExpectedWeights(fingerprints({name("qkv"): qkv, name("z"): z, name("b"): b, name("a"): a}))
    right, wrong = (
        [{"parameters": fingerprints({name("qkvz"): torch.cat([qkv, last_z]), name("ba"): torch.cat([b, last_a])})}]
        for last_z, last_a in ((z, a), (0 * z, 0 * a))
    )
    expected.learn_layout(right)
    assert expected.fault(right) == ""
    assert expected.fault(wrong).startswith("2 of 2 weights")


@pytest.mark.parametrize("start", [0.0, 0.3])
@pytest.mark.parametrize(
    ("frozen", "is_told_apart"), [("visual.merger", True), ("multi_modal_projector", True), ("unknown_part", False)]
)
def test_the_final_norm_is_not_taken_for_a_frozen_norm_of_the_same_name(frozen, is_told_apart, start):
    def norms(decoder, prefix, value):
        values = {f"{decoder}.norm.weight": value, f"{prefix}{frozen}.norm.weight": 1.0}
        return fingerprints({name: torch.full((7,), value).bfloat16() for name, value in values.items()})

    before, after = ([{"parameters": norms("language_model.model", "", value)}] for value in (start, 0.7))
    expected = ExpectedWeights(norms("model.language_model", "model.", start))
    expected.learn_layout(before)
    expected.sent = norms("model.language_model", "model.", 0.7)
    assert expected.fault(after) == ""
    assert ("first language_model.model.norm.weight" in expected.fault(before)) == (is_told_apart and start != 0)


def test_each_copy_of_the_model_has_a_layout_of_its_own():
    first, second = weights_of(0), weights_of(1)
    expected = ExpectedWeights(fingerprints(first))

    def without_outputs(weights):  # as with gpt-oss's bias, which only the first copy adds
        return workers_with({name: weight * ("o_proj" not in name) for name, weight in weights.items()})

    expected.learn_layout(workers_with(first), 0)
    expected.learn_layout(without_outputs(first), 1)
    expected.sent = fingerprints(second)
    assert not expected.fault(without_outputs(second), 1)
    assert "o_proj" in expected.fault(without_outputs(second), 0)
    assert "are not the learner's" in expected.fault(without_outputs(first), 1)
