"""Three consecutive non-finite updates end the run, even across iterations. A finite update resets the count."""

import math

from gvm_trainer.engine.update_stats import UpdateStats
from gvm_trainer.steps.update import UpdateWatch, skipped_message


def updates(*losses: float) -> list[UpdateStats]:
    return [UpdateStats(loss=loss, grad_norm=abs(loss), learning_rate=1e-6, num_samples=4, means={}) for loss in losses]


def test_three_consecutive_non_finite_updates_end_the_run_across_iterations() -> None:
    watch = UpdateWatch()
    assert watch.fault(7, updates(-0.3, math.nan)) is None
    fault = watch.fault(8, updates(math.inf, math.nan, -0.3))
    assert fault is not None
    assert fault.startswith("spec.learner: 3 updates in a row had a loss or gradient that is NaN or infinite")
    assert "(iteration 8: loss nan, gradient norm nan)" in fault
    assert "lower learner.learningRate" in fault


def test_finite_update_resets_the_streak() -> None:
    watch = UpdateWatch()
    for iteration in range(4):
        assert watch.fault(iteration, updates(math.nan, math.nan, -0.3)) is None


def test_an_infinite_gradient_of_a_finite_loss_counts_too() -> None:
    overflow = UpdateStats(loss=-0.3, grad_norm=math.inf, learning_rate=1e-6, num_samples=4, means={})
    assert UpdateWatch().fault(1, [overflow] * 3) is not None


def test_skipped_updates_are_reported_with_their_count_only_if_there_are_any() -> None:
    assert skipped_message(3, updates(0.1, 0.2)) == ""
    expected = "iteration 3: 1 of 2 updates were skipped because their loss or gradient was NaN or infinite"
    assert skipped_message(3, updates(0.1, math.nan)) == expected
