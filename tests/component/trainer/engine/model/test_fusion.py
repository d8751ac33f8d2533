"""The compiled policy against the plain one. Graphs are traced as for a GPU, but only the slow cases generate code."""

from dataclasses import replace
from functools import partial

import numpy as np
import pytest
import torch
from torch._dynamo.utils import counters
from transformers import Qwen2Config, Qwen2ForCausalLM

from gvm_api.spec import LoraSpec
from gvm_tasks.datatypes.samples import TokenSequence
from gvm_trainer.engine.fusion_check import fusion_fault, made_up_batches
from gvm_trainer.engine.model import fusion as fusion_module
from gvm_trainer.engine.model.adapter import add_adapter
from gvm_trainer.engine.model.fusion import Fusion
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.model.pretrained import switch_off_dropout
from gvm_trainer.engine.sketches import NUM_BUCKETS, HeadSketch, SketchSum
from gvm_trainer.losses.batching import collate_sequences
from gvm_trainer.losses.prefixes import PrefixTree

# torch hides this warning from users, but not from a filter that makes it an error.
pytestmark = pytest.mark.filterwarnings("ignore:The .grad attribute of a Tensor that is not a leaf")

NEEDS_GPU = [pytest.mark.gpu, pytest.mark.skipif(not torch.cuda.is_available(), reason="no NVIDIA GPU")]
SIZES = {"vocab_size": 300, "hidden_size": 32, "intermediate_size": 48, "num_hidden_layers": 3}


@pytest.fixture
def compile_with(monkeypatch):
    def choose(backend):
        monkeypatch.setattr(torch, "compile", partial(torch.compile, backend=backend))

    # Compiling registers a fake GPU. If autograd started after that, it would start a thread for it, and refuse to work
    # in the forks that later tests make of this process.
    torch.ones((), requires_grad=True).backward()
    monkeypatch.delenv("TORCH_COMPILE_DISABLE", raising=False)
    yield choose
    fusion_module._compiled.cache_clear()
    torch.compiler.reset()


def policy_of(*, has_adapter=False, temperature=1.0):
    torch.manual_seed(0)
    config = Qwen2Config(**SIZES, num_attention_heads=4, num_key_value_heads=2, initializer_range=0.1)
    policy = TokenLogprobs(Qwen2ForCausalLM(config).bfloat16(), head_chunks=2, temperature=temperature)
    if has_adapter:
        add_adapter(policy.model, LoraSpec(rank=4))
    policy.enable_recomputation(offload=False)
    switch_off_dropout(policy.model)
    return policy


def results(policy, lengths):
    draw = np.random.default_rng(len(lengths))
    responses = [draw.integers(300, size=length, dtype=np.int32) for length in lengths]
    sequences = [TokenSequence(prompt_token_ids=(1, 2, 3), response_token_ids=response) for response in responses]
    batch = replace(collate_sequences(sequences), prefixes=PrefixTree.of(sequences)).to(device := policy.model.device)
    sketch = SketchSum(HeadSketch(num_vocab=300, width=32, seed=0, device=device), num_samples=len(lengths))
    scores = policy(batch, sketch)
    gradients = torch.autograd.grad(scores.logprobs.sum(), [p for p in policy.parameters() if p.requires_grad])
    return scores.logprobs, scores.entropy, sketch.sketches(), torch.cat([g.flatten().float() for g in gradients])


@pytest.mark.parametrize(
    ("backend", "device", "settings"),
    [
        ("aot_eager", "cpu", {"has_adapter": True, "temperature": 0.7}),
        pytest.param("inductor", "cpu", {}, marks=pytest.mark.slow),
        pytest.param("inductor", "cuda", {"temperature": 0.7}, marks=NEEDS_GPU),
    ],
)
def test_scores_sketches_and_gradients_stay_the_same_and_other_lengths_need_no_new_graph(
    compile_with, backend, device, settings
):
    compile_with(backend)
    policy, num_graphs = policy_of(**settings).to(device), [counters["stats"]["unique_graphs"]]
    for lengths in ((9, 14), (30, 5, 21)):
        with Fusion(policy).active():
            compiled = results(policy, lengths)
        num_graphs.append(counters["stats"]["unique_graphs"])
        for ours, plain in zip(compiled, results(policy, lengths), strict=True):
            assert (ours - plain).norm() < 0.03 * plain.norm()
    assert num_graphs[0] < num_graphs[1] == num_graphs[2]


def test_adapted_layers_share_their_graph(compile_with):
    graphs = []
    compile_with(lambda graph, _: graphs.append(graph) or graph)
    policy = policy_of(has_adapter=True)
    for layer in policy.decoder.layers:
        fusion_module._compiled(type(layer.mlp).forward)(layer.mlp, torch.ones(1, 5, 32, dtype=torch.bfloat16))
    assert len(graphs) == 1


