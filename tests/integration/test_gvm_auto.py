"""Policy gvm_auto in the real learner: its gradient is TRL's, and it resumes exactly with other features."""

import shutil
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import torch
from drawn_samples import rollout_of
from safetensors.numpy import load_file
from tests.support.sequences import project
from tests.support.sequences.commands import gvm

from gvm_api.spec import JobSpec
from gvm_runs.directory import RunDirectory
from gvm_tasks.datatypes.samples import Group, PlanFigures, Prompt, SampledBatch
from gvm_trainer.method.estimator.choice import estimator_of
from gvm_trainer.method.predictor import features
from gvm_trainer.method.tuning import tuner
from gvm_trainer.method.tuning.reading import Reading
from gvm_trainer.steps.update import Updater

RUN = RunDirectory(Path("runs/sums"))
LIMIT, WIDTH = 12, 4


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    project.warm_up()
    monkeypatch.chdir(tmp_path)


def step_of_trl(**options):
    """The model before the step, its samples with their rewards, and the gradient of the step."""
    from datasets import Dataset
    from transformers import TrainerCallback
    from trl import GRPOConfig, GRPOTrainer

    samples, gradient = [], {}

    def reward(prompts, completion_ids, **_):
        rewards = [
            float(prompt != "0+1=" and sum(ids) % 2) for prompt, ids in zip(prompts, completion_ids, strict=True)
        ]
        samples.extend(zip(prompts, completion_ids, rewards, strict=True))
        return rewards

    class KeepGradient(TrainerCallback):
        def on_pre_optimizer_step(self, *_, model, **__):
            gradient.update({name: weight.grad.clone() for name, weight in model.named_parameters()})

    project.write_model(Path("base"), seed=0)
    sizes = {"per_device_train_batch_size": 16, "gradient_accumulation_steps": 3, "max_completion_length": LIMIT}
    quiet = {"use_cpu": True, "bf16": False, "report_to": "none", "disable_tqdm": True, "save_strategy": "no"}
    args = GRPOConfig(
        "trl", max_steps=1, learning_rate=0.0, max_grad_norm=1e9, num_generations=WIDTH, **sizes | quiet | options
    )
    rows = Dataset.from_list([{"prompt": f"{n}+1="} for n in range(12)])
    trainer = GRPOTrainer("base", reward, args, rows, callbacks=[KeepGradient()])
    trainer.train()
    return trainer, samples, gradient


@pytest.mark.parametrize(
    ("algorithm", "options"),
    [
        ({}, {}),
        ({"weights": "token_mean"}, {}),
        ({"weights": "sequence_mean"}, {"loss_type": "grpo"}),
        ({"maskTruncated": True}, {"mask_truncated_completions": True}),
    ],
)
def test_the_gradient_is_that_of_trl_however_many_prompts_are_skipped(algorithm, options):
    trainer, samples, expected = step_of_trl(**options)
    groups = []
    for start in range(0, len(samples), WIDTH):
        text = samples[start][0]
        prompt = Prompt(id=text, text=text, token_ids=tuple(trainer.processing_class.encode(text)), answer="")
        rollouts = tuple(
            rollout_of(
                "accepted" if reward else "rejected",
                text,
                at,
                token_ids=ids,
                finish_reason="stop" if ids[-1] in (0, 1) else "length",
            )
            for at, (_, ids, reward) in enumerate(samples[start : start + WIDTH])
        )
        groups += [Group(prompt=prompt, rollouts=rollouts), *[Group(prompt=replace(prompt, id="skipped"))] * 7]
    sections = {
        "algorithm": {"name": "grpo", "baseline": "group", "updatesPerIteration": 1} | algorithm,
        "allocation": {"policy": "gvm_auto"},
    }
    spec = JobSpec.model_validate({"model": {"path": "m"}, "dataset": {"path": "d"}} | sections)
    batch = SampledBatch(
        iteration=1, policy_version=0, groups=groups, plan=PlanFigures(policy="gvm_auto"), sampling_seconds=0
    )

    (mini_batch,) = Updater(spec, estimator_of(spec), [], collective=None, reporter=None, parity=None)._weigh(batch)

    model = trainer.model
    model.zero_grad()
    for sample in mini_batch:
        response = torch.tensor(sample.response_token_ids).long()
        logits = model(torch.tensor([[*sample.prompt_token_ids, *response[:-1]]])).logits[0, -len(response) :]
        logprobs = logits.log_softmax(-1)[range(len(response)), response]
        (-sample.weight * logprobs @ torch.tensor(sample.advantages).float()).backward()
    assert max(value.abs().max() for value in expected.values()) > 0.01
    torch.testing.assert_close({name: w.grad for name, w in model.named_parameters()}, expected, rtol=2e-3, atol=2e-5)


def trained(settings):
    shutil.rmtree(RUN.path, ignore_errors=True)
    Path("sums.jsonl").unlink(missing_ok=True)
    project.write_project(Path(), settings)
    return finished()


def saved_parts():
    """What the last checkpoint has besides the policy. A part that a resume loses need not show in the weights soon."""
    return {file.stem: load_file(file) for file in RUN.checkpoint(8).glob("*.safetensors")}


def finished():
    outcome = gvm("run", "job.yaml")
    assert outcome.code == 0, outcome.stderr
    return project.read_weights(RUN.final_model), RUN.read_metrics().records[1:]


