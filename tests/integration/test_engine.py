"""The engine under torchrun against plain PyTorch: one process, one batch, full logits, no DeepSpeed.

Cases: (1 and 2 ranks) × (ZeRO 0, 2, 3) × (many micro-batches, one): losses, gradient norms before clipping, the
weights after clipped steps, scores and signed sums; fewer samples than ranks; gradient checkpointing; a saved
state in a new engine, and on other ranks and another stage; a saved model; bfloat16 on every stage; mini-batches whose
loss is not finite; a low-rank adapter on every stage, against weights that are parametrised by hand.
"""

import os
import subprocess
from collections.abc import Sequence
from operator import attrgetter
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import numpy as np
import pytest
import torch
from peft import PeftModel
from safetensors.torch import load_file
from torch import Tensor, nn
from torch.nn.utils.parametrize import register_parametrization
from transformers import AutoModelForCausalLM, PreTrainedModel, Qwen2Config, Qwen2ForCausalLM
from warm_python import warm_python

from gvm_api.errors import InvalidInputError
from gvm_tasks.datatypes.samples import TrainingSample
from gvm_trainer.engine.engine import Engine
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.sketches import NUM_BUCKETS, HeadSketch, SketchSum
from gvm_trainer.losses.batching import collate
from gvm_trainer.method.estimator.choice import loss_of

PROGRAM = Path(__file__).with_name("engine_program.py")
MINI_BATCHES = [slice(0, 7), slice(7, 14), slice(14, 21), slice(0, 1)]
MAX_GRAD_NORM = 0.5
LORA = ["lora0", "lora2", "lora3"]
WHOLE = [f"zero{stage}-{tokens}" for stage in (0, 2, 3) for tokens in (64, 100_000)] + LORA
ADAPTER_NORMS = ["lora2", "lora3"]
CHECKPOINTING = ["checkpointing2", "checkpointing3"]
BFLOAT16 = ["bfloat16-0", "bfloat16-2", "bfloat16-3", "bfloat16-once"]
OFFLOAD = ["offload", "offload-all"]

Results = dict[str, Any]


@pytest.fixture(
    scope="module",
    params=[
        pytest.param(1, id="one_rank", marks=pytest.mark.slow),
        pytest.param(2, id="two_ranks", marks=pytest.mark.slow),
    ],
)
def run(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, Results]:
    """Every case of one gang: the folder and what came of it. A gang of the other size resumes its states."""
    out = tmp_path_factory.mktemp("engine")
    save_policy(out / "policy")
    torchrun(request.param, "train", str(out))
    torchrun(3 - request.param, "resume", str(out))
    return out, torch.load(out / "results.pt", weights_only=False)


def torchrun(num_ranks: int, *arguments: str) -> None:
    """Run the program to its end."""
    command = [*warm_python(), "-m", "torch.distributed.run", "--standalone", f"--nproc-per-node={num_ranks}"]
    environment = os.environ | {"OMP_NUM_THREADS": "1"}
    done = subprocess.run(
        [*command, str(PROGRAM), *arguments], env=environment, capture_output=True, text=True, timeout=600, check=False
    )
    assert done.returncode == 0, done.stderr[-4000:]


def save_policy(directory: Path) -> None:
    """A tied policy whose tokens are far from equally likely."""
    torch.manual_seed(0)
    config = Qwen2Config(
        vocab_size=18,
        hidden_size=32,
        intermediate_size=64,
        num_hidden_layers=2,
        num_attention_heads=4,
        num_key_value_heads=2,
        max_position_embeddings=64,
        tie_word_embeddings=True,
        initializer_range=0.3,
        eos_token_id=[1, 2],
        attention_dropout=0.5,  # servers compute without it, and so must updates
    )
    Qwen2ForCausalLM(config).save_pretrained(directory)  # type: ignore[no-untyped-call]  # transformers
    # transformers loads this, as it is in some published models, but refuses to save it.
    (directory / "generation_config.json").write_text('{"temperature": 0.5}')


class Product(nn.Module):
    """Adds 3 B A to a weight, of which A and B alone are trained."""

    def __init__(self, weight: Tensor, A: Tensor) -> None:
        super().__init__()
        self.A, self.B = nn.Parameter(A.clone()), nn.Parameter(torch.zeros(len(weight), len(A)))

    def forward(self, weight: Tensor) -> Tensor:
        return weight + 3.0 * self.B @ self.A


