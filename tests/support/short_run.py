"""A short real run: vLLM, allocator and DeepSpeed under `gvm run`, with Prometheus watching."""

import re
import time
from collections.abc import Iterator
from contextlib import nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml
from needed import HAS_PROMETHEUS
from open_ports import OpenPorts, watching_ports
from real_runs import ROOT, finish, short_job, start


@dataclass(frozen=True, kw_only=True)
class Run:
    """A run that has ended. `prometheus` is None on a machine that has none."""

    run_dir: Path
    output: str
    started: float
    prometheus: Any
    ports: OpenPorts
    num_iterations: int
    samples_per_iteration: int


def scrape_config(run_dir: Path) -> dict[str, Any]:
    """That of docs/metrics.md, for this run directory."""
    (block,) = re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/metrics.md").read_text(), flags=re.DOTALL)
    (config,) = yaml.safe_load(block)["scrape_configs"]
    (files,) = config["file_sd_configs"]
    files["files"] = [str(run_dir / Path(files["files"][0]).name)]
    files["refresh_interval"] = "1s"
    return dict(config)


@pytest.fixture(scope="session")
def run(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Run]:
    """GRPO with gvm_auto, and 128 prompts that all come back in every iteration."""
    yield from _watched_run(
        request,
        tmp_path_factory.mktemp("smoke"),
        dataset={"limit": 128},
        algorithm={"name": "grpo", "updatesPerIteration": 1},
        allocation={"policy": "gvm_auto"},
    )


@pytest.fixture(scope="session")
def raft_run(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Run]:
    """RAFT++ with gvm_auto, which has a predictor and replay."""
    folder = tmp_path_factory.mktemp("raft")
    yield from _watched_run(request, folder, dataset={}, algorithm={}, allocation={}, is_warm=True)


@pytest.fixture
def weighted_run(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Run]:
    """The recommended job for short responses."""
    algorithm, allocation = {"name": "grpo", "baseline": "weighted"}, {"policy": "gvm_auto"}
    yield from _watched_run(request, tmp_path, dataset={}, algorithm=algorithm, allocation=allocation, is_warm=True)


def _watched_run(request, folder, *, dataset, algorithm, allocation, is_warm=False) -> Iterator[Run]:
    run_dir, started = folder / "run", time.time()
    file = short_job(
        folder,
        "watched",
        dataset=dataset,
        algorithm={"maxIterations": 4, "promptsPerIteration": 128, **algorithm},
        allocation={"samplesPerPrompt": 0.5, **allocation},
        evaluation={"everyIterations": 1},
        learner={"reportTo": ["tensorboard"]},
    )
    watching = nullcontext()
    if HAS_PROMETHEUS:
        watching = request.getfixturevalue("run_prometheus")(folder, [scrape_config(run_dir)])
    with watching as prometheus:
        process = start(file, run_dir, is_warm=is_warm)
        with watching_ports(process.pid) as ports:
            output = finish(process, run_dir)
        yield Run(
            run_dir=run_dir,
            output=output,
            started=started,
            prometheus=prometheus,
            ports=ports,
            num_iterations=4,
            samples_per_iteration=64,
        )
