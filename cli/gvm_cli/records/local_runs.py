"""The run directories of `gvm run`: which one a run uses, whether it resumes, and the files at the top."""

import fcntl
import json
import re
import shlex
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import IO

from pydantic import ValidationError

from gvm_api import yaml_format
from gvm_api.errors import SpecError, SpecProblem
from gvm_api.iteration import IterationRecord
from gvm_api.job_file.changes import ON_RESUME, Change, as_in_job, differences
from gvm_api.job_file.resolution import check_fits, resolve
from gvm_api.load import InvalidJobError, one_line
from gvm_api.paths import with_value
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import TERMINAL, JobStatus
from gvm_cli.terminal import invalid_job
from gvm_operator.children import manifests
from gvm_runs.adjustments import is_adjustable
from gvm_runs.continuation import route_through_export
from gvm_runs.directory import RunDirectory, replace_file
from gvm_runs.models import RunModels


@dataclass(frozen=True, kw_only=True, slots=True)
class Choice:
    """The directory of a run."""

    path: Path
    resumes: bool
    why: str = ""
    """Completes the message that names the directory, e.g. ", which failed"."""


def choose(base: Path, *, job: GVMTrainingJob, fresh: bool, is_named: bool = False) -> Choice:
    """Choose the directory for a run that was requested at `base`, and decide whether it resumes.

    The newest of base, base-2, base-3, … with a run of this job is resumed if it did not succeed. If it did, or if the
    job file was changed before the first iteration was completed, a new directory next to it is used. Directories
    without a run count as free. With `is_named` the user has named `base`, so an interrupted run there is resumed even
    if a newer one succeeded.

    Raises:
        InvalidJobError: the newest run's files cannot be read, or they belong to a different job.
    """
    base = base if base.name not in ("", "..") else base.resolve()  # "." has no name to which a number could be added
    job_names = {n: _job_name(_numbered_path(base, n)) for n in _numbers(base) if _holds_run(_numbered_path(base, n))}
    numbers_of_job = [n for n, name in job_names.items() if name == job.metadata.name]
    beside = _numbered_path(base, max(job_names, default=0) + 1)
    if not fresh:
        _check_readable(base, job_names, after=max(numbers_of_job, default=0))
    if not numbers_of_job:
        return Choice(path=beside, resumes=False)
    newest = _numbered_path(base, numbers_of_job[-1])
    if fresh:
        return Choice(path=beside, resumes=False, why=f", next to {newest} (--new)")
    status = read_status(newest)
    if status.has_finished:
        if is_named and 1 in numbers_of_job and _first_unfinished([base]) and not changes(job, job_to_resume(base)):
            return Choice(path=base, resumes=True, why=", which was interrupted")
        left = _first_unfinished([_numbered_path(base, n) for n in reversed(numbers_of_job)])
        remark = f" (to train it further with its own settings: gvm resume {newest} --set algorithm.maxIterations=N)"
        remark += f" (to resume {left}, which did not succeed, use --run-dir {left})" if left else ""
        return Choice(path=beside, resumes=False, why=f", next to {newest}, which {_outcome(status)}{remark}")
    if not _has_trained(newest) and (changed := _changes_before_training(job, job_to_resume(newest))):
        lock(newest).close()
        fields = ", ".join(change.field for change in changed)
        why = f", next to {newest}, which had no iteration yet, because the job file changed ({one_line(fields, 200)})"
        return Choice(path=beside, resumes=False, why=why)
    return Choice(path=newest, resumes=True, why=f", which {_outcome(status)}")


def find_run(base: Path, *, job: GVMTrainingJob, is_named: bool) -> Path | None:
    """The run of a job file: that in `base` if the user has named it, else the newest with a checkpoint."""
    run_dirs = [base] if is_named else [_numbered_path(base, number) for number in reversed(_numbers(base))]
    of_job = (RunDirectory(path) for path in run_dirs if _job_name(path) == job.metadata.name)
    return next((run.path for run in of_job if run.find_checkpoints() or run.final_model.exists()), None)


def choose_to_continue(path: Path, *, job: GVMTrainingJob) -> Choice:
    """The run in this directory. It starts over if it ended before its first checkpoint.

    Raises:
        InvalidJobError: it is another job's, or starting over would replace its trained model.
    """
    run, status = RunDirectory(path), read_status(path)
    if _job_name(path) != job.metadata.name:
        raise invalid_job("metadata.name", "cannot change while a run continues", "change it back")
    if not run.find_checkpoints() and (status.has_finished or run.final_model.exists()):
        raise invalid_job(str(path), "has no checkpoint left", "start a new run from its model")
    return Choice(path=path, resumes=True, why=f", which {_outcome(status)}")


