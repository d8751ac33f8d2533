"""The real `gvm` commands, whose job runs in the lab, in a fork of this process.

The sampler notes every prompt and all weights that it gets. That is the truth against which the commands are checked,
and it does not depend on the run's records.
"""

import gc
import itertools
import json
import logging
import multiprocessing
import os
import sys
import tempfile
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest import mock

from safetensors.torch import load_file, save_file
from tests.support.lab.run import one_rank, run_around
from tests.support.lab.sampler import Row, Sampler
from tests.support.lab.sampler_app import Response
from torch import Tensor
from typer.testing import CliRunner

from gvm_api import env
from gvm_api.errors import InvalidInputError, SpecProblem
from gvm_api.load import InvalidJobError, load_job
from gvm_api.status import JobStatus
from gvm_checks.job_checks import STATIC_CHECKS
from gvm_cli.main import app
from gvm_cli.records import local_runs
from gvm_cli.run.local import LocalRun, RunFailedError
from gvm_host.model_source import locate
from gvm_runs.continuation import check_settings
from gvm_runs.directory import RunDirectory
from gvm_trainer.checkpoints import store
from gvm_trainer.factory.engine import build_engine
from gvm_trainer.process.stopping import StoppedError
from gvm_trainer.process.termination import as_invalid_input
from gvm_trainer.records.run_writer import Records, job_to_run

Weights = dict[str, Tensor]

EVALUATION_TEMPERATURE = 0.9
"""The temperature by which the sampler tells evaluation from training."""
AT_START = -1
"""As `kill_at`: before the learner has read anything."""
_KILLED, _SECONDS = 137, 600


@dataclass(frozen=True, kw_only=True, slots=True)
class Outcome:
    """What a command has printed, and what the sampler has seen meanwhile."""

    code: int
    stdout: str
    stderr: str
    log: str
    """The learner's warnings."""
    weights: dict[int, Weights]
    """By iteration."""
    trained: set[str]
    evaluated: set[str]


def gvm(*arguments: object, kill_at: int | None = None) -> Outcome:
    """Run a command. The learner is killed before it writes its record, checkpoint or link number `kill_at`."""
    with tempfile.TemporaryDirectory(prefix="gvm-seen-") as name:
        seen = Path(name)
        with (
            mock.patch.object(LocalRun, "execute", lambda local: _execute(local, seen, kill_at)),
            mock.patch("gvm_cli.run.command.write_report"),  # it takes longer than a whole sequence
            mock.patch("signal.signal"),
        ):
            words = list(map(str, arguments))
            result = CliRunner().invoke(app, words, env={STATIC_CHECKS: "1"}, catch_exceptions=False)

        def lines(file: str) -> list[str]:
            return (seen / file).read_text().splitlines() if (seen / file).exists() else []

        return Outcome(
            code=result.exit_code,
            stdout=result.stdout,
            stderr=result.stderr,
            log="\n".join(lines("warnings")),
            weights=_seen_weights(seen),
            trained=set(lines("trained")),
            evaluated=set(lines("evaluated")),
        )


def learner_pod(job_text: str, run_dir: Path) -> tuple[str, dict[int, Weights]]:
    """Run a learner as in a cluster. Returns its final message, and the weights that the sampler got by iteration."""
    with tempfile.TemporaryDirectory(prefix="gvm-seen-") as name:
        seen = Path(name)
        (seen / "job.yaml").write_text(job_text)
        with mock.patch.dict(os.environ, {env.TERMINATION_LOG: str(seen / "result")}):
            if _run_learner(seen / "job.yaml", run_dir, seen, seen / "log", None):
                raise RunFailedError((seen / "log").read_text())
        if (seen / "refusal").exists():
            return env.INVALID_INPUT + (seen / "refusal").read_text(), _seen_weights(seen)
        return (seen / "result").read_text(), _seen_weights(seen)


