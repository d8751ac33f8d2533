"""Experts in layouts that only GPUs have. tests/integration/test_served_experts.py has a real server."""

from types import SimpleNamespace

import pytest
import torch

from gvm_trainer.engine.fingerprint import Fingerprint, fingerprints_of
from gvm_trainer.weight_sync.arrival import _State, stale_weights
from gvm_trainer.weight_sync.fingerprints import ExpectedWeights
from gvm_vllm import fingerprints as on_server
from gvm_vllm.fingerprints_endpoint import _of_model

MLP = "model.layers.0.mlp"
GATE_UP, DOWN = f"{MLP}.experts.gate_up_proj", f"{MLP}.experts.down_proj"
W13, W2 = (f"{MLP}.experts.routed_experts.{name}_weight" for name in ("w13", "w2"))
LAYOUTS = ["one GPU", "sliced", "halves", "alternating"]


def experts_of(seed):
    generator = torch.Generator().manual_seed(seed)
    return {GATE_UP: torch.randn(4, 8, 6, generator=generator), DOWN: torch.randn(4, 6, 4, generator=generator)}


def in_learner(weights):
    return {key: value for name, weight in weights.items() for key, value in fingerprints_of(name, weight).items()}


def worker(w13, w2, *, experts=None, balances=False):
    places = None
    if experts is not None:
        places = torch.tensor([experts.index(expert) if expert in experts else -1 for expert in range(4)])
    model = SimpleNamespace(
        named_parameters=lambda: [(W13, w13), (W2, w2)], get_submodule=lambda _: SimpleNamespace(_expert_map=places)
    )
    parallel = SimpleNamespace(enable_eplb=balances, enable_expert_parallel=experts is not None)
    return {"parameters": {name: Fingerprint(*value) for name, value in _of_model(model, parallel).items()}}


def workers_with(weights, layout):
    w13, w2 = weights[GATE_UP], weights[DOWN]
    if layout == "one GPU":
        return [worker(w13.mT, w2.unflatten(1, (2, 3)))]  # kernels rearrange them
    if layout == "sliced":
        return [worker(*slices) for slices in zip(w13.chunk(2, dim=1), w2.chunk(2, dim=2), strict=True)]
    shares = [[0, 1], [2, 3]] if layout == "halves" else [[0, 2], [1, 3]]
    return [worker(w13[experts], w2[experts], experts=experts) for experts in shares]


def swapped(weights):
    return {name: weight[[0, 3, 2, 1]] for name, weight in weights.items()}


@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_missed_a_swapped_and_a_zeroed_expert_are_found(layout):
    first, second = experts_of(0), experts_of(1)
    expected = ExpectedWeights(in_learner(first))
    expected.learn_layout(workers_with(first, layout))
    expected.sent = in_learner(second)
    zeroed = second | {DOWN: second[DOWN].index_fill(0, torch.tensor([2]), 0)}
    faults = [expected.fault(workers_with(weights, layout)) for weights in (second, first, swapped(second), zeroed)]
    assert [fault.partition(" weights")[0] for fault in faults] == ["", "8 of 8", "4 of 8", "1 of 8"]
    assert faults[-1].endswith("experts.2.routed_experts.w2_weight")


def test_a_wrong_order_of_all_experts_in_the_first_sync_is_not_taken_for_a_layout():
    weights = experts_of(0)
    expected = ExpectedWeights(in_learner(weights))
    expected.learn_layout(workers := workers_with({name: w.roll(1, 0) for name, w in weights.items()}, "sliced"))
    assert expected.fault(workers).startswith("8 of 8 weights")


def test_experts_that_are_moved_to_balance_the_load_are_compared_together():
    weights = experts_of(0)
    expected = ExpectedWeights(in_learner(weights))
    expected.learn_layout([worker(*weights.values(), balances=True)])
    assert expected.fault([worker(*swapped(weights).values(), balances=True)]) == ""
    assert expected.fault([worker(*experts_of(1).values(), balances=True)]).startswith("2 of 2 weights")


@pytest.mark.parametrize("matrices", [None, ("gate_proj", "up_proj", "down_proj"), ("w1", "w3", "w2")])
def test_the_experts_under_an_adapter_are_compared_in_each_format_of_files(matrices):
    def with_files(weights):
        files = weights
        if matrices is not None:
            stacks = zip(matrices, (*weights[GATE_UP].chunk(2, dim=1), weights[DOWN]), strict=True)
            files = {f"{MLP}.experts.{n}.{name}.weight": stack[n] for name, stack in stacks for n in range(4)}
        base = {}
        for name, weight in files.items():
            base |= {key: Fingerprint(*value) for key, value in on_server.fingerprints_of(name, weight).items()}
        return [workers_with(weights, "one GPU")[0] | {"base": base, "merged": {}, "adapter": {}}]

    weights = experts_of(0)
    expected = ExpectedWeights(base=in_learner(weights))
    expected.learn_layout(with_files(weights))
    assert (expected.can_compare, expected.fault(with_files(weights))) == (True, "")
    assert "another base model, in which 4 of 8 weights differ" in expected.fault(with_files(swapped(weights)))


def test_the_checksum_of_a_layers_experts_must_change_if_any_of_them_has():
    old = experts_of(0)
    new = old | {DOWN: old[DOWN].index_add(0, torch.tensor([1]), torch.full((1, 6, 4), 0.01))}
    before, now = (
        _State({f"0:{W13}": "a", f"0:{W2}": "b"}, {name: weight.bits for name, weight in in_learner(weights).items()})
        for weights in (old, new)
    )
    assert stale_weights(before, now) == [W2]
    assert stale_weights(before, now._replace(checksums={f"0:{W13}": "a", f"0:{W2}": "c"})) == []
