"""How long all GPUs of a job wait for rank 0 and the allocator in each iteration, and how long rank 0 stalls them.

    python -m benchmarks.planning JOB_FILE [--gpu H100] [--response-tokens 800] [--iterations 5] [--json]

Loop, data, tokenizer, predictor, allocator and records are real. Learner and servers are stand-ins that take the time
that `gvm plan` gives their stages, so the model's folder needs no weights. The learner calls tiny torch operations
without a pause, like one that is bound by launching kernels, so it needs a core of its own. Hidden states are free, and
responses have two tokens. They are judged beside sampling in a real run, so the servers count as busy until then.

    wait      time in which neither works, from the second iteration's update to the last one's
    stall     time within the updates of those iterations in which the learner's thread does not run
    rival     processor time of the other threads meanwhile, including those of the servers' stand-in. A busy machine
              inflates wait and stall, but hardly this
"""

import argparse
import gc
import json
import resource
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from typing import Any
from unittest import mock

import numpy as np
import torch
from benchmarks.figures import spread, tell
from tests.support.job_files import set_fields
from tests.support.lab import stand_ins

from gvm_api import yaml_format
from gvm_api.cost import prices_of
from gvm_api.load import load_job
from gvm_checks.plan import remembered
from gvm_checks.plan.estimate import Estimate
from gvm_checks.plan.model_shape import model_shape
from gvm_checks.plan.workload import default_assumptions
from gvm_runs.directory import RunDirectory
from gvm_tasks.datatypes.samples import TrainingSample
from gvm_trainer.checkpoints import prices
from gvm_trainer.engine.update_stats import UpdateStats
from gvm_trainer.method.schedules.sequential import Sequential

Interval = tuple[float, float]


class _Learner(stand_ins.Learner):
    """Does not read its samples, which would take longer than the work that is measured."""

    def update(self, samples: Sequence[TrainingSample], position: int, *rest: Any) -> UpdateStats:
        return replace(super().update((), position, *rest), for_baseline=np.ones(len(samples)))

    def prompt_features(self, prompts: Sequence[tuple[int, ...]]) -> np.ndarray:
        return np.random.default_rng(0).standard_normal((len(prompts), 256), np.float32)


def measure(file: Path, planned: Estimate, num_iterations: int) -> dict[str, Any]:
    """The seconds of waiting in each iteration, and what the run itself recorded for its allocation."""
    spec, seconds = load_job(file).spec, {stage.name: stage.seconds for stage in planned.stages}
    busy, updates, drawn = list[Interval](), list[float](), list[float]()
    hindrances: list[tuple[float, float]] = []

    def work(duration: float) -> None:
        began = time.perf_counter()
        time.sleep(duration)
        busy.append((began, time.perf_counter()))

    def load() -> None:
        if not busy:
            gc.freeze()  # as the learner does before its first sync
        work(seconds["weight sync"])

    def update() -> None:
        began, own, of_all, value = time.perf_counter(), time.thread_time(), time.process_time(), torch.zeros(1)
        while time.perf_counter() - began < seconds["training"] / spec.algorithm.updates_per_iteration:
            value.add_(1)
        ended, own = time.perf_counter(), time.thread_time() - own
        busy.append((began, ended))
        updates.append(began)
        hindrances.append((ended - began - own, time.process_time() - of_all - own))

    sample = Sequential.sample

    async def sample_and_judge(schedule: Sequential, plan: Any) -> Any:
        batch = await sample(schedule, plan)
        busy.append((drawn[-1], time.perf_counter()))  # the stand-in's responses all arrive at the end
        return batch

    def draw(num: int) -> None:
        work(seconds["sampling"] * num / planned.work.num_samples)
        drawn.append(time.perf_counter())

    stages: dict[str, Callable[..., None]] = {
        "update": update,
        "draw": draw,
        "load": load,
    }
    with (
        tempfile.TemporaryDirectory() as folder,
        mock.patch.object(stand_ins, "Learner", _Learner),
        mock.patch.object(Sequential, "sample", sample_and_judge),
        mock.patch.object(stand_ins, "UPDATES", spec.algorithm.updates_per_iteration),
        mock.patch.object(prices, "prices_of", lambda _, config: prices_of(spec, config)),
    ):
        stand_ins.run(_job_for_stand_ins(file, Path(folder), num_iterations), Path(folder, "run"), **stages)
        records = RunDirectory(Path(folder, "run")).read_metrics().records[2:-1]
    starts = updates[:: spec.algorithm.updates_per_iteration][1:]
    waits = [_uncovered(iteration, busy) for iteration in pairwise(starts)]
    stalls, rivals = np.reshape(hindrances, (num_iterations, -1, 2)).sum(axis=1)[1:-1].T
    return {
        "planned_seconds": round(planned.seconds, 1),
        "wait_seconds": spread(waits),
        "stall_seconds": spread(stalls.tolist()),
        "rival_seconds": spread(rivals.tolist()),
        "wait_and_stall_percent": round(100 * float(np.mean(waits) + stalls.mean()) / planned.seconds, 1),
        "recorded_allocation_seconds": spread([line.stage_seconds("plan") or 0.0 for line in records]),
        "peak_megabytes": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024,
    }


def _uncovered(whole: Interval, parts: Sequence[Interval]) -> float:
    """How much of an interval lies in none of the parts."""
    (reached, end), uncovered = whole, 0.0
    for start, stop in sorted(part for part in parts if part[0] < end):
        uncovered, reached = uncovered + max(start - reached, 0.0), max(reached, stop)
    return uncovered + max(end - reached, 0.0)


def _job_for_stand_ins(file: Path, folder: Path, num_iterations: int) -> Path:
    """The job with the defaults that it has on GPUs, for one process on a CPU."""
    job = load_job(file).model_dump(mode="json", exclude_none=True)
    sizes = {"algorithm.maxIterations": num_iterations, "learner.processesPerNode": 1, "rollout.replicas": 1}
    sizes |= {"learner.replicas": 1, "learner.reduceOncePerUpdate": False}
    without = {
        "evaluation": {"datasets": []},
        "rollout.resources": {},
        "learner.resources": {},
        "rollout.colocate": False,
        "weightSync": {},
    }
    set_fields(
        job["spec"], sizes | without | {"reward": {"type": "regex", "pattern": stand_ins.ACCEPTED, "workers": 1}}
    )
    (folder / "job.yaml").write_text(yaml_format.dump(job))
    return folder / "job.yaml"


def _planned(file: Path, gpu: str, response_tokens: int) -> Estimate:
    job = load_job(file)
    shape = model_shape(json.loads(Path(job.spec.model.path, "config.json").read_text()))
    usual = default_assumptions(job.spec)
    noted = remembered.mean_tokens(job, remembered.PROMPT_TOKENS, limit=job.spec.dataset.max_prompt_tokens)
    assumed = replace(usual, prompt_tokens=noted or usual.prompt_tokens, response_tokens=response_tokens)
    return Estimate(job, shape, gpu, assumed)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("job", type=Path)
    parser.add_argument("--gpu", default="H100")
    parser.add_argument("--response-tokens", type=int, default=800, help="for the planned times")
    parser.add_argument("--iterations", type=int, default=5, help="at least 4")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    planned = _planned(options.job, options.gpu, options.response_tokens)
    tell({"benchmark": "planning"} | measure(options.job, planned, options.iterations), as_json=options.json)


if __name__ == "__main__":
    main()
