"""The cost of monitoring: CPU seconds of records, metrics, trackers, scrapes and an open page.

    python -m benchmarks.observability [RUN_DIR] [--json]

Takes a finished run (by default it makes one: the arithmetic example with 6 iterations), passes its iterations through
the code that writes and serves them, and counts the CPU seconds. These are the learner's work in each iteration
(samples as Parquet and JSON, the record, metrics, TensorBoard), its report to the allocator every second, a scrape of
learner and allocator every 15 s, and the live page's requests every 2 s. `share` is the sum divided by the run's
duration without evaluations, as a share of one core. Comparing whole runs with and without monitoring shows nothing,
because equal runs on a shared machine differ by more.
"""

import argparse
import json
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import httpx
import numpy as np
import pyarrow.parquet as pq
import uvicorn
import yaml

from gvm_allocator.app import create_app
from gvm_allocator.service.store import Store
from gvm_api import wire
from gvm_api.cost import GPU_LIKE
from gvm_api.iteration import IterationRecord
from gvm_api.load import load_job
from gvm_api.progress import Progress
from gvm_cli.records.run_directory import read_metrics
from gvm_cli.run.ports import free_ports
from gvm_metrics.registry import Registry
from gvm_trainer.allocation.client import AllocatorClient
from gvm_trainer.records.prometheus import LearnerMetrics
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.records.run_directory import Records
from gvm_trainer.records.trackers import open_trackers
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.samples import Group, PlanFigures, Prompt, Rollout, Variances
from gvm_trainer.schedules.two_stage.schedule import groups_with_plan

SCRAPE_SECONDS, POLL_SECONDS, PROGRESS_SECONDS = 15.0, 2.0, 1.0
TOKEN = "benchmark"
Costs = defaultdict[str, list[float]]


def make_run(folder: Path, *, iterations: int = 6) -> Path:
    """Run the example."""
    job = yaml.safe_load(Path("examples/arithmetic.yaml").read_text())
    job["spec"]["algorithm"]["maxIterations"] = iterations
    file, run_dir = folder / "job.yaml", folder / "run"
    file.write_text(yaml.safe_dump(job, sort_keys=False))
    command = [sys.executable, "-m", "gvm_cli.main", "run", str(file), "--run-dir", str(run_dir), "--quiet"]
    subprocess.run(command, check=True, stdout=sys.stderr)
    return run_dir


@contextmanager
def counted(costs: Costs, purpose: str) -> Iterator[None]:
    """Count the CPU seconds of all threads in the block."""
    begun = time.process_time()
    yield
    costs[purpose].append(time.process_time() - begun)


def read_iteration(run_dir: Path, iteration: int) -> tuple[list[Group], PlanFigures]:
    """An iteration's samples and plan, as in the loop."""
    plan = json.loads((run_dir / f"plans/{iteration:06}.json").read_text())
    samples: dict[str, list[Rollout]] = {prompt_id: [] for prompt_id in plan["prompt_ids"]}
    prompts: dict[str, Prompt] = {i: Prompt(id=i, text="", token_ids=(1,), answer="") for i in plan["prompt_ids"]}
    for row in pq.read_table(run_dir / f"samples/{iteration:06}.parquet").to_pylist():
        prompts[row["prompt_id"]] = Prompt(
            id=row["prompt_id"], text=row["prompt"], token_ids=(1,), answer=row["answer"]
        )
        rollout = Rollout(
            prompt_id=row["prompt_id"],
            stage=row["stage"],
            index=row["index"],
            token_ids=np.array(row["token_ids"], np.int32),
            logprobs=np.zeros(row["num_tokens"], np.float32),
            loss_mask=np.ones(row["num_tokens"], np.bool_),
            reward=row["reward"],
            outcome=row["outcome"],
            text=row["completion"],
            finish_reason=row["finish_reason"],
            policy_version=row["policy_version"],
        )
        samples[row["prompt_id"]].append(rollout)
    fixed_plan = wire.Plan(
        policy=plan["policy"],
        prompt_ids=tuple(plan["prompt_ids"]),
        sample_sizes=tuple(plan["sample_sizes"]),
        accept_rates=tuple(plan["accept_rates"]),
        grad_norms=tuple(plan["grad_norms"]),
        num_observed=(0,) * len(plan["prompt_ids"]),
        predicted_variance=1.0,
        predicted_variance_uniform=1.0,
        num_at_floor=0,
        num_at_cap=0,
    )
    groups = [Group(prompt=prompt, rollouts=tuple(samples[prompt.id])) for prompt in prompts.values()]
    return groups_with_plan(groups, fixed_plan), PlanFigures(
        policy=fixed_plan.policy, predicted_variance=Variances(plan=1.0, uniform=1.0)
    )