def add_products(model: nn.Module, adapter: dict[str, Tensor]) -> None:
    """An adapter of the same first values."""
    model.requires_grad_(False)
    for name, A in adapter.items():
        if name.endswith(".lora_A"):
            layer = model.get_submodule(name.removesuffix(".lora_A"))
            register_parametrization(layer, "weight", Product(layer.get_parameter("weight"), A))


class PlainTraining:
    """The same updates in a dozen lines of PyTorch."""

    def __init__(
        self, policy: Path, *, adapter: dict[str, Tensor] | None = None, learning_rate: float = 2e-4, warmup: int = 2
    ) -> None:
        self.model, self.reference = load(policy), load(policy)
        if adapter is not None:
            add_products(self.model, adapter)
        groups: list[dict[str, Any]] = [
            {"params": [p for p in self.model.parameters() if p.requires_grad and p.dim() > 1], "weight_decay": 0.1},
            {"params": [p for p in self.model.parameters() if p.requires_grad and p.dim() <= 1], "weight_decay": 0.0},
        ]
        self.optimizer = torch.optim.AdamW(groups)
        self.rates = [learning_rate * min(1.0, (step + 1) / (warmup + 1)) for step in range(100)]

    def update(self, samples: Sequence[TrainingSample]) -> Results:
        """Loss, gradient norm before clipping, learning rate, and mean divergence from the reference a token."""
        rate = self.rates.pop(0)
        for group in self.optimizer.param_groups:
            group["lr"] = rate
        self.optimizer.zero_grad()
        losses, divergences = zip(*(self.loss(sample) for sample in samples), strict=True)
        loss = torch.stack(losses).sum()
        loss.backward()  # type: ignore[no-untyped-call]  # torch
        norm = nn.utils.clip_grad_norm_(self.model.parameters(), MAX_GRAD_NORM)
        self.optimizer.step()
        reference_kl = torch.cat(divergences).mean().item()
        return {"loss": loss.item(), "grad_norm": norm.item(), "learning_rate": rate, "reference_kl": reference_kl}

    def loss(self, sample: TrainingSample) -> tuple[Tensor, Tensor]:
        """GRPO's clipped surrogate with dual clip, by the token's truncated weight, plus 20 times the divergence.

        And the divergence of each token.
        """
        logprobs = token_logprobs(self.model, sample)
        with torch.no_grad():
            reference = token_logprobs(self.reference, sample)
        ratio, advantage = (logprobs - torch.tensor(sample.old_logprobs)).exp(), float(sample.advantages[0])
        surrogate = torch.minimum(ratio * advantage, ratio.clamp(0.8, 1.2) * advantage)
        if advantage < 0:
            surrogate = surrogate.clamp(min=3.0 * advantage)
        divergence = (reference - logprobs).exp() - 1 - (reference - logprobs)
        weight = (torch.tensor(sample.old_logprobs) - torch.tensor(sample.rollout_logprobs)).exp().clamp(max=2.0)
        terms = -weight * surrogate + 20.0 * divergence
        return sample.weight * terms[sample.is_scored].sum(), divergence[sample.is_scored].detach()


def load(path: Path) -> PreTrainedModel:
    return cast(PreTrainedModel, AutoModelForCausalLM.from_pretrained(path, dtype=torch.float32))


def with_adapter(out: Path, case: str) -> PeftModel:
    return PeftModel.from_pretrained(load(out / "policy"), out / case / "adapter")


def head(model: PreTrainedModel) -> Tensor:
    """The one matrix that both embeds and scores."""
    return cast(Tensor, cast(Any, model).lm_head.weight)


def token_logprobs(model: nn.Module, sample: TrainingSample) -> Tensor:
    ids = torch.tensor([[*sample.prompt_token_ids, *sample.response_token_ids.tolist()]])
    start = len(sample.prompt_token_ids)
    logits = model(input_ids=ids).logits[0, start - 1 : -1]
    return cast(Tensor, logits.log_softmax(-1).gather(-1, ids[0, start:, None])[:, 0] * torch.tensor(sample.is_scored))


@pytest.fixture(scope="module")
def plain(run: tuple[Path, Results]) -> Results:
    return trained(run, PlainTraining(run[0] / "policy"))