MIXTURE = {"sources": [{"name": name, "path": f"{name}.jsonl"} for name in "ab"], "maxPromptTokens": 16}
CALCULATOR = Path(__file__).parents[2] / "examples/calculator"
RECOMMENDED = {"algorithm.baseline": "weighted", "allocation.samplesPerPrompt": 0.5}
PARTS = [
    {"name": "right", "type": "regex", "pattern": "{answer}"},
    {"name": "low", "type": "regex", "pattern": "^[0-5]"},
]
GRADED = {"parts": PARTS, "acceptBy": "right", "workers": 1, "timeoutSeconds": 60}
EPISODES = {
    "model.path": str(CALCULATOR / "policy"),
    "dataset": {"path": str(CALCULATOR / "tune.jsonl"), "maxPromptTokens": 32},
    # One at a time, because the last bits of the sampler's results depend on its batches.
    "environment": {"class": "examples.calculator.tools:Calculator", "maxTurns": 6, "concurrency": 1},
    "reward": {"type": "exact", "pattern": r"^#(\d+)$", "workers": 1},
    "algorithm.maxIterations": 3,
    "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 1},
    "rollout.maxResponseTokens": 112,
    "learner.learningRate": 1e-5,
    "evaluation": {"datasets": []},
    "storage.keepLast": 2,
}


@pytest.mark.parametrize(
    ("settings", "reads", "own_parts"),
    [
        ({"algorithm.maxStaleness": 1, "dataset": MIXTURE}, True, ["recent-rewards"]),
        ({"algorithm.name": "raftpp", "allocation.samplesPerPrompt": 0.5}, False, ["replay"]),
        (RECOMMENDED, False, ["weighted_baseline"]),
        (
            RECOMMENDED | {"algorithm.maxStaleness": 1, "dataset": MIXTURE, "reward": GRADED},
            True,
            ["weighted_baseline"],
        ),
    ],
    ids=["overlap, mixture and hidden states", "raftpp", "fitted baseline", "all of it with graded rewards"],
)
def test_a_resumed_run_ends_like_an_uninterrupted_one(settings, reads, own_parts, monkeypatch):
    if reads:
        monkeypatch.setattr(tuner, "choose_reading", lambda *_: Reading(stride=2, reason="the test says so"))
    project.append_rows(Path("a.jsonl"), range(20, 60))
    project.append_rows(Path("b.jsonl"), range(1000, 1040))
    usual = {"allocation": {"policy": "gvm_auto", "samplesPerPrompt": 2}, "algorithm.maxIterations": 8}
    weights, lines = trained(usual | {"storage.keepLast": 3, "evaluation.everyIterations": 8} | settings)
    parts = saved_parts()
    for folder in (RUN.final_model, RUN.checkpoint(6), RUN.checkpoint(8)):
        shutil.rmtree(folder)
    (RUN.path / "status.json").unlink()

    resumed_weights, resumed = finished()

    torch.testing.assert_close(resumed_weights, weights, rtol=0, atol=0)
    np.testing.assert_equal(saved_parts(), parts)
    assert parts.keys() >= {"uniform-estimates", "predictor-outline", "reading", "sampled", *own_parts}
    assert [(line.work, line.decisions) for line in resumed] == [(line.work, line.decisions) for line in lines]
    assert lines[-1].prior == "predicted"
    assert not reads or all(line.work.predicted for line in lines[1:3]), "hidden states count as work"


@pytest.mark.slow
def test_a_resumed_run_counts_the_tokens_that_its_first_prompts_selected(monkeypatch):
    monkeypatch.setattr(features, "_NUM_SELECTED", 4)  # the sums have only ten tokens that vary
    allocation = {"policy": "gvm_auto", "samplesPerPrompt": 2}
    weights, lines = trained({"allocation": allocation, "algorithm.maxIterations": 8, "storage.keepLast": 3})
    for folder in (RUN.final_model, RUN.checkpoint(6), RUN.checkpoint(8)):
        shutil.rmtree(folder)
    (RUN.path / "status.json").unlink()

    resumed_weights, resumed = finished()

    torch.testing.assert_close(resumed_weights, weights, rtol=0, atol=0)
    assert [line.decisions for line in resumed] == [line.decisions for line in lines]
    first, last = (load_file(next(RUN.checkpoint(at).rglob("predictor-vocabulary.*")))["selected"] for at in (4, 8))
    assert len(first) == 4
    assert first.tolist() == last.tolist()


@pytest.mark.slow
@pytest.mark.parametrize("baseline", ["group", "weighted"])
def test_it_chooses_prompts_for_episodes_with_tools_and_resumes_exactly(baseline):
    weights, lines = trained(EPISODES | {"algorithm.baseline": baseline})
    for folder in (RUN.final_model, RUN.checkpoint(3)):
        shutil.rmtree(folder)
    (RUN.path / "status.json").unlink()

    resumed_weights, resumed = finished()

    torch.testing.assert_close(resumed_weights, weights, rtol=0, atol=0)
    assert [(line.work, line.decisions) for line in resumed] == [(line.work, line.decisions) for line in lines]
    assert (lines[-1].prior, lines[-1].num_samples) == ("predicted", 12)
    assert all(line.num_with_gradient and line.num_tool_calls for line in lines)
