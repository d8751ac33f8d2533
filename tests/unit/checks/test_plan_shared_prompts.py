"""The saving of shared prompts in `gvm plan`."""

from dataclasses import replace

import pytest
from tests.support.public_configs import CONFIGS

from gvm_api.gpu_time.gpus import GPUS
from gvm_api.spec import JobSpec
from gvm_checks.plan.duration import training
from gvm_checks.plan.model_shape import model_shape
from gvm_checks.plan.workload import Assumptions, workload

SHAPE = model_shape(CONFIGS["Qwen2.5-1.5B"])
LONG_PROMPTS = Assumptions(prompt_tokens=1000, response_tokens=100, trained_share=1.0)


def groups_of_four(tokens=8192, **algorithm):
    return JobSpec.model_validate(
        {
            "model": {"path": "org/model", "dtype": "bfloat16"},
            "dataset": {"path": "org/data", "maxPromptTokens": 1000},
            "algorithm": {"name": "grpo", "promptsPerIteration": 64, "replay": {"responsesPerIteration": 0}}
            | algorithm,
            "allocation": {"policy": "uniform", "samplesPerPrompt": 4},
            "rollout": {"maxResponseTokens": 100},
            "learner": {"microBatchTokens": tokens},
        }
    )


@pytest.mark.parametrize(("tokens", "times_computed"), [(8192, 1), (1775, 1), (1400, 2), (1100, 4)])
def test_a_prompt_is_computed_once_in_each_micro_batch_of_its_group(tokens, times_computed):
    work = workload(groups_of_four(tokens), SHAPE, LONG_PROMPTS)
    assert work.tokens_trained - work.tokens_shared == 64 * (times_computed * 1000 + 4 * 100)


@pytest.mark.parametrize(
    ("shape", "prompt_tokens"),
    [
        (SHAPE, 15),  # three quarters of them are less than a tenth of the work
        (replace(SHAPE, takes_rows=False), 1000),
        (replace(SHAPE, auxiliary=(replace(SHAPE, takes_rows=False),)), 1000),
    ],
)
def test_nothing_is_saved_where_the_learner_does_not_share(shape, prompt_tokens):
    assumed = replace(LONG_PROMPTS, prompt_tokens=prompt_tokens)
    assert workload(groups_of_four(), shape, assumed).tokens_shared == 0


def test_prompt_sharing_saves_equally_for_policy_reference_and_teacher():
    spec, shape = groups_of_four(klCoefficient=0.1), replace(SHAPE, auxiliary=(model_shape(CONFIGS["Qwen2-7B"]),))
    shared, apart = (
        training(spec, shape, GPUS["H100"], workload(spec, shape, assumed), assumed).seconds
        for assumed in (LONG_PROMPTS, replace(LONG_PROMPTS, counts_savings=False))
    )
    assert apart / shared == pytest.approx(4400 / 1400, rel=0.01)