@pytest.fixture(scope="module")
def plain_lora(run: tuple[Path, Results]) -> Results:
    return trained(run, PlainTraining(run[0] / "policy", adapter=run[1]["cases"]["lora0"]["trained"]))


def trained(run: tuple[Path, Results], training: PlainTraining) -> Results:
    names = [name for name, _ in load(run[0] / "policy").named_parameters()]
    return {
        "updates": [training.update(run[1]["samples"][part]) for part in MINI_BATCHES],
        "weights": {name: attrgetter(name)(training.model).detach() for name in names},
    }


def test_the_mini_batches_are_clipped_and_unclipped(plain: Results) -> None:
    norms = [update["grad_norm"] for update in plain["updates"]]
    assert norms[0] < MAX_GRAD_NORM / 2
    assert norms[1] > 4 * MAX_GRAD_NORM
    divergences = [update["reference_kl"] for update in plain["updates"]]
    assert divergences[0] == pytest.approx(0.0, abs=1e-8)
    assert min(divergences[1:]) > 2e-5


@pytest.mark.parametrize("case", WHOLE + CHECKPOINTING)
def test_updates_match_plain_pytorch_for_every_sharding(
    run: tuple[Path, Results], plain: Results, plain_lora: Results, case: str
) -> None:
    plain = plain_lora if case in LORA else plain
    updates = run[1]["cases"][case]["updates"]
    for update, expected in zip(updates, plain["updates"], strict=True):
        assert update["loss"] == pytest.approx(expected["loss"], rel=2e-5)
        assert update["grad_norm"] == pytest.approx(expected["grad_norm"], rel=2e-4)
        assert update["learning_rate"] == pytest.approx(expected["learning_rate"])
        assert update["means"]["reference_kl"] == pytest.approx(expected["reference_kl"], rel=0.01, abs=1e-8)
    assert [update["num_samples"] for update in updates] == [7, 7, 7, 1]
    weights = run[1]["cases"][case]["weights"]
    assert {n: tuple(w.shape) for n, w in weights.items()} == {n: tuple(w.shape) for n, w in plain["weights"].items()}
    for name, weight in plain["weights"].items():
        torch.testing.assert_close(weights[name], weight, rtol=0.0, atol=1e-5)


@pytest.mark.parametrize("case", ["shared2", "shared3", "shared-lora2", "shared-lora3"])
def test_updates_with_shared_prefixes_equal_plain_pytorchs(run: tuple[Path, Results], case: str) -> None:
    results = run[1]["cases"][case]
    training = PlainTraining(run[0] / "policy", adapter=results["trained"] if "lora" in case else None)
    for update, part in zip(results["updates"], MINI_BATCHES, strict=True):
        expected = training.update(results["samples"][part])
        assert update["loss"] == pytest.approx(expected["loss"], rel=2e-5)
        assert update["grad_norm"] == pytest.approx(expected["grad_norm"], rel=2e-4)
        assert update["means"]["reference_kl"] == pytest.approx(expected["reference_kl"], rel=0.01, abs=1e-8)
    for name, weight in results["weights"].items():
        torch.testing.assert_close(weight, attrgetter(name)(training.model).detach(), rtol=0.0, atol=1e-5)
    num_passes = 2 if "lora" in case else 1  # the reference is the policy without its adapter
    separate = num_passes * sum(sum(sample.part_lengths) for sample in results["samples"][MINI_BATCHES[0]])
    assert results["warnings"] == []
    assert results["num_read"] < 0.9 * separate / results["num_ranks"]


