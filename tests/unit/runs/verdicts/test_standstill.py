"""A run whose rate is too low gets a finding that names it."""

import pytest
from health_records import iteration, job_spec, scores

from gvm_runs.verdicts.judgement import findings

ROUNDING = 3e-4


def reasons(*, rate, kl, dtype="float32", num=12, updates=4, gain=0.0, held_out=0.6, warmup=0, **figures):
    spec = job_spec(
        model={"path": "m", "dtype": dtype, "lora": {}}, learner={"learningRate": rate, "warmupSteps": warmup}
    )
    figures |= {"kl": kl, "response_tokens_mean": 40}
    lines = [
        iteration(at, step=updates * at, accepted=0.5 + 0.03 * (-1) ** at + gain * at / num, **figures)
        for at in range(num + 1)
    ]
    for at, accuracy in ((0, 0.6), (-1, held_out)):
        lines[at] = lines[at].model_copy(update={"eval": scores(accuracy, num_prompts=256)})
    result = findings(spec, lines)
    assert all("--set learner.learningRate=" in each.resume_command for each in result if each.reason == "NotMoving")
    return [finding.reason for finding in result]


@pytest.mark.parametrize(
    "run",
    [
        {"rate": 1e-6, "kl": 1e-8},
        {"rate": 1e-5, "kl": 5e-6, "num": 20},
        {"rate": 1e-6, "kl": ROUNDING, "dtype": "bfloat16"},
        {"rate": 1e-6, "kl": 0.0, "updates": 1, "num": 25},
    ],
)
def test_small_updates_and_flat_scores_name_the_rate(run):
    assert reasons(**run) == ["NotMoving"]
    assert reasons(**run, gain=0.35) == reasons(**run, held_out=0.7) == reasons(**run, warmup=100) == []
    assert "NotMoving" not in reasons(**run, tied=0.98)


@pytest.mark.parametrize(
    "run",
    [
        {"rate": 1e-6, "kl": 1e-8, "num": 5},
        {"rate": 1e-6, "kl": 1e-3},
        {"rate": 3e-5, "kl": ROUNDING, "dtype": "bfloat16"},
        {"rate": 3e-5, "kl": 0.0, "updates": 1, "num": 25},
    ],
)
def test_flat_scores_alone_prove_nothing(run):
    assert reasons(**run) == []
