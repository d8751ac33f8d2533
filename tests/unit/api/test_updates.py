"""The defaults for updates, rate and warm-up, for any batch."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gvm_api.job_file.small_data import fits_itself, fitted, fitting_warnings
from gvm_api.spec import JobSpec

ON_GPUS = {"learner": {"resources": {"limits": {"nvidia.com/gpu": 1}}}}


def spec_of(sections, **algorithm):
    return JobSpec.model_validate({"model": {"path": "m"}, "dataset": {"path": "d"}, "algorithm": algorithm} | sections)


@pytest.mark.parametrize(
    ("batch", "staleness", "expected"),
    [
        (256, 0, (2, 1e-6, 10)),
        (512, 1, (2, 1e-6, 10)),
        (2048, 0, (8, 1e-6, 10)),
        (4096, 0, (16, 1e-6, 10)),
        (4096, 1, (5, 1.8e-6, 4)),
        (8192, 0, (16, 1.4e-6, 5)),
        (8192, 2, (3, 2.8e-6, 2)),
    ],
)
def test_a_large_batch_gets_more_updates_and_then_a_higher_rate(batch, staleness, expected):
    spec = spec_of(ON_GPUS, samplesPerIteration=batch, maxStaleness=staleness)
    assert (spec.algorithm.updates_per_iteration, spec.learner.learning_rate, spec.learner.warmup_steps) == expected


@given(st.integers(1, 50_000), st.integers(0, 7), st.booleans())
def test_no_default_makes_tokens_older_than_eight_updates_or_triples_the_rate(batch, staleness, on_gpus):
    spec = spec_of(ON_GPUS if on_gpus else {}, samplesPerIteration=batch, maxStaleness=staleness)
    assert (staleness + 1 / 2) * spec.algorithm.updates_per_iteration <= 8
    assert 1 <= spec.learner.learning_rate / (1e-6 if on_gpus else 1e-5) < 3


def test_stated_updates_scale_the_default_rate_and_a_stated_rate_stays():
    assert spec_of(ON_GPUS, samplesPerIteration=2048, updatesPerIteration=2).learner.learning_rate == 2e-6
    stated = {"learner": ON_GPUS["learner"] | {"learningRate": 1e-6}}
    assert spec_of(stated, samplesPerIteration=8192, maxStaleness=1).learner.learning_rate == 1e-6


def test_a_budget_per_prompt_keeps_the_rate_and_still_fits_ten_rows():
    spec = spec_of({"allocation": {"policy": "uniform", "samplesPerPrompt": 4}})
    assert (spec.algorithm.updates_per_iteration, spec.learner.learning_rate) == (16, 1e-5)
    assert fits_itself(spec, 9)
    assert fitted(spec, 9).algorithm.updates_per_iteration == 9
    assert not fits_itself(spec_of({}, updatesPerIteration=16), 9), "stated updates are not lowered"


@pytest.mark.parametrize(
    ("batch", "num_prompts", "rate", "is_refused"),
    [(4096, 222, None, True), (4096, 800, None, False), (4096, 222, 1e-6, False), (512, 50, None, False)],
)
def test_a_scaled_rate_is_refused_if_the_data_leaves_its_updates_small(batch, num_prompts, rate, is_refused):
    sections = {"learner": ON_GPUS["learner"] | ({"learningRate": rate} if rate else {})}
    problem, *_ = fitting_warnings(spec_of(sections, samplesPerIteration=batch, maxStaleness=2), num_prompts)
    assert problem.is_proved == is_refused