@pytest.mark.parametrize("case", ["weighted2", "weighted3"])
def test_fitted_baseline_and_mask_match_a_single_batch_in_one_process(run: tuple[Path, Results], case: str) -> None:
    measurements, model = run[1]["cases"][case], load(run[0] / "policy")
    policy, batch = TokenLogprobs(model, temperature=0.7), collate(measurements["samples"])
    sketch = SketchSum(HeadSketch(num_vocab=18, width=32, seed=0), num_samples=7)
    scores = policy(batch, sketch)
    loss = loss_of(measurements["spec"].algorithm)
    loss(scores, batch)[0].backward()
    first, alone = measurements["updates"]
    grad_norm = nn.utils.clip_grad_norm_(model.parameters(), MAX_GRAD_NORM).item()
    assert first.grad_norm == pytest.approx(grad_norm, rel=2e-4)
    assert first.masked.tolist() == loss.masked(scores, batch).tolist()
    assert 0 < first.masked.sum() < 7
    measured = sketch.sketches().square().sum(dim=1)
    np.testing.assert_allclose(first.for_baseline, measured, rtol=1e-3, atol=1e-4)
    assert (len(alone.for_baseline), len(alone.masked)) == (1, 1)
    norm = cast(Any, model).model.norm.weight  # Adam's first step is g / (|g| + ε) of the learning rate
    step = (norm - measurements["weights"]["model.norm.weight"]) / first.learning_rate
    torch.testing.assert_close(step, norm.grad / (norm.grad.abs() + 1e-3), rtol=0.0, atol=5e-3)


@pytest.mark.parametrize("case", [*WHOLE, *BFLOAT16, *OFFLOAD, "bfloat16-lora"])
def test_an_update_that_is_not_finite_is_skipped_and_does_not_count(run: tuple[Path, Results], case: str) -> None:
    assert [update.is_skipped for update in run[1]["cases"][case]["poisoned"]] == [True, True]
    assert all(weight.isfinite().all() for weight in run[1]["cases"][case]["weights"].values())
    # That the weights are as if it had not been, the comparison with plain PyTorch tells.


@pytest.mark.parametrize("case", [*WHOLE, *BFLOAT16, *OFFLOAD, "bfloat16-lora"])
def test_a_gate_sees_the_logprobs_of_all_ranks_and_can_refuse_the_step(run, case):
    results = run[1]["cases"][case]
    assert results["refused"].is_skipped
    torch.testing.assert_close(results["at_gate"], results["before_refusal"], rtol=0, atol=1e-5)


def test_a_stop_between_micro_batches_leaves_weights_and_optimiser_as_they_were(run):
    saved = list(run[0].glob("**/before-stop/state/*.safetensors"))
    saved = [file for file in saved if not file.parents[2].name.endswith("-100000")]  # these have one micro-batch
    assert {"zero0-64", "zero2-64", "zero3-64", *LORA} <= {file.parents[2].name for file in saved}
    for file in saved:
        assert file.read_bytes() == Path(str(file).replace("before-stop", "after-stop")).read_bytes()


@pytest.mark.parametrize("case", [case for case in WHOLE + CHECKPOINTING if case not in ADAPTER_NORMS])
def test_scores_and_signed_sums_equal_autograds(run: tuple[Path, Results], case: str) -> None:
    results = run[1]["cases"][case]
    model = load(run[0] / "policy")
    sums = torch.zeros(2, *head(model).shape)
    for sample, score, row in zip(run[1]["samples"], results["scores"], run[1]["coefficients"], strict=True):
        logprobs = token_logprobs(model, sample)
        assert score.logprobs == pytest.approx(logprobs.tolist(), abs=2e-5)
        (gradient,) = torch.autograd.grad(logprobs.sum(), head(model))
        assert score.grad_norm == pytest.approx(float(gradient.norm()), rel=1e-4)
        sums += torch.tensor(row)[:, None, None].float() * head_gradient(model, sample)
    assert results["sums"] == pytest.approx(sums.square().sum((1, 2)).tolist(), rel=1e-4)
    assert results["logprobs"] == [pytest.approx(score.logprobs.tolist(), abs=2e-5) for score in results["scores"]]


@pytest.mark.parametrize("case", ADAPTER_NORMS)
def test_norms_and_signed_sums_over_an_adapter_equal_autograds(run: tuple[Path, Results], case: str) -> None:
    results, model = run[1]["cases"][case], load(run[0] / "policy")
    add_products(model, results["trained"])
    matrices = [parameter for parameter in model.parameters() if parameter.requires_grad]
    rows = []
    for sample, score in zip(run[1]["samples"], results["scores"], strict=True):
        logprobs = token_logprobs(model, sample)
        assert score.logprobs == pytest.approx(logprobs.tolist(), abs=2e-5)
        rows.append(torch.cat([gradient.flatten() for gradient in torch.autograd.grad(logprobs.sum(), matrices)]))
    gradients = torch.stack(rows)
    assert [score.grad_norm for score in results["scores"]] == pytest.approx(gradients.norm(dim=1).tolist(), rel=1e-4)
    sums = torch.tensor(run[1]["coefficients"]).float().T @ gradients
    assert results["sums"] == pytest.approx(sums.square().sum(dim=1).tolist(), rel=1e-4)