def _outcome(status: JobStatus) -> str:
    if status.has_ended_without_model:
        return "has no good model"
    return status.heading.lower() if status.phase in TERMINAL else "was interrupted"


def _first_unfinished(run_dirs: Sequence[Path]) -> Path | None:
    """The first run that did not succeed and has something to resume."""
    return next((path for path in run_dirs if not read_status(path).has_finished and _has_trained(path)), None)


def _check_readable(base: Path, job_names: Mapping[int, str | None], *, after: int) -> None:
    for number in (n for n, name in job_names.items() if name is None and n > after):
        file = RunDirectory(_numbered_path(base, number)).job
        fault = "is not a job file" if file.exists() else "is missing"
        fix = "copy the run's own job file to this place to resume it, or start anew with gvm run FILE --new"
        raise invalid_job(str(file), f"{fault}, so it is unclear whether the run there can be resumed", fix)


def _holds_run(run_dir: Path) -> bool:
    """Whether the directory contains parts of a run. Without a job file it is unknown which, so it is not used."""
    run = RunDirectory(run_dir)
    return any(path.exists() for path in (run.job, run.status, run.metrics, run.checkpoints))


def _has_trained(run_dir: Path) -> bool:
    """Whether there is anything to lose: a training record or a checkpoint."""
    return len(read_metrics(run_dir)) > 1 or any(RunDirectory(run_dir).checkpoints.glob("*"))


def _numbers(base: Path) -> list[int]:
    """The existing ones among base (1), base-2 (2), …, ascending."""
    form = re.compile(re.escape(base.name) + r"-([1-9][0-9]*)")
    siblings = base.parent.iterdir() if base.parent.is_dir() else ()
    suffixes = {int(match[1]) for path in siblings if (match := form.fullmatch(path.name))}
    return sorted((suffixes - {1}) | ({1} if base.exists() else set()))


def _job_name(run_dir: Path) -> str | None:
    """The name in a job file, which need not be a valid job. None if it cannot be read."""
    try:
        return str(yaml_format.load_all(RunDirectory(run_dir).job.read_text(encoding="utf-8"))[0]["metadata"]["name"])
    except OSError, ValueError, LookupError, TypeError:
        return None


def _numbered_path(base: Path, number: int) -> Path:
    return base if number == 1 else base.with_name(f"{base.name}-{number}")


def lock(run_dir: Path) -> IO[str]:
    """Lock the run directory until the returned file is closed, which also happens in a crash.

    Raises:
        InvalidJobError: another run has locked it, or it is not writable.
    """
    try:
        run_dir.mkdir(parents=True, exist_ok=True)
        tempfile.TemporaryFile(dir=run_dir).close()  # the lock file may already exist
        file = RunDirectory(run_dir).lock.open("w")
    except OSError as error:
        raise invalid_job(
            "--run-dir", f"{run_dir} cannot be written ({error.strerror})", "choose another directory"
        ) from error
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        file.close()
        raise invalid_job(
            "--run-dir", f"{run_dir} is in use by another run", "wait for it, or choose another directory"
        ) from error
    return file


def check_same_job(
    job: GVMTrainingJob,
    run_dir: Path,
    is_allowed: Callable[[Change], bool] = lambda _: False,
    *,
    is_recorded_job: bool = False,
) -> GVMTrainingJob:
    """Check that the job has not changed since the run started, except for its length. Returns the job to resume.

    `is_allowed` says whether a change may be made all the same, such as a new path for the same input.
    `is_recorded_job` says that the job comes from `gvm resume`, and not from a file.

    Raises:
        InvalidJobError: the spec differs. The message has one line per field.
    """
    recorded = job_to_resume(run_dir)
    problems = [
        SpecProblem(
            change.field,
            f"{_difference(change)} in {run_dir}, which would be resumed",
            _ways_on(change, shlex.quote(str(run_dir)), is_recorded_job=is_recorded_job),
        )
        for change in changes(job, recorded)
        if not is_allowed(change)
    ]
    if problems:
        raise InvalidJobError(problems)
    continued = as_it_continues(job, run_dir)
    try:
        check_fits(continued.spec, recorded.spec)
    except SpecError as error:
        raise InvalidJobError([error.problem]) from error
    return continued


def _ways_on(change: Change, run: str, *, is_recorded_job: bool) -> str:
    other = f"to train its model with the new value, {route_through_export(run)}"
    if is_recorded_job:
        return f"a run cannot change this, so leave out that --set; {other}"
    if is_adjustable(change.field):
        setting = f"{change.field.removeprefix('spec.')}={as_in_job(change.now)}"
        other = f"to continue with the file's value, give gvm resume --set {setting}"
    return f"change it back, continue with gvm resume {run}, or start anew with gvm run FILE --new; {other}"


