"""The learner's check of a server that merges an adapter."""

import pytest

from gvm_trainer.engine.fingerprint import Fingerprint
from gvm_trainer.weight_sync.fingerprints import ExpectedWeights

LAYERS = [f"model.layers.{number}.mlp.down_proj" for number in range(3)]
BASE = {f"{layer}.weight": Fingerprint("torch.bfloat16", 64, 100 + n) for n, layer in enumerate(LAYERS)}
ADAPTER = {f"{layer}.lora_{matrix}": Fingerprint("torch.float32", 8, 7) for layer in LAYERS for matrix in "AB"}


def worker_that_merges(num_layers):
    """It reports truthfully, and vLLM holds exactly what it has computed."""
    merged = {name: weight._replace(bits=weight.bits + 50) for name, weight in list(BASE.items())[:num_layers]}
    return {"parameters": BASE | merged, "base": BASE, "adapter": ADAPTER, "merged": merged}


@pytest.mark.parametrize("num_merged", [0, 1, 2])
def test_a_worker_that_merges_only_part_of_the_adapter_is_found(num_merged):
    expected, complete = ExpectedWeights(ADAPTER, BASE, is_merged=True), worker_that_merges(3)
    expected.learn_layout([complete, complete])
    assert expected.fault([complete, complete]) == ""
    says = f"it has added the adapter to {num_merged} weights instead of 3"
    assert expected.fault([worker_that_merges(num_merged)]) == says
    assert expected.fault([complete, worker_that_merges(num_merged)]) == says


def test_a_server_that_keeps_the_adapter_apart_merges_nothing():
    assert ExpectedWeights(ADAPTER, BASE, is_merged=False).fault([worker_that_merges(0)]) == ""
