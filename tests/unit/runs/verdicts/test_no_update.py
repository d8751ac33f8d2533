"""A run without any update fails after five iterations, unless it has solved everything."""

import pytest
from health_records import iteration, iterations, job_spec

from gvm_runs.verdicts.good_models import GoodModels

GROUPS = job_spec(algorithm={"name": "grpo", "baseline": "group"})
FITTED = job_spec(algorithm={"name": "grpo", "baseline": "weighted"}, allocation={"policy": "gvm_auto"})


@pytest.mark.parametrize(
    ("spec", "lines", "cause"),
    [
        (GROUPS, iterations(5, accepted=0.0, step=0), "in 5 iterations: none of 320 responses was accepted"),
        (GROUPS, iterations(5, accepted=0.0, grad_norm=0.0), "no update has had a gradient"),
        (GROUPS, iterations(5, accepted=0.5, step=0), "needs different rewards"),
        (GROUPS, iterations(5, accepted=0.0, step=0, causes={"cut_off": 1.0}), "100 % were cut off"),
        (GROUPS, iterations(5, accepted=1.0, step=0, num_errors=20), "were not judged"),
        (FITTED, iterations(5, accepted=0.0, grad_norm=0.1), "every response in 5 iterations got the reward 0"),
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
        pytest.param(GROUPS, iterations(4, accepted=0.0, step=0), id="too early"),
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
