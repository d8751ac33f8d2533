"""A run without any update has no best model, and fails once even a rare success is overdue."""

import numpy as np
import pytest
from health_records import iteration, iterations, job_spec, scores

from gvm_runs.verdicts.good_models import GoodModels
from gvm_runs.verdicts.relevant import relevant_records

GROUPS = job_spec(algorithm={"name": "grpo", "baseline": "group"})
FITTED = job_spec(algorithm={"name": "grpo", "baseline": "weighted"}, allocation={"policy": "gvm_auto"})


@pytest.mark.parametrize(
    ("spec", "lines", "cause"),
    [
        (GROUPS, iterations(5, accepted=0.0, step=0, prompts=250), "in 5 iterations: none of 5,000 responses"),
        (GROUPS, iterations(200, accepted=0.0, grad_norm=0.0), "no update has had a gradient"),
        (GROUPS, iterations(5, accepted=0.5, step=0), "needs different rewards"),
        (GROUPS, iterations(5, accepted=0.0, step=0, causes={"cut_off": 1.0}), "100 % were cut off"),
        (GROUPS, iterations(5, accepted=1.0, step=0, num_errors=20), "were not judged"),
        (FITTED, iterations(90, accepted=0.0, grad_norm=0.1), "every response in 90 iterations got the reward 0"),
    ],
)
def test_a_run_that_cannot_learn_has_a_cause_and_no_good_model(spec, lines, cause):
    models = GoodModels(spec, lines)
    assert cause in models.cannot_learn
    assert (models.default([4]), models.why_none_is_good([4])) == (None, models.cannot_learn)
    assert models.default([0, 4]).iteration == 0, "the result of sft"


@pytest.mark.parametrize(
    ("spec", "lines"),
    [
        pytest.param(GROUPS, iterations(4, accepted=0.0, step=0, prompts=1000), id="too early"),
        pytest.param(GROUPS, iterations(9, accepted=1.0, step=0), id="all solved"),
        pytest.param(FITTED, iterations(9, accepted=1.0), id="all solved, with a fitted baseline"),
        pytest.param(GROUPS, [iteration(1), *iterations(90, first=2, accepted=0.0, step=1)], id="one update"),
        pytest.param(FITTED, [*iterations(4, accepted=0.0), iteration(5, accepted=1 / 64)], id="one success"),
        pytest.param(
            GROUPS,
            [*iterations(4, accepted=0.0, step=0, task="a"), *iterations(4, first=5, accepted=0.0, step=0, task="b")],
            id="a corrected reward",
        ),
    ],
)
def test_other_runs_go_on(spec, lines):
    assert GoodModels(spec, lines).cannot_learn == ""


def evaluated(spec):
    return job_spec(
        algorithm={"name": "grpo", "baseline": spec.algorithm.baseline},
        allocation={"policy": spec.allocation.policy},
        evaluation={"datasets": [{"name": "heldout", "path": "e"}]},
    )


@pytest.mark.parametrize("spec", [GROUPS, FITTED])
def test_a_run_of_any_length_has_a_best_model_only_if_it_had_an_update(spec):
    rng, spec = np.random.default_rng(0), evaluated(spec)
    for length in (1, 2, 4, *rng.integers(5, 200, 8).tolist()):
        figures = {"prompts": int(rng.integers(2, 200)), "eval": scores(0.0)}
        lines = iterations(length, accepted=0.0, grad_norm=0.1 * spec.algorithm.fits_baseline, **figures)
        assert GoodModels(spec, lines).default([length]) is None
        solved = [line.model_copy(update={"accept_rate": 1.0, "reward_mean": 1.0}) for line in lines]
        assert GoodModels(spec, solved).default([length]).role == "latest"
        at = int(rng.integers(length))
        lines[at] = iteration(at + 1, accepted=0.0, reward_mean=-0.01, reward_std=0.1, grad_norm=0.1, **figures)
        assert GoodModels(spec, relevant_records(lines)).best([length]) == length


@pytest.mark.parametrize("rate", [1 / 100, 1 / 400, 1 / 1000])
def test_a_sparse_reward_gets_the_time_for_its_first_success_with_any_batch(rate):
    rng, num_failed = np.random.default_rng(0), 0
    for prompts in rng.choice([8, 32, 128, 512], 100).tolist():
        num_barren = rng.geometric(rate) // (4 * prompts)
        lines = iterations(num_barren, accepted=0.0, step=0, prompts=prompts)
        num_failed += bool(GoodModels(GROUPS, lines).cannot_learn)
    assert num_failed <= 2