def _scaling_gradients(factor, *, is_wrong=lambda _weight: True):
    """A backend whose results are right, and whose gradients of some weights are not."""

    def backend(graph, _inputs):
        def altered(value):
            if isinstance(value, torch.nn.Parameter) and value.requires_grad and is_wrong(value):
                value = value.clone()
                value.register_hook(lambda gradient: factor * gradient)
            return value

        return lambda *inputs: graph(*map(altered, inputs))

    return backend


def _doubling_sketches(graph, _inputs):
    def altered(output):
        return 2 * output if output.shape[1:] == (NUM_BUCKETS,) else output

    return lambda *inputs: [altered(output) if torch.is_tensor(output) else output for output in graph(*inputs)]


def _failing(_graph, _inputs):
    raise OSError("no compiler")


def fault_of(policy):
    maps = HeadSketch(num_vocab=300, width=32, seed=0)

    def forward(batch):
        sketch = SketchSum(maps, num_samples=len(batch.lengths))
        return {"log-probabilities": policy(batch, sketch).logprobs, "sketches": sketch.sketches()}

    batches = made_up_batches(policy, num_tokens=24, longest=24, shares_prefixes=False, has_turns=True)
    return fusion_fault(Fusion(policy), forward, list(batches))


@pytest.mark.parametrize(
    ("backend", "has_adapter", "expected"),
    [
        ("eager", True, None),
        (_scaling_gradients(0.7, is_wrong=lambda weight: weight.ndim == 1), False, "layernorm by 30%"),
        (_scaling_gradients(1.5, is_wrong=lambda weight: len(weight) == 4), True, "lora_A.default by 50%"),
        (_doubling_sketches, False, "changes the sketches by 100%"),
        (_failing, False, "OSError: no compiler"),
    ],
)
def test_the_check_tells_a_working_compiler_from_a_wrong_and_a_missing_one(
    compile_with, backend, has_adapter, expected
):
    compile_with(backend)
    policy = policy_of(has_adapter=has_adapter, temperature=0.7)
    weights = [weight.clone() for weight in policy.parameters()]
    fault = fault_of(policy)
    assert fault is None if expected is None else expected in fault
    assert not any("forward" in vars(module) for module in (policy, *policy.decoder.layers))
    assert all(weight.grad is None for weight in policy.parameters())
    assert all(map(torch.equal, policy.parameters(), weights, strict=True))


@pytest.mark.parametrize(
    ("window", "longest", "expected"), [(None, 900, [128]), (200, 900, [128, 202]), (200, 99, [99])]
)
def test_the_check_fills_a_micro_batch_on_each_side_of_the_window(window, longest, expected):
    policy = policy_of()
    policy.model.config.sliding_window = window
    batches = list(made_up_batches(policy, num_tokens=16_384, longest=longest, shares_prefixes=True, has_turns=False))
    assert [int(batch.lengths.max()) for batch in batches[::2]] == expected
    assert [batch.prefixes is not None for batch in batches] == [False, True] * len(expected)
    assert all(16_384 - 128 < len(batch.input_ids) <= 16_384 for batch in batches)


def test_the_check_of_a_job_with_turns_has_a_constrained_one():
    plain, constrained = made_up_batches(policy_of(), num_tokens=24, longest=24, shares_prefixes=False, has_turns=True)
    assert plain.masks is None
    assert constrained.masks.is_constrained.tolist() == (constrained.rows == 0).tolist()


def test_a_head_that_fails_in_the_backward_pass_leaves_the_gradient_right(compile_with):
    has_forward_ended = []
    compile_with(lambda graph, inputs: _failing(graph, inputs) if has_forward_ended else graph)
    policy = policy_of()
    expected = results(policy, (9, 14))
    policy.register_forward_hook(lambda *_: has_forward_ended.append(True))
    fusion = Fusion(policy)
    with fusion.active():
        found = results(policy, (9, 14))
    assert "torch.compile fails" in fusion.fault
    assert (found[-1] - expected[-1]).norm() < 0.03 * expected[-1].norm()


def test_a_layer_that_fails_halfway_leaves_the_gradient_right(compile_with):
    graphs = []  # on a CPU, attention divides a layer into several

    def backend(graph, inputs):
        graphs.append(graph)
        return _failing(graph, inputs) if len(graphs) > 1 else graph

    compile_with(backend)
    policy = policy_of()
    fusion = Fusion(policy)
    with fusion.active():
        found = results(policy, (9, 14))
    assert "torch.compile fails" in fusion.fault
    assert all(map(torch.equal, found, results(policy, (9, 14)), strict=True))