def head_gradient(model: PreTrainedModel, sample: TrainingSample) -> Tensor:
    """∇ Σ_t log π over the head alone, as if it were not tied to the embeddings."""
    ids = torch.tensor([[*sample.prompt_token_ids, *sample.response_token_ids.tolist()]])
    start = len(sample.prompt_token_ids)
    with torch.no_grad():
        hidden = model.base_model(input_ids=ids).last_hidden_state[0, start - 1 : -1]
    own_head = head(model).detach().clone().requires_grad_()
    logprobs = (hidden @ own_head.T).log_softmax(-1).gather(-1, ids[0, start:, None])
    (gradient,) = torch.autograd.grad(logprobs[sample.is_scored].sum(), own_head)
    return gradient


@pytest.mark.parametrize("case", WHOLE + CHECKPOINTING)
def test_updates_sketch_every_samples_gradient_before_the_step(run: tuple[Path, Results], case: str) -> None:
    model, samples = load(run[0] / "policy"), run[1]["samples"]
    num_vocab, width = head(model).shape
    maps = HeadSketch(num_vocab=num_vocab, width=width, seed=0)
    buckets = (torch.arange(num_vocab)[:, None] + maps.width_buckets) % NUM_BUCKETS
    signs = maps.vocab_signs[:, None] * maps.width_signs
    first = run[1]["cases"][case]["updates"][0]["for_baseline"]
    assert len(first) == 7
    for square, sample in zip(first, samples[MINI_BATCHES[0]], strict=True):
        gradient = head_gradient(model, sample)
        expected = torch.zeros(NUM_BUCKETS).index_add_(0, buckets.flatten(), (signs * gradient).flatten())
        assert square == pytest.approx(float(expected.square().sum()), rel=1e-3)


@pytest.mark.parametrize("case", WHOLE)
def test_a_rank_without_a_sequence_takes_part_in_scoring(run: tuple[Path, Results], case: str) -> None:
    results = run[1]["cases"][case]
    (score,), sums = results["one"]
    assert score.logprobs == pytest.approx(results["logprobs_after"][0], abs=2e-5)
    assert score.grad_norm > 0
    assert len(sums) == 2
    assert results["none"] == ([], [])


@pytest.mark.parametrize("case", WHOLE)
def test_features_of_prompts_are_what_the_head_reads_at_the_end_and_on_average(
    run: tuple[Path, Results], case: str
) -> None:
    results = run[1]["cases"][case]
    model = load(run[0] / "policy")
    with torch.no_grad():
        for name, parameter in model.named_parameters():
            parameter.copy_(results["weights"][name])
        for place, (sample, features) in enumerate(zip(run[1]["samples"], results["features"], strict=True)):
            prompt = torch.tensor([sample.prompt_token_ids[: 1 + place % 5]])
            hidden = model(input_ids=prompt, output_hidden_states=True).hidden_states[-1][0]
            expected = torch.cat([hidden[-1], hidden.mean(dim=0)])
            torch.testing.assert_close(torch.from_numpy(features), expected, rtol=0.0, atol=2e-5)
    assert results["features"].dtype == np.float32
    assert results["features_of_one"].shape == (1, 64), "a rank without a prompt takes part"


@pytest.mark.parametrize("case", WHOLE + BFLOAT16)
def test_an_update_after_loading_a_state_is_the_uninterrupted_one_to_the_bit(
    run: tuple[Path, Results], case: str
) -> None:
    uninterrupted, resumed = (run[1]["cases"][case][name] for name in ("uninterrupted", "resumed"))
    assert resumed["draws"] == uninterrupted["draws"]
    assert len(set(resumed["draws"])) == len(resumed["draws"]), "each rank has a random state of its own"
    resumed_squares, squares = (each["update"].pop("for_baseline") for each in (resumed, uninterrupted))
    assert resumed["update"] == uninterrupted["update"]
    assert np.array_equal(resumed_squares, squares)
    assert squares.min() > 0
    assert resumed["num_updates"] == 5
    assert all(torch.equal(w, resumed["weights"][name]) for name, w in uninterrupted["weights"].items())