def learner_side(run_dir: Path, folder: Path, lines: list[IterationRecord], costs: Costs) -> Registry:
    """Write every iteration of a run again, like its learner. Returns the metrics."""
    job = load_job(run_dir / "job.yaml")
    job = job.model_copy(
        update={
            "spec": job.spec.model_copy(
                update={"learner": job.spec.learner.model_copy(update={"report_to": ("tensorboard",)})}
            )
        }
    )
    records, measures = Records(folder, saves_samples=True), LearnerMetrics(job)
    records.keep_job(run_dir / "job.yaml")
    trackers = open_trackers(job, folder)
    reporter = Reporter(
        max_iterations=job.spec.algorithm.max_iterations,
        learner_id="",
        allocator=AllocatorClient("http://unused", job="unused", token=TOKEN, timeout_seconds=1.0),
        client=RolloutClient(
            ["http://unused"],
            max_tokens=1,
            concurrency=1,
            timeout_seconds=1.0,
            retries=0,
        ),
        records=records,
        metrics=measures,
        trackers=trackers,
        prices=GPU_LIKE,
    )
    for line in lines:
        lengths: list[int] = []
        if line.iteration:
            groups, figures = read_iteration(run_dir, line.iteration)
            lengths = [len(s.token_ids) for group in groups for s in group.rollouts]
            records.write_plan(line.iteration, figures, groups)
            with counted(costs, "samples"):
                records.write_samples(line.iteration, groups)
        with counted(costs, "line, metrics, TensorBoard"):
            reporter.write(line, lengths)
        with counted(costs, "scrape of the learner"):
            measures.registry.render()
    trackers.close()
    return measures.registry


@contextmanager
def served(folder: Path) -> Iterator[str]:
    """The allocator with a run directory. Yields the job's address."""
    (port,) = free_ports(1)
    with closing(Store(folder / "allocator.sqlite")) as store:
        config = uvicorn.Config(create_app(store, TOKEN, run_dir=folder), port=port, log_level="warning")
        server = uvicorn.Server(config)
        thread = threading.Thread(target=server.run)
        thread.start()
        while not server.started:
            time.sleep(0.01)
        try:
            yield f"http://127.0.0.1:{port}"
        finally:
            server.should_exit = True
            thread.join()


def allocator_side(run_dir: Path, folder: Path, costs: Costs, *, repeats: int = 50) -> None:
    """Send the requests of the learner, Prometheus and an open page. Client and server both count."""
    job = load_job(run_dir / "job.yaml")
    name = job.metadata.name
    headers = {"Authorization": f"Bearer {TOKEN}"}
    progress = Progress(phase="Running", stage="main", stage_fraction=0.5, iteration=1, max_iterations=2)
    with served(folder) as address, httpx.Client(headers=headers, timeout=30.0, trust_env=False) as http:
        allocation = wire.RegisterJob(allocation=job.spec.allocation).model_dump_json()
        http.put(f"{address}/v1/jobs/{name}", content=allocation).raise_for_status()
        run = f"{address}/v1/jobs/{name}/run"
        newest = max(line.iteration for line in http.get(run).json()["lines"])
        asks: dict[str, Callable[[], httpx.Response]] = {
            "report of progress": lambda: http.put(
                f"{address}/v1/jobs/{name}/progress", content=progress.model_dump_json()
            ),
            "page, nothing new": lambda: http.get(run, params={"after": newest}),
            "page, a new iteration": lambda: http.get(run, params={"after": newest - 1}),
            "page, plan": lambda: http.get(f"{run}/plan"),
            "page, samples": lambda: http.get(f"{run}/samples"),
            "scrape of the allocator": lambda: http.get(f"{address}/metrics"),
        }
        for purpose, ask in asks.items():
            ask().raise_for_status()
            for _ in range(repeats):
                with counted(costs, purpose):
                    ask()


def total_seconds(costs: Costs, num_iterations: int, seconds: float) -> dict[str, float]:
    """CPU seconds of a whole run, by purpose."""
    mean_seconds = {purpose: statistics.fmean(values) for purpose, values in costs.items()}
    times = dict.fromkeys(mean_seconds, float(num_iterations)) | {
        "report of progress": seconds / PROGRESS_SECONDS,
        "page, nothing new": seconds / POLL_SECONDS,
        "scrape of the learner": seconds / SCRAPE_SECONDS,
        "scrape of the allocator": seconds / SCRAPE_SECONDS,
    }
    return {purpose: mean_seconds[purpose] * times[purpose] for purpose in mean_seconds}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("run_dir", nargs="?", type=Path, help="a finished run; default: make one")
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    options = parser.parse_args()
    costs: Costs = defaultdict(list)
    with tempfile.TemporaryDirectory() as folder:
        run_dir = options.run_dir or make_run(Path(folder))
        lines = read_metrics(run_dir)
        copy = Path(folder) / load_job(run_dir / "job.yaml").metadata.name
        learner_side(run_dir, copy, lines, costs)
        allocator_side(run_dir, copy, costs)
    trained = [line for line in lines if line.iteration]
    seconds = sum((line.stage_seconds("total") or 0) - (line.stage_seconds("evaluate") or 0) for line in trained)
    spent = total_seconds(costs, len(trained), seconds)
    result = {
        "benchmark": "observability",
        "iterations": len(trained),
        "iteration_seconds": seconds / len(trained),
        "milliseconds": {purpose: 1000 * statistics.fmean(values) for purpose, values in costs.items()},
        "range_milliseconds": {purpose: [1000 * min(v), 1000 * max(v)] for purpose, v in costs.items()},
        "shares": {purpose: value / seconds for purpose, value in spent.items()},
        "share": sum(spent.values()) / seconds,
    }
    if options.json:
        print(json.dumps(result))
        return
    print(f"{'':<28} {'ms each (range)':>26} {'share of a core':>16}")
    for purpose, values in costs.items():
        spread = f"{1000 * statistics.fmean(values):.2f} ({1000 * min(values):.2f} to {1000 * max(values):.2f})"
        print(f"{purpose:<28} {spread:>26} {spent[purpose] / seconds:>16.3%}")
    print(f"{'all of it':<28} {'':>26} {sum(spent.values()) / seconds:>16.3%}")


if __name__ == "__main__":
    main()