def _seen_weights(seen: Path) -> dict[int, Weights]:
    return {int(file.stem): load_file(file) for file in seen.glob("*.safetensors")}


def _run_learner(job_file: Path, run_dir: Path, seen: Path, log: Path, kill_at: int | None) -> int | None:
    learner = multiprocessing.get_context("fork").Process(target=_learn, args=(job_file, run_dir, seen, log, kill_at))
    learner.start()
    learner.join(_SECONDS)
    if learner.is_alive():
        learner.kill()
        raise RunFailedError(f"the learner did not end within {_SECONDS} s")
    return learner.exitcode


def _execute(local: LocalRun, seen: Path, kill_at: int | None) -> JobStatus:
    local_runs.write_job(local.run_dir, local.job)
    before = local_runs.read_status(local.run_dir)
    local_runs.write_status(local.run_dir, JobStatus(phase="Running"))
    log = RunDirectory(local.run_dir).log("learner-0")
    log.parent.mkdir(exist_ok=True)
    exit_code = _run_learner(local_runs.job_file(local.run_dir), local.run_dir, seen, log, kill_at)
    RunDirectory(local.run_dir).next_job.unlink(missing_ok=True)
    if exit_code == _KILLED:
        raise KeyboardInterrupt
    refusal = seen / "refusal"
    status = JobStatus(phase="Succeeded" if exit_code == 0 and not refusal.exists() else "Failed")
    local_runs.write_status(local.run_dir, before if refusal.exists() and before.phase == "Succeeded" else status)
    if refusal.exists():
        raise InvalidJobError([SpecProblem("", refusal.read_text())])
    if status.phase == "Failed":
        raise RunFailedError(" ".join(log.read_text().split()))
    return status


def _learn(job_file: Path, run_dir: Path, seen: Path, log: Path, kill_at: int | None) -> None:
    if kill_at == AT_START:
        os._exit(_KILLED)
    gc.disable()  # a collection would copy all pages of the parent
    sys.stdout = sys.stderr = log.open("w")
    for descriptor in (1, 2):
        os.dup2(sys.stdout.fileno(), descriptor)
    logging.basicConfig(filename=seen / "warnings", level=logging.WARNING, force=True)
    spec, writes = load_job(job_file, is_recorded=True).spec, itertools.count()
    os.environ |= {entry["name"]: entry["value"] for entry in spec.learner.env}

    def mortal(write: Callable[..., Any]) -> Callable[..., Any]:
        return lambda *arguments: os._exit(_KILLED) if next(writes) == kill_at else write(*arguments)

    for owner, name in ((Records, "write_metrics"), (store, "publish"), (store.Checkpoints, "prune")):
        setattr(owner, name, mortal(getattr(owner, name)))
    gang, sampler = one_rank(spec), _Witness(locate(spec.model).weights, seen)
    try:
        with as_invalid_input():
            check_settings(job_to_run(job_file, run_dir), RunDirectory(run_dir))
        run_around(gang, build_engine(spec, gang), sampler, job_file, run_dir.absolute())
    except StoppedError:
        os._exit(_KILLED)
    except InvalidInputError as error:
        (seen / "refusal").write_text(str(error))


class _Witness(Sampler):
    def __init__(self, path: str, seen: Path) -> None:
        super().__init__(path, end=json.loads(Path(path, "config.json").read_text())["eos_token_id"])
        self._seen = seen

    def load(self, weights: Iterable[tuple[str, Tensor]], version: int) -> int:
        num_bytes = super().load(weights, version)
        save_file(dict(self.model.named_parameters()), self._seen / f"{version}.safetensors")
        return num_bytes

    def draw(self, rows: Sequence[Row], *, max_tokens: int, temperature: float) -> list[Response]:
        with (self._seen / ("evaluated" if temperature == EVALUATION_TEMPERATURE else "trained")).open("a") as file:
            file.writelines(f"{list(row.prompt)}\n" for row in rows)
        return super().draw(rows, max_tokens=max_tokens, temperature=temperature)
