"""A `gvm run` whose processes are disturbed at given points, and which is started again whenever that ends it."""

import json
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from http.client import HTTPException
from pathlib import Path
from typing import Any, NamedTuple
from urllib.request import urlopen

import psutil
from benchmarks.chaos.points import FIRST_SYNC, JUDGE, RUNNER, SAVING, STORE, VICTIMS, VOLUME, Blow, Point
from benchmarks.chaos.services import Services
from benchmarks.chaos.victims import family, strike

from gvm_cli.records import local_runs
from gvm_cli.run.processes import segments_used_by
from gvm_runs.directory import RunDirectory

_POLL_SECONDS, _STAGE_POLL_SECONDS = 0.2, 0.02
_STAGE = re.compile(r'^gvm_stage\{.*stage="(\w+)"\} 1\.0$', re.MULTILINE)
_ITERATION = re.compile(r"^gvm_iteration\{.*\} (\d+)\.0$", re.MULTILINE)
_RESTING = "idle"
_PATIENCE_ITERATIONS = 2
"""Number of iterations after which a point no longer waits for its stage."""
_LONGEST_STALL_SECONDS = 900.0


class StuckError(RuntimeError):
    """The run made no progress, or ended in the wrong way."""


class Place(NamedTuple):
    """Position of the loop: the newest finished iteration (−1 before any), and the stage ("start" if unknown)."""

    iteration: int
    stage: str


@dataclass(kw_only=True, slots=True)
class DisturbedRun:
    """One run from its first start to its success.

    `temporary` is the directory for temporary files of its processes.
    """

    job: Path
    run_dir: Path
    temporary: Path
    services: Services | None = None
    hits: list[dict[str, Any]] = field(default_factory=list)
    """What was hit, where, and the seconds until the current and the next iteration were finished."""
    segments: set[str] = field(default_factory=set)
    """Shared memory segments that its processes used."""
    _runner: subprocess.Popen[bytes] = field(init=False)
    _was_hit: bool = False

    def finish(self, points: Sequence[Point]) -> None:
        """Run to the end, and disturb processes at these points, as far as the run reaches them.

        Raises:
            StuckError: the run stopped without being told to, or made no progress.
        """
        self._start()
        try:
            for point in points:
                if any(blow.is_lasting_freeze for blow in point.blows):  # silence only counts once it is Running
                    self._wait(lambda: local_runs.read_status(self.run_dir).phase == "Running" or None)
                place = self._await_stage(point.stage)
                if place is None:
                    break
                began = time.monotonic()
                runner = psutil.Process(self._runner.pid)
                self.segments |= segments_used_by(family(runner))
                met = [
                    *self._disturb_services(point.blows),
                    *strike([b for b in point.blows if b.victim in VICTIMS], runner),
                ]
                self._was_hit |= any(blow.victim == RUNNER and not blow.seconds for blow in met)
                self._await_more(place.iteration + 1)  # the signal may only take effect in the next iteration
                stall = round(time.monotonic() - began, 1)
                self.hits.append({**place._asdict(), "stall": stall, "blows": [asdict(blow) for blow in met]})
            self._wait(lambda: None)
        finally:
            self._runner.terminate()
            self._runner.wait()

    def _disturb_services(self, blows: Sequence[Blow]) -> list[Blow]:
        met = [blow for blow in blows if blow.victim in (JUDGE, STORE, VOLUME)]
        for blow in met:
            assert self.services is not None
            if blow.victim != VOLUME:
                self.services.interrupt(blow)
                continue
            self._runner.terminate()
            self._runner.wait()
            shutil.rmtree(self.run_dir)
            self._start()
        return met

    def _start(self) -> None:
        command = [sys.executable, "-m", "gvm_cli.main", "run", str(self.job), "--run-dir", str(self.run_dir)]
        command.append("--static")  # the dry run refuses the fast task, which a copy of the question solves
        with self.run_dir.with_suffix(".log").open("ab") as log:
            variables = {
                **os.environ,
                **(self.services.variables if self.services else {}),
                "TMPDIR": str(self.temporary),
            }
            self._runner = subprocess.Popen(command, env=variables, stdout=log, stderr=log)
        self._was_hit = False

    def _is_over(self) -> bool:
        """Whether the run has succeeded. If it was hit, it is started again."""
        code = self._runner.poll()
        if code and not self._was_hit:
            raise StuckError(f"gvm run ended with exit code {code}")
        if code:
            self._start()
        return code == 0

    def _wait[T](self, look: Callable[[], T | None], pause: float = _POLL_SECONDS) -> T | None:
        """Wait until `look` returns something, and return it. None if the run ends first."""
        done, since = -1, time.monotonic()
        while not self._is_over():
            if observation := look():
                return observation
            if self._num_done() > done:
                done, since = self._num_done(), time.monotonic()
            if time.monotonic() - since > _LONGEST_STALL_SECONDS:
                raise StuckError(f"no progress for {_LONGEST_STALL_SECONDS:g} s after iteration {done}")
            time.sleep(pause)
        return None

    def _await_stage(self, stage: str) -> Place | None:
        """Wait for the stage, or for any stage after some iterations without it. None if the run ends first."""
        first: list[int] = []

        def look() -> Place | None:
            place = self._place()
            if place.stage in ("start", _RESTING):
                return None
            first.append(place.iteration)
            is_late = stage == FIRST_SYNC or (stage != SAVING and place.iteration > first[0] + _PATIENCE_ITERATIONS)
            return place if place.stage == stage or is_late else None

        return self._wait(look, _STAGE_POLL_SECONDS)

    def _await_more(self, iteration: int) -> None:
        """Wait until an iteration after this one is finished, or the whole run."""
        self._wait(lambda: self._num_done() > iteration or self._has_succeeded() or None)

    def _has_succeeded(self) -> bool:
        """Whether the trained model exists. Only the report is written after it."""
        return local_runs.read_status(self.run_dir).phase == "Succeeded"

    def _num_done(self) -> int:
        """The newest recorded iteration, −1 before any."""
        file = RunDirectory(self.run_dir).metrics
        lines = file.read_text().split("\n")[:-1] if file.exists() else []
        return int(json.loads(lines[-1])["iteration"]) if lines else -1

    def _place(self) -> Place:
        """The current stage according to the learner's metrics."""
        with suppress(OSError, ValueError, StopIteration, HTTPException):
            groups = json.loads(RunDirectory(self.run_dir).targets.read_text())
            address = next(group["targets"][0] for group in groups if group["labels"]["process"] == "learner-0")
            with urlopen(f"http://{address}/metrics", timeout=1.0) as answer:
                text = answer.read().decode()
            stage, iteration = _STAGE.search(text), _ITERATION.search(text)
            return Place(int(iteration[1]) if iteration else -1, stage[1] if stage else _RESTING)
        return Place(self._num_done(), "start")
