"""Both checks of the weight sync, with a tiny mixture of experts on a real vLLM server."""

import asyncio
import os
import signal

import pytest
import torch
from listed_weights import ListedWeights
from tests.support.real_shapes import byte_tokenizer
from transformers import AutoConfig, AutoModelForCausalLM
from vllm_servers import start_server

from gvm_api.spec import LoraSpec
from gvm_cli.run.ports import free_ports
from gvm_trainer.engine.fingerprint import fingerprints_of
from gvm_trainer.engine.model.adapter import add_adapter, weights
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.weight_sync.arrival import Arrival
from gvm_trainer.weight_sync.contract import WeightSyncError
from gvm_trainer.weight_sync.fingerprints import Fingerprinted
from gvm_trainer.weight_sync.staged import FilesystemWeightSync

pytestmark = [pytest.mark.servers, pytest.mark.slow]

SIZES = {"hidden_size": 64, "moe_intermediate_size": 32, "num_attention_heads": 2, "num_key_value_heads": 1}
GATE_UP, DOWN = (f"model.layers.1.mlp.experts.{name}_proj" for name in ("gate_up", "down"))
NUM_COMPARED = 2 * (7 + 4 * 2) + 3


def model_of(seed):
    torch.manual_seed(seed)
    config = AutoConfig.for_model(
        "qwen3_moe", vocab_size=512, num_hidden_layers=2, num_experts=4, num_experts_per_tok=2, **SIZES
    )
    model = AutoModelForCausalLM.from_config(config, dtype=torch.bfloat16)
    for parameter in model.parameters():
        parameter.data.normal_(std=0.1)
    return model


def weights_of(seed):
    return dict(model_of(seed).state_dict())


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    root, (port,) = tmp_path_factory.mktemp("experts"), free_ports(1)
    model_of(0).save_pretrained(root / "policy")
    byte_tokenizer(512).save_pretrained(root / "policy")
    server = start_server(root / "policy", port, "gvm_filesystem", root / "server.log", "--dtype", "bfloat16")
    try:
        yield f"http://127.0.0.1:{port}"
    finally:
        os.killpg(server.pid, signal.SIGTERM)
        server.wait(timeout=60)


def sync_twice(url, folder, check, *, first, second, arrives, base=None):
    """The first sync is right and must pass. In the second, `arrives` takes the place of the learner's weights."""

    async def run():
        sync = FilesystemWeightSync([url], directory=folder, timeout_seconds=60)
        async with RolloutClient([url], max_tokens=4, concurrency=4, timeout_seconds=60, retries=1) as client:
            await client.wait_until_ready(600)
            arrival = Arrival(client, 60)
            for name, weight in (base or {}).items():
                arrival.expected.base |= fingerprints_of(name, weight)
            arrival.expected.is_merged = base is not None
            await arrival.zero((5, 6, 7))
            await sync.push(Fingerprinted(ListedWeights(first.items()), arrival.expected.sent), 1)
            await check(arrival, version=1)
            await Fingerprinted(ListedWeights(second.items()), arrival.expected.sent).read(list)
            await sync.push(ListedWeights(arrives.items()), 2)
            await check(arrival, version=2)

    asyncio.run(run())


@pytest.mark.parametrize("check", [Arrival.check_fingerprints, Arrival.check_changes])
def test_a_right_sync_passes(url, tmp_path, check):
    sync_twice(url, tmp_path, check, first=weights_of(1), second=weights_of(2), arrives=weights_of(2))


@pytest.mark.parametrize(("fault", "num_wrong", "first_wrong"), [("swapped", 4, 1), ("zeroed", 1, 2)])
def test_fingerprints_find_a_swapped_and_a_zeroed_expert(url, tmp_path, fault, num_wrong, first_wrong):
    new = weights_of(2)
    changes = {
        "swapped": {name: new[name][[0, 3, 2, 1]] for name in (GATE_UP, DOWN)},
        "zeroed": {DOWN: new[DOWN].index_fill(0, torch.tensor([2]), 0)},
    }
    says = rf"version 2, {num_wrong} of {NUM_COMPARED} weights are not .* model.layers.1.mlp.experts.{first_wrong}\."
    arrives = new | changes[fault]
    with pytest.raises(WeightSyncError, match=says):
        sync_twice(url, tmp_path, Arrival.check_fingerprints, first=weights_of(1), second=new, arrives=arrives)


def test_checksums_find_experts_that_a_sync_has_missed(url, tmp_path):
    old, new = weights_of(1), weights_of(2)
    with pytest.raises(WeightSyncError, match=r"version 2 left 1 of .* first .*layers\.1\.mlp\.experts.*w2_weight"):
        sync_twice(url, tmp_path, Arrival.check_changes, first=old, second=new, arrives=new | {DOWN: old[DOWN]})


def test_an_adapter_on_a_model_with_swapped_experts_is_found(url, tmp_path):
    model, base = model_of(0), weights_of(0)
    add_adapter(model, LoraSpec(rank=4))
    adapter = {weight.name: weight.read() for weight in weights(model, trained_only=True)}
    same = {"first": adapter, "second": adapter, "arrives": adapter}
    sync_twice(url, tmp_path / "right", Arrival.check_fingerprints, **same, base=base)
    other = base | {GATE_UP: base[GATE_UP][[0, 3, 2, 1]]}
    with pytest.raises(WeightSyncError, match="another base model, in which 2 of"):
        sync_twice(url, tmp_path / "wrong", Arrival.check_fingerprints, **same, base=other)
