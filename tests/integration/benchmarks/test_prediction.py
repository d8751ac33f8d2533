"""The replay that measures the predictor, on problems whose truth is known."""

import numpy as np
import pytest
from benchmarks.prediction.record import Problem, Sample
from benchmarks.prediction.replay import Problems, replay
from benchmarks.prediction.table import gains

from gvm_tasks.datatypes.prompt import Prompt

pytestmark = pytest.mark.slow


def figures(lengths, num_correct):
    prompts = [Prompt(id=str(at), text="", token_ids=(0,) * length, answer=None) for at, length in enumerate(lengths)]
    problems = Problems(prompts=prompts, num_correct=num_correct.astype(float))
    return gains(problems, replay(problems, num_shuffles=1)).mean(axis=1)


def test_the_replay_finds_the_mixed_groups_that_a_length_gives_away():
    is_short = np.random.default_rng(0).random(400) < 0.5
    explained, chosen, best = figures(np.where(is_short, 5, 20), 2 * is_short)
    assert explained > 0.8
    assert best == pytest.approx(1 - is_short.mean(), abs=0.02)
    assert 0.4 < chosen < best


def test_the_replay_does_not_see_the_results_that_it_predicts():
    rng = np.random.default_rng(0)
    explained, chosen, _ = figures(rng.integers(5, 50, 400), 2 * rng.integers(2, size=400))
    assert explained < 0.02
    assert abs(chosen) < 0.02


@pytest.mark.parametrize(
    ("text", "is_correct"),
    [("So he has 1,200 cards.", True), (r"\boxed{1200} in 3 boxes", True), ("1200 - 5 = 1195", False), ("", False)],
)
def test_a_response_counts_by_its_declared_answer_or_its_last_number(text, is_correct):
    problem = Problem(id="1", source="own", prompt="How many cards?", answer="1200")
    assert Sample(text=text, num_tokens=1, is_truncated=False).is_correct(problem) == is_correct