@pytest.mark.parametrize("case", WHOLE)
def test_a_saved_model_is_a_plain_folder_that_scores_as_the_engine_does(run: tuple[Path, Results], case: str) -> None:
    model = load(run[0] / case / "model")
    assert head(model) is model.get_input_embeddings().weight
    if case in LORA:  # (W + B A) x rounds differently from W x + B A x, and how much depends on the processor
        merged = with_adapter(run[0], case).merge_and_unload()
        torch.testing.assert_close(model.state_dict(), merged.state_dict(), rtol=0.0, atol=2e-7)
        model = with_adapter(run[0], case)
    with torch.no_grad():
        for sample, logprobs in zip(run[1]["samples"], run[1]["cases"][case]["logprobs_after"], strict=True):
            assert token_logprobs(model, sample).tolist() == pytest.approx(logprobs, abs=2e-5)


@pytest.mark.parametrize("case", LORA)
def test_an_adapter_alone_is_trained_read_and_resumed(run: tuple[Path, Results], case: str) -> None:
    results = run[1]["cases"][case]
    assert len(results["trained"]) == 2 * 7 * 2, "two matrices for each of a layer's seven"
    assert all(tensor.any() == name.endswith("lora_A") for name, tensor in results["trained"].items())
    held = [name for file in (run[0] / case).glob("state/*.safetensors") for name in load_file(file)]
    assert len(held) == 2 * 7 * 2 * 3
    assert all(".lora_" in name for name in held)


@pytest.mark.parametrize("case", [*BFLOAT16, *OFFLOAD, "bfloat16-lora"])
def test_bfloat16_trains_as_float32_does_to_its_precision(run: tuple[Path, Results], case: str) -> None:
    """Also after an update that was skipped."""
    rounded, exact = run[1]["cases"][case], run[1]["cases"]["lora0" if "lora" in case else "zero0-64"]
    assert {weight.dtype for weight in rounded["weights"].values()} == {torch.bfloat16}
    assert rounded["updates"][0]["grad_norm"] == pytest.approx(exact["updates"][0]["grad_norm"], rel=0.1)
    for update, expected in zip(rounded["updates"], exact["updates"], strict=True):
        assert update["loss"] == pytest.approx(expected["loss"], rel=0.03)


def test_weights_that_zero_3_has_begun_to_fetch_can_be_read(run: tuple[Path, Results]) -> None:
    for at_stage_3, expected in zip(run[1]["cases"]["prefetching3"], run[1]["cases"]["prefetching2"], strict=True):
        torch.testing.assert_close(at_stage_3, expected, rtol=1e-3, atol=1e-4)


def test_bfloat16_takes_the_same_steps_on_every_zero_stage(run: tuple[Path, Results]) -> None:
    zero2, *others = (run[1]["cases"][f"bfloat16-{stage}"] for stage in (2, 0, 3, "once"))
    for other in others:
        for update, expected in zip(other["updates"], zero2["updates"], strict=True):
            assert update["loss"] == pytest.approx(expected["loss"], rel=1e-6)


@pytest.mark.parametrize("stage", ["0", "2", "3", "once"])
def test_bfloat16_gradients_of_many_micro_batches_add_up_in_float32(run: tuple[Path, Results], stage: str) -> None:
    """A sum in bfloat16 would lose all that is below a 512th of it, on one rank 4 % in one of the two orders."""
    one, *many = run[1]["cases"][f"accumulation-{stage}"]
    assert many == pytest.approx([1040 * one] * 2, rel=0.01)


@pytest.mark.parametrize("stage", [0, 2, 3])
def test_rotary_frequencies_stay_float32_under_bfloat16(run: tuple[Path, Results], stage: int) -> None:
    expected = {name: buffer for name, buffer in load(run[0] / "policy").named_buffers() if "inv_freq" in name}
    assert expected
    buffers = run[1]["cases"][f"bfloat16-{stage}"]["buffers"]
    for name, buffer in expected.items():
        assert buffers[name].dtype == torch.float32
        assert torch.equal(buffers[name].cpu(), buffer)


