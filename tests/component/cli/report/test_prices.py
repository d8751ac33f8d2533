"""The prices that the report measures, in runs whose seconds per token are known."""

import re
from pathlib import Path

import pytest
import yaml
from cluster_in_memory import new_job

from gvm_api.iteration import IterationRecord
from gvm_api.load import validate_job
from gvm_api.spec import AllocationSpec
from gvm_cli.records.run import Run
from gvm_cli.report.prices import comparison


def run_of(*, training, overlaps=False, assumed=(0.2, 0.6), num_trained=600_000):
    """Three servers with two GPUs each take 0.6 ms of GPU time per token, and two learners train for `training` s."""
    sections = {
        "model": {"path": "m"},
        "dataset": {"path": "d"},
        "algorithm": {"maxStaleness": int(overlaps), "maxIterations": 3},
        "rollout": {"replicas": 3, "resources": {"limits": {"nvidia.com/gpu": 2}}},
        "learner": {
            "processesPerNode": 2,
            "gradientCheckpointing": False,
            "resources": {"limits": {"nvidia.com/gpu": 2}},
        },
    }
    lines = []
    for iteration, sampling in enumerate((200, 100, 0) if overlaps else (100, 100, 100), start=1):
        waited = max(0, sampling - training) if overlaps else sampling
        total = waited + training + 10 + 30
        lines.append(
            IterationRecord(
                iteration=iteration,
                num_servers=3,
                idle_rollout=1 - (sampling + 10 + 30) / total,
                seconds={"main": waited, "train": training, "sync": 10, "evaluate": 30, "total": total},
                work={"generated": 1_000_000, "trained": num_trained},
                prices={"prefilled": assumed[0], "trained": assumed[1]},
            )
        )
    job = validate_job(new_job("sums", **sections))
    return Run(directory=Path(), job=job, status=None, lines=tuple(lines), num_unreadable=0)


@pytest.mark.parametrize("overlaps", [False, True])
def test_prices_are_gpu_seconds_per_token_without_syncs_and_evaluations(overlaps):
    assert comparison(run_of(training=162, overlaps=overlaps)) == (  # 0.54 ms per trained token
        "Measured in GPU time, a trained token cost 0.9 generated ones and a prefilled token about 0.3. "
        "The run assumed 0.6 and 0.2."
    )


@pytest.mark.parametrize(
    ("training", "assumed", "real"), [(27, (0.2, 0.6), 0.15), (270, (0.2, 0.6), 1.5), (27, (0, 0), 0.15)]
)
def test_prices_that_are_off_by_more_than_a_factor_of_two_get_a_setting_that_a_job_accepts(training, assumed, real):
    setting = re.search(r"set allocation\.(prices: \{.*\})", comparison(run_of(training=training, assumed=assumed)))
    prices = AllocationSpec.model_validate(yaml.safe_load(setting[1])).prices
    assert (prices.prefilled, prices.trained) == pytest.approx((real / 3, real))


def test_a_run_that_trained_on_nothing_has_no_real_prices():
    assert comparison(run_of(training=1, num_trained=0)) == ""
