"""A series of disturbed runs, and the log of their points and results."""

import itertools
import json
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from benchmarks.chaos.invariants import faults
from benchmarks.chaos.jobs import SCHEDULES, is_repeatable, num_ranks, write_job
from benchmarks.chaos.points import Point, draw_outage_points, draw_points
from benchmarks.chaos.run import DisturbedRun, StuckError
from benchmarks.chaos.services import Services

Record = dict[str, Any]
"""The entry of one run: seed, number and schedule, hits as in `DisturbedRun`, and faults, empty if all is well."""


_ROUNDING = 1e-5
"""Largest difference between final weights with vLLM. The last bits of its log-probabilities depend on which samples
share a batch."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Campaign:
    """Runs in one directory. The same seed and number give the same run."""

    folder: Path
    log: Path
    """One line per run. Several campaigns with different seeds can share it."""
    seed: int = 0
    on_vllm: bool = False
    iterations: int = 14
    points_per_run: int = 8
    schedules: Sequence[str] = SCHEDULES
    """The jobs that new runs take in turn. A run that is repeated keeps its own."""
    services: Services | None = None
    """With them, jobs have a judge and a mirror, and both have outages."""

    def records(self) -> list[Record]:
        """Entries of all calls so far."""
        return [json.loads(line) for line in self.log.read_text().splitlines()] if self.log.exists() else []

    def go_on(self, num_points: float, num_runs: float) -> Iterator[Record]:
        """Run until the jobs in `schedules` have this many points or runs, including those of earlier calls."""
        for number in itertools.count():
            done = self.records()
            hits = [len(record["hits"]) for record in done if record["schedule"] in self.schedules]
            if sum(hits) >= num_points or len(hits) >= num_runs:
                return
            if (self.seed, number) in [(record["seed"], record["run"]) for record in done]:
                continue
            record = self.disturb(number)
            self.log.parent.mkdir(parents=True, exist_ok=True)
            with self.log.open("a") as log:
                log.write(json.dumps(record) + "\n")
            yield record

    def disturb(self, number: int, points: list[Point] | None = None) -> Record:
        """One run with the points drawn for its number, or with other points.

        Its directory is kept if there are faults.
        """
        recorded = {record["run"]: record["schedule"] for record in self.records() if record["seed"] == self.seed}
        schedule = recorded.get(number, self.schedules[number % len(self.schedules)])
        if schedule not in SCHEDULES:
            raise ValueError(f"run {number} of seed {self.seed} had the retired job {schedule}; give another --seed")
        if points is None:
            seed, ranks = self.seed * 10**6 + number, num_ranks(schedule)
            if self.services is None:
                points = draw_points(seed, schedule=schedule, num_ranks=ranks, num_points=self.points_per_run)
            else:
                points = draw_outage_points(seed, num_ranks=ranks)
        undisturbed = self._undisturbed(schedule)
        run_dir = self.folder / f"{schedule}-{self.seed}-{number}"
        hits, wrong = self._run(schedule, run_dir, points, undisturbed)
        if not wrong:
            shutil.rmtree(run_dir)
        return {"seed": self.seed, "run": number, "schedule": schedule, "hits": hits, "faults": wrong}

    def _undisturbed(self, schedule: str) -> Path:
        run_dir = self.folder / f"{schedule}-undisturbed"
        if not (run_dir / "checkpoints" / "final").exists():
            _, wrong = self._run(schedule, run_dir, [], run_dir)
            assert not wrong, f"undisturbed: {wrong}"
        return run_dir

    def _run(
        self, schedule: str, run_dir: Path, points: list[Point], undisturbed: Path
    ) -> tuple[list[dict[str, Any]], list[str]]:
        shutil.rmtree(run_dir, ignore_errors=True)
        run_dir.parent.mkdir(parents=True, exist_ok=True)
        services, settings = self.services, None
        if services is not None:
            services.end_outages()
            settings = services.settings()
        job = write_job(self.folder, schedule, iterations=self.iterations, on_vllm=self.on_vllm, settings=settings)
        with tempfile.TemporaryDirectory(prefix="chaos-") as temporary:
            run = DisturbedRun(job=job, run_dir=run_dir, temporary=Path(temporary), services=services)
            try:
                run.finish(points)
            except StuckError as error:
                return run.hits, [str(error)]
            wrong = faults(
                run_dir,
                undisturbed,
                temporary=Path(temporary),
                segments=run.segments,
                tolerance=_ROUNDING if self.on_vllm else 0.0,
                is_repeatable=is_repeatable(schedule),
            )
            return run.hits, wrong + (services.mirror_faults(run_dir) if services else [])
