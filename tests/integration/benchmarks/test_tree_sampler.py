"""The samplers that compute each prefix once, against plain transformers."""

import pytest
import torch
from benchmarks.studies.samplers.lockstep_sampler import LockstepSampler
from benchmarks.studies.samplers.tree_sampler import TreeSampler
from job_cases import ROOT
from tests.support.lab.sampler import Row, Sampler

pytestmark = pytest.mark.slow

POLICY = str(ROOT / "examples/arithmetic/policy")


@pytest.mark.parametrize("temperature", [0, 1.5])
@pytest.mark.parametrize(("draft", "likely", "capacity", "most_rows"), [((), 1e-4, 9000, 32), ((5, 6), 0.6, 2000, 70)])
def test_it_draws_the_responses_of_the_plain_sampler(temperature, draft, likely, capacity, most_rows, monkeypatch):
    monkeypatch.setattr("benchmarks.studies.samplers.tree_sampler._LIKELY", likely)
    monkeypatch.setattr("benchmarks.studies.samplers.tree_sampler._CAPACITY", capacity)
    monkeypatch.setattr("benchmarks.studies.samplers.tree_sampler._MOST_ROWS", most_rows)
    rows = [Row((3, 4, *[5 + seed % 9] * (seed % 20)), seed) for seed in range(70)]
    tree, plain = TreeSampler(POLICY, {1}, lambda _: draft), Sampler(POLICY, end=1)
    tree.draw(rows, max_tokens=2, temperature=temperature)  # new weights must make it forget these
    weights = [(name, 0.9 * weight) for name, weight in plain.model.named_parameters()]
    for sampler in (tree, plain):
        sampler.load(weights, 1)
    drawn = (sampler.draw(rows, max_tokens=6, temperature=temperature) for sampler in (tree, plain))
    for ours, theirs in zip(*drawn, strict=True):
        assert (ours.token_ids, ours.is_finished) == (theirs.token_ids, theirs.is_finished)
        assert ours.logprobs == pytest.approx(theirs.logprobs, abs=1e-3)


def test_prefixes_are_computed_again_only_once_the_tree_is_full(monkeypatch):
    monkeypatch.setattr("benchmarks.studies.samplers.tree_sampler._CAPACITY", 14)
    sampler, computed = TreeSampler(POLICY, {1}), []
    sampler.model.model.register_forward_pre_hook(lambda _, inputs: computed.append(inputs[0].numel()))
    first, other = [Row((token, *range(5, 14)), 0) for token in (3, 4)]
    for row in (first, Row((*first.prompt, 5), 0), other):
        (ours,) = sampler.draw([row], max_tokens=1, temperature=0)
    assert computed == [10, 1, 10]
    (theirs,) = Sampler(POLICY, end=1).draw([other], max_tokens=1, temperature=0)
    assert ours.logprobs == pytest.approx(theirs.logprobs, abs=1e-3)


@pytest.mark.parametrize("temperature", [0, 1.5])
def test_the_lockstep_sampler_draws_the_responses_of_the_plain_sampler(temperature):
    prompts = [(2, 8, 14, 9, 15, 3), (2, 8, 6, 14, 9, 7, 15, 3), (2, 8, 6, 5, 14, 9, 7, 12, 15, 3)]
    rows = [Row(prompts[seed % 3], seed) for seed in range(24)]
    drawn = [
        kind(POLICY, end=1).draw(rows, max_tokens=24, temperature=temperature) for kind in (LockstepSampler, Sampler)
    ]
    assert {response.is_finished for response in drawn[1]} == {True, False}
    for ours, theirs in zip(*drawn, strict=True):
        assert (ours.token_ids, ours.is_finished) == (theirs.token_ids, theirs.is_finished)
        assert ours.logprobs == pytest.approx(theirs.logprobs, abs=1e-3)


def test_its_latest_adapter_gives_the_responses_of_the_merged_weights():
    rows = [Row((2, 8, 14, 9, 15, 3), seed) for seed in range(24)]
    tree, plain = TreeSampler(POLICY, {1}), Sampler(POLICY, end=1)
    before = plain.draw(rows, max_tokens=12, temperature=1.5)
    layer, generator = "model.layers.0.mlp.up_proj", torch.Generator().manual_seed(0)
    outputs, inputs = plain.model.get_submodule(layer).weight.shape
    for version in (1, 2):
        shapes = {f"{layer}.lora_A": (4, inputs), f"{layer}.lora_B": (outputs, 4)}
        adapter = [(name, 0.1 * torch.randn(shape, generator=generator)) for name, shape in shapes.items()]
        assert tree.load(adapter, version) == plain.load(adapter, version)
    ours, theirs = (sampler.draw(rows, max_tokens=12, temperature=1.5) for sampler in (tree, plain))
    assert [each.token_ids for each in ours] == [each.token_ids for each in theirs]
    assert [each.token_ids for each in ours] != [each.token_ids for each in before]
