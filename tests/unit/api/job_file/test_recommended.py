"""The limit on the gradient norm that corresponds to TRL's, against the estimator's own weights."""

from pathlib import Path

import pytest
from drawn_samples import rollout_of

from gvm_api.job_file.recommended import max_grad_norm
from gvm_api.load import load_job
from gvm_api.spec import JobSpec
from gvm_trainer.datatypes.samples import Group, Prompt
from gvm_trainer.estimator.choice import estimator_of
from gvm_trainer.estimator.weighting import training_samples

EXAMPLES = sorted((Path(__file__).parents[4] / "examples").glob("*.yaml"))


@pytest.mark.parametrize(("num_considered", "lengths"), [(16, (2, 8, 12, 18)), (5, (40, 40, 30, 10))])
def test_max_grad_norm_is_the_token_weight_relative_to_trl(num_considered, lengths):
    parts = {
        "algorithm": {"name": "grpo"},
        "allocation": {"policy": "gvm_auto"},
        "rollout": {"maxResponseTokens": 40},
    }
    spec = JobSpec.model_validate({"model": {"path": "m"}, "dataset": {"path": "d"}, **parts})
    sampled = [("accepted", "rejected", "rejected", "accepted"), ("rejected",) * 4]
    groups = [
        Group(
            prompt=Prompt(id=str(at), text="", token_ids=(1,), answer=""),
            rollouts=tuple(
                rollout_of(outcome, token_ids=[7] * n) for outcome, n in zip(outcomes, lengths, strict=False)
            ),
        )
        for at, outcomes in enumerate(sampled + [()] * (num_considered - 2))
    ]
    (weight,) = {sample.weight for sample in training_samples(groups, estimator_of(spec))}
    trl_weight = 1 / (2 * sum(lengths))
    assert max_grad_norm(2 / num_considered, sum(lengths) / 4 / 40) == pytest.approx(weight / trl_weight, rel=0.02)


def test_the_gpu_examples_clip_as_trl_does():
    specs = [spec for path in EXAMPLES if (spec := load_job(path).spec).learner.resources.num_gpus]
    assert len(specs) >= 8
    for spec in specs:
        assert (spec.allocation.policy, spec.learner.max_grad_norm) == ("gvm_auto", 1)