def _difference(change: Change) -> str:
    if change.now == change.before:  # both are hidden
        return "differs from its text"
    return " differs from ".join(one_line(as_in_job(value), 140) for value in (change.now, change.before))


def as_it_continues(job: GVMTrainingJob, run_dir: Path) -> GVMTrainingJob:
    """The job with the run's recorded values in its unset fields. A run that has not trained yet keeps nothing."""
    return resolve(job, job_to_resume(run_dir) if _has_trained(run_dir) else None)


def job_to_resume(run_dir: Path) -> GVMTrainingJob:
    """The job that the run recorded. Raises InvalidJobError if it cannot be read."""
    try:
        return RunDirectory(run_dir).read_job()
    except InvalidJobError as error:
        fix = "it cannot be resumed; start anew with gvm run FILE --new"
        raise InvalidJobError(
            [replace(each, fix="; ".join(filter(None, [each.fix, fix]))) for each in error.errors]
        ) from error


def changes(job: GVMTrainingJob, recorded: GVMTrainingJob) -> list[Change]:
    """The changes with which the job would not continue the recorded run."""
    return _changes_as_written(resolve(job, recorded), recorded)


def _changes_before_training(job: GVMTrainingJob, recorded: GVMTrainingJob) -> list[Change]:
    """No value is kept yet, but the record may already have what the data has decided about the evaluation sets."""
    sets = resolve(job, recorded).spec.evaluation.datasets
    return _changes_as_written(with_value(job, "spec.evaluation.datasets", sets), recorded)


def _changes_as_written(job: GVMTrainingJob, recorded: GVMTrainingJob) -> list[Change]:
    return [change for change in differences(recorded.spec, job.spec) if change.affects > ON_RESUME]


def job_file(run_dir: Path) -> Path:
    """The job file for the run's processes. If the run continues, job.yaml stays until the learner has accepted it."""
    run = RunDirectory(run_dir)
    continues = bool(run.find_checkpoints()) or run.pending_job.exists()
    return run.next_job if continues and run.job.exists() else run.job


def write_job(run_dir: Path, job: GVMTrainingJob, *, to: Path | None = None) -> None:
    """Write the job, by default to `job_file`.

    Raises:
        InvalidJobError: it cannot be written.
    """
    path = to or job_file(run_dir)
    try:
        path.parent.mkdir(exist_ok=True)
        replace_file(path, manifests.job_file(job))
    except OSError as error:
        raise invalid_job(
            "--run-dir", f"{path} cannot be written ({error.strerror})", "fix this, or choose another directory"
        ) from error


def current_status(run_dir: Path, *, has_ended: bool) -> JobStatus:
    """The run's status with its outcome, if no `gvm run` works on it any more."""
    status = read_status(run_dir)
    if not has_ended:
        return status
    if status.phase in ("Pending", "Succeeded") and (models := RunModels.read(RunDirectory(run_dir))):
        if status.phase == "Pending" and models.has_finished:
            status = JobStatus(phase="Succeeded")  # a copy of a cluster's run has no status
        if status.phase == "Succeeded":
            return models.described_in(status)  # the records decide which models are good
    if status.phase in (*TERMINAL, "Suspended"):
        return status
    return status.model_copy(update={"phase": "Suspended", "message": "it was killed, and can be resumed"})


def read_status(run_dir: Path) -> JobStatus:
    """The run's status, or Pending if there is none yet. Fields of other versions are ignored.

    Raises:
        InvalidJobError: the file does not contain a status.
    """
    path = RunDirectory(run_dir).status
    if not path.exists():
        return JobStatus()
    try:
        return JobStatus.model_validate_json(path.read_bytes(), extra="ignore")
    except ValidationError as error:
        raise invalid_job(str(path), "is not a valid status file", "remove it, or choose another directory") from error


def write_status(run_dir: Path, status: JobStatus) -> None:
    """Replace the run's status."""
    replace_file(RunDirectory(run_dir).status, status.model_dump_json(indent=2) + "\n")


def write_targets(run_dir: Path, job: GVMTrainingJob, ports: Mapping[str, int]) -> None:
    """Write the addresses of the run's /metrics for Prometheus' file-based service discovery (file_sd).

    `ports` are by the name of the process, such as rollout-0.
    """
    job_labels = {"namespace": job.metadata.namespace, "job": job.metadata.name}
    groups = [
        {"targets": [f"127.0.0.1:{port}"], "labels": {**job_labels, "role": name.partition("-")[0], "process": name}}
        for name, port in ports.items()
    ]
    replace_file(RunDirectory(run_dir).targets, json.dumps(groups, indent=2) + "\n")


def read_metrics(run_dir: Path) -> list[IterationRecord]:
    """The records in metrics.jsonl, without an incomplete last line."""
    return RunDirectory(run_dir).read_metrics(needs_newline=True).records