@pytest.mark.parametrize("case", ["zero0-64", "zero2-64", "zero3-64", "lora2"])
def test_state_resumes_with_another_rank_count_and_zero_stage(run: tuple[Path, Results], case: str) -> None:
    out, results = run
    resumed, expected = (
        torch.load(out / "resumed.pt", weights_only=False)[case],
        results["cases"][case]["uninterrupted"],
    )
    assert len(resumed["draws"]) != len(expected["draws"])
    assert resumed["num_updates"] == expected["num_updates"]
    assert resumed["update"]["loss"] == pytest.approx(expected["update"]["loss"], rel=2e-5)
    assert resumed["update"]["grad_norm"] == pytest.approx(expected["update"]["grad_norm"], rel=2e-4)
    for name, weight in expected["weights"].items():
        torch.testing.assert_close(resumed["weights"][name], weight, rtol=0.0, atol=1e-5)


def engine_without_model() -> Engine:
    deepspeed = SimpleNamespace(zero_optimization_stage=lambda: 2)
    return cast(Engine, SimpleNamespace(engine=deepspeed, gang=SimpleNamespace(rank=0), _tuned_reference=None))


def test_a_folder_without_a_state_is_refused(run: tuple[Path, Results]) -> None:
    engine = engine_without_model()
    with pytest.raises(ValueError, match=r"nowhere has no state that this version can resume; start a new run"):
        Engine.load_state(engine, str(run[0] / "nowhere"))


def test_a_state_cannot_run_code(tmp_path: Path) -> None:
    class Harmful:
        def __reduce__(self) -> tuple[Any, ...]:
            return Path.touch, (tmp_path / "harm",)

    (tmp_path / "state").mkdir()
    torch.save({"num_updates": Harmful()}, tmp_path / "state/0000.pt")
    engine = engine_without_model()
    with pytest.raises(InvalidInputError, match="has no state that this version can resume"):
        Engine.load_state(engine, str(tmp_path))
    assert not (tmp_path / "harm").exists()


def test_test_samples_are_distinct_and_have_mixed_advantages(run: tuple[Path, Results]) -> None:
    """Guards the cases above against passing trivially on identical samples."""
    samples = run[1]["samples"]
    assert len({repr(s) for s in samples}) == len(samples) == 21
    assert {s.advantages[0] for s in samples} == {-1.0, 1.0}
    assert np.abs(run[1]["coefficients"]).min() > 0


def check_that_long_episodes_fit_a_micro_batch_and_give_the_same_results(cases):
    divided, whole = cases["pieces"], cases["no-pieces"]
    assert divided["most_read"] <= 40 < whole["most_read"]
    for name in ("scores", "at_gate", "sketches"):
        for ours, expected in zip(divided[name], whole[name], strict=True):
            np.testing.assert_allclose(ours, expected, rtol=1e-3, atol=1e-4)
    update, expected = divided["update"], whole["update"]
    assert (update.loss, update.grad_norm) == pytest.approx((expected.loss, expected.grad_norm), rel=1e-4)
    assert (update.num_samples, len(update.num_computed), len(update.for_baseline)) == (5, 5, 5)


def test_two_ranks_match_plain_pytorch_in_the_typical_cases(tmp_path):
    """All other cases are slow."""
    save_policy(tmp_path / "policy")
    torchrun(2, "typical", str(tmp_path))
    run = tmp_path, torch.load(tmp_path / "results.pt", weights_only=False)
    plain = trained(run, PlainTraining(tmp_path / "policy"))
    for case in ("zero3-64", "checkpointing2"):
        test_updates_match_plain_pytorch_for_every_sharding(run, plain, {}, case)
        test_scores_and_signed_sums_equal_autograds(run, case)
    test_an_update_after_loading_a_state_is_the_uninterrupted_one_to_the_bit(run, "zero3-64")
    test_a_saved_model_is_a_plain_folder_that_scores_as_the_engine_does(run, "zero3-64")
    test_bfloat16_trains_as_float32_does_to_its_precision(run, "bfloat16-lora")
    test_bfloat16_gradients_of_many_micro_batches_add_up_in_float32(run, "2")
    check_that_long_episodes_fit_a_micro_batch_and_give_the_same_results(run[1]["cases"])
    test_updates_with_shared_prefixes_equal_plain_pytorchs(run, "shared-lora2")
