"""TRL's published runs are compared with our runs on the same seeds, from the same initial accuracy."""

import numpy as np
import pytest
from benchmarks.convergence.published import Record
from benchmarks.convergence.results import Curve, Result
from benchmarks.versus_trl.record import beside_trl, ceiling_table, trl_tables


def ours(accuracy):
    """A run of 100 seconds from .1, whose greedy accuracy goes from .2 to .3."""
    return Curve(*np.array([[0.1, accuracy], [0, 1000], [0, 100], [0, 16], [0, 5000], [0.2, 0.3]]))


def test_the_saving_is_trls_time_over_ours_to_its_accuracy_on_its_seeds() -> None:
    results = dict.fromkeys(["gvm", "gvm-weighted", "grpo-8"], Result(6e-4, [ours(0.9), ours(0.3), ours(0.3)]))
    runs = [{"seed": seed, "seconds": [150, 250], "tokens": 1000, "accuracy": 0.2, "greedy": 0.4} for seed in (8, 9)]
    both = beside_trl(runs, results, seeds=[7, 8, 9])
    assert both["gvm"].saving_over(both["TRL"], "seconds").estimate == pytest.approx(400 / 50)
    assert both["gvm"].saving_over(both["TRL"], "seconds", "greedy").estimate == 0
    assert "price" not in trl_tables(both)  # TRL does not count its prefilled and trained tokens


def test_a_ceiling_counts_only_its_stages() -> None:
    results = dict.fromkeys(["gvm", "gvm-weighted", "grpo-8"], Result(6e-4, [ours(0.3)]))
    both = beside_trl([{"seed": 7, "seconds": [400], "tokens": 1000, "accuracy": 0.2, "greedy": 0.4}], results, [7])
    seconds = {"main": 50, "train": 30, "sync": 20, "evaluate": 9, "checkpoint": 1, "total": 110}
    end = {"iteration": 1, "step": 16, "seconds": seconds, "eval": {"heldout": {"accuracy": 0.3}}}
    record = Record(design="gvm", seed=7, job={}, status={}, metrics=[{"iteration": 0, "step": 0}, end])
    table = ceiling_table(both, {f"{name}-7": record for name in results}, [7])
    assert table.splitlines()[2].replace("|", "").split() == ["gvm", "10.0×", "16.0×"]  # 400 / 40 and 400 / 25
