"""A user's own loss and advantage: what they are given, and how their mistakes are reported."""

import itertools
import re
import sys
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import torch
from drawn_samples import rollout_of

from gvm_api import env
from gvm_api.errors import InvalidInputError
from gvm_api.spec import AlgorithmSpec
from gvm_tasks.datatypes.samples import TrainingSample
from gvm_trainer.losses.batching import collate
from gvm_trainer.losses.terms import TokenScores
from gvm_trainer.method.estimator.advantages.custom import Custom
from gvm_trainer.method.estimator.choice import loss_of

ROOT = Path(__file__).parents[4]
TUTORIAL = re.search(r"```python\n(.*?)```", (ROOT / "docs/tutorials/own-loss.md").read_text(), re.DOTALL)[1]
GSPO = """
import torch

def own(logprobs, old_logprobs, advantages, mask, clip_low, clip_high):
    mean = (logprobs - old_logprobs).sum(1, keepdim=True) / mask.sum(1, keepdim=True)
    ratio = mean.exp()
    return -torch.minimum(ratio * advantages, ratio.clamp(1 - clip_low, 1 + clip_high) * advantages)
"""
_NUMBERS = itertools.count()


@pytest.fixture
def written(tmp_path, monkeypatch):
    """Writes a module into the job's code folder, and returns its name."""
    monkeypatch.setenv(env.WORKER_PATH, str(tmp_path))
    monkeypatch.setattr(sys, "path", list(sys.path))

    def write(text):
        name = f"objective_{next(_NUMBERS)}"
        (tmp_path / f"{name}.py").write_text(text)
        return name

    return write


def gradient(loss, lengths=(5, 2, 7), **algorithm):
    draw = np.random.default_rng(0)
    samples = [
        TrainingSample(
            key=("p", "main", at),
            prompt_token_ids=(1,),
            response_token_ids=np.zeros(length, np.int32),
            loss_mask=np.arange(length) != 3,
            old_logprobs=draw.uniform(-4, -2, length).astype(np.float32),
            rollout_logprobs=draw.uniform(-4, -2, length).astype(np.float32),
            advantages=np.full(length, (-1.0) ** at),
            weight=0.1 * (1 + at),
        )
        for at, length in enumerate(lengths)
    ]
    batch = collate(samples)
    logprobs = (batch.old_logprobs + torch.from_numpy(draw.normal(size=len(batch.weights))).float()).requires_grad_()
    spec = AlgorithmSpec(name="grpo", loss=loss, **{"old_logprobs": "learner"} | algorithm)
    if spec.old_logprobs == "rollout":
        batch = replace(batch, rollout_logprobs=batch.old_logprobs)
    value, _ = loss_of(spec)(TokenScores(logprobs, torch.zeros(len(logprobs))), batch)
    return torch.autograd.grad(value, logprobs)[0]


def test_the_tutorials_cispo_has_the_gradient_of_the_built_in_one(written):
    assert len(TUTORIAL.splitlines()) < 30
    assert torch.equal(gradient(f"{written(TUTORIAL)}:cispo"), gradient("cispo"))
    assert not torch.equal(gradient("cispo"), gradient("clip"))


def test_rows_are_responses_so_that_a_loss_can_treat_them_as_a_whole(written):
    custom, built_in = (gradient(loss, clip_high=0.3, importance_cap=0) for loss in (f"{written(GSPO)}:own", "gspo"))
    assert built_in.any()
    assert torch.allclose(custom, built_in, atol=1e-6)


@pytest.mark.parametrize("unused", ["", ", old_logprobs", ", **others"])
def test_a_loss_without_a_ratio_is_corrected_for_the_sampling_policy(written, unused):
    plain = written(f"def own(logprobs, advantages{unused}):\n    return -advantages * logprobs")
    custom = gradient(f"{plain}:own", old_logprobs="rollout", importance_cap=2)
    assert torch.allclose(custom, gradient("cispo", old_logprobs="rollout", cispo_cap=2))


def test_a_loss_with_a_ratio_is_not_corrected_twice(written):
    custom, built_in = (gradient(loss, old_logprobs="rollout") for loss in (f"{written(TUTORIAL)}:cispo", "cispo"))
    assert torch.equal(custom, built_in)


def test_custom_loss_is_not_called_on_a_rank_without_samples(written):
    name = written("def own(logprobs):\n    return logprobs - logprobs.max()")
    assert gradient(f"{name}:own", lengths=()).shape == (0,)


def test_user_folder_does_not_shadow_libraries_after_loading(written, tmp_path):
    gradient(f"{written(TUTORIAL)}:cispo")
    assert sys.path.index(str(tmp_path)) == len(sys.path) - 1


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("def other(): ...", "has no function 'own'"),
        ("import absent_module", "cannot be imported (ModuleNotFoundError"),
        ("def own(log_prob): ...", "needs the argument 'log_prob'; take any of logprobs, old_logprobs"),
        ("def own(logprobs):\n    return logprobs.sum()", "returned the shape []; return a tensor"),
        ("def own(logprobs):\n    return logprobs, {}", "returned a tuple"),
        ("def own(logprobs):\n    return logprobs.detach()", "has no gradient"),
        ("def own(**given):\n    return given['mask'].float().requires_grad_()", "has no gradient"),
        ("def own(logprobs):\n    return logprobs.exp().clamp_(max=5)", "cannot be differentiated"),
        ("def own(logprobs, advantages):\n    return logprobs * advantages.sqrt()", "NaN or infinite"),
        ("def own(logprobs):\n    return 1 / 0", "raised ZeroDivisionError: division by zero (line 2 of "),
    ],
)
def test_a_faulty_loss_is_refused_before_training(written, text, says):
    with pytest.raises(ValueError, match=rf"^spec\.algorithm\.loss: .*{re.escape(says)}"):
        loss_of(AlgorithmSpec(loss=f"{written(text)}:own"))


def test_an_advantage_gets_the_judged_responses_of_one_prompt(written):
    name = written(
        "def own(lengths, rewards, accepted, scale=2):\n    return scale * rewards + 10 * lengths + accepted"
    )
    rollouts = [
        rollout_of("accepted", "p", 0, token_ids=(7, 8), reward=1.5),
        rollout_of("timeout", "p", 1),
        rollout_of("rejected", "p", 2, token_ids=(7,), reward=0.25),
    ]
    graded = Custom(f"{name}:own").grade(rollouts)
    assert [(each.rollout.index, each.advantage, each.divisor) for each in graded] == [(0, 24.0, 2), (2, 10.5, 2)]
    assert Custom(f"{name}:own").grade(rollouts[1:2]) == []


@pytest.mark.filterwarnings("ignore:invalid value")
@pytest.mark.filterwarnings("ignore:divide by zero")
@pytest.mark.parametrize(
    "result", ["rewards.mean()", "rewards[1:]", "None", "rewards / rewards.std()", "rewards / (len(rewards) - 1)"]
)
def test_an_advantage_that_is_not_a_finite_number_for_each_response_is_refused(written, result):
    with pytest.raises(InvalidInputError, match=r"^spec\.algorithm\.advantage: .* return a finite number for each"):
        Custom(f"{written(f'def own(rewards): return {result}')}:own")
