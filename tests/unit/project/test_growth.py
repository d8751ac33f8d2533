"""The rule by which `make soak` judges a series."""

import runpy
from pathlib import Path

import numpy as np
import pytest

GROWTH = runpy.run_path(str(Path(__file__).parents[2] / "e2e/growth.py"))
TIME = np.linspace(0, 1, 200)


def share_that_grows(truth):
    """Of runs on a node whose other pods take up to half of the processor, in bursts."""
    generator = np.random.default_rng(0)
    loads = [np.repeat(generator.choice([1, 1, 1.5, 2], 40), 5) * generator.uniform(1, 1.05, 200) for _ in range(200)]
    return np.mean([GROWTH["keeps_growing"](list(truth * load), 0.1) for load in loads])


@pytest.mark.parametrize("truth", [np.ones(200), np.minimum(1 + 10 * TIME, 2)])
def test_load_and_warming_up_rarely_pass_for_growth(truth):
    assert share_that_grows(truth) < 0.05


def test_a_single_step_is_no_growth():
    assert not GROWTH["keeps_growing"](list(1.0 + (TIME > 0.6)), 0.0)


def test_caches_that_fill_are_no_growth():
    memory = np.interp(TIME, [0, 0.275, 0.525, 0.7], [70, 85, 92, 94])
    assert GROWTH["levels"](list(memory)) == pytest.approx([85, 92, 94], abs=0.1)
    assert not GROWTH["keeps_growing"](list(memory), 0.01)


@pytest.mark.parametrize("start", [85, 40])
@pytest.mark.parametrize("leak_per_quarter", [1.2, 2, 20])
def test_a_leak_is_found_also_behind_caches_that_fill(start, leak_per_quarter):
    memory = np.interp(TIME, [0, 0.5], [start, 85]) + 4 * leak_per_quarter * TIME
    assert GROWTH["keeps_growing"](list(memory), 0.01)


def test_a_leak_in_even_steps_is_found_although_the_last_quarter_has_none():
    assert GROWTH["keeps_growing"](list(20 + np.arange(200) // 50), 0.0)


def test_steady_growth_is_found_under_load():
    assert share_that_grows(1 + TIME) > 0.8


def test_too_few_values_are_not_judged():
    with pytest.raises(ValueError, match="too few"):
        GROWTH["keeps_growing"]([1, 2, 3], 0.3)


@pytest.mark.parametrize(("leaked", "low", "high"), [(0, 0, 0.02), (15, 0.9, 1)])
def test_connections_that_come_and_go_are_no_leak_and_hide_none(leaked, low, high):
    """Of 61 measurements. A socket in every five iterations is 15 within the shorter phase of a soak."""
    generator = np.random.default_rng(0)
    runs = 110 + generator.integers(0, 6, (400, 61)) + np.floor(np.linspace(0, leaked, 61))
    assert low <= np.mean([GROWTH["keeps_growing"](list(run), 0.0) for run in runs]) <= high
