"""Which settings trained which iterations of a run.

job.yaml only has the job that ran last, which may have trained nothing. Each checkpoint has the job that wrote it, and
history.json has the jobs before that one.
"""

import json
import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Any, NamedTuple, Self

from gvm_api.iteration import IterationRecord
from gvm_api.job_file.changes import ON_RESUME, Change, as_in_job, differences
from gvm_api.load import InvalidJobError, load_job, one_line, recorded_manifest, validate_job
from gvm_api.migrations.continuing import with_retired_values
from gvm_api.migrations.jobs import upgraded_job
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_api.spec.affects import Affects
from gvm_api.spec.job import TEACHER_PATH
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import RunInputs

HISTORY, _JOB = FILES = ("history.json", "job.yaml")
"""The files that the history is read from, in the run directory and in its checkpoints."""


class Period(NamedTuple):
    """A job, and the last iteration that it is known to have trained."""

    job: GVMTrainingJob
    last_iteration: int
    is_exact: bool = True
    """False if it may have trained further, because the run has no record of when the job was replaced."""


class Switch(NamedTuple):
    """A change of the settings for learning in mid-run."""

    after: Period
    changes: list[Change]

    @property
    def when(self) -> str:
        """For example: after iteration 3."""
        return f"after iteration {self.after.last_iteration}{'' if self.after.is_exact else ' or later'}"

    @property
    def text(self) -> str:
        """For example: after iteration 3: algorithm.name raftpp → grpo."""
        return f"{self.when}: {changes_text(self.changes)}"


@dataclass(frozen=True, slots=True)
class History:
    """The jobs that have trained a model, with the methods that they had, even if those are retired."""

    job: GVMTrainingJob
    """The last of them."""
    earlier: tuple[Period, ...] = ()

    @classmethod
    def read(cls, run: RunDirectory, job: GVMTrainingJob, *, until: int) -> Self:
        """The history of the model of an iteration. `job` is the one in the run's job.yaml.

        Raises:
            ValueError: history.json is damaged.
        """
        periods = [*_known_periods(run), Period(_as_recorded_in(run.job, job), until)]
        distinct = [old for old, new in pairwise(periods) if _differ(old.job, new.job)] + periods[-1:]
        last = next(index for index, period in enumerate(distinct) if period.last_iteration >= until)
        return cls(distinct[last].job, tuple(distinct[:last]))

    def followed_by(self, job: GVMTrainingJob, *, after: int) -> History:
        """The history once this job has resumed the run after an iteration."""
        return History(job, (*self.earlier, Period(self.job, after)) if _differ(self.job, job) else self.earlier)

    @property
    def jobs(self) -> list[GVMTrainingJob]:
        """All jobs, in their order."""
        return [*(period.job for period in self.earlier), self.job]

    @property
    def first_trained(self) -> GVMTrainingJob:
        """The job of iteration 1."""
        return next((period.job for period in self.earlier if period.last_iteration), self.job)

    @property
    def switches(self) -> tuple[Switch, ...]:
        """The changes of settings for learning, in their order."""
        pairs = zip(self.earlier, self.jobs[1:], strict=True)
        return tuple(
            Switch(old, changes) for old, new in pairs if (changes := learning_changes(old.job.spec, new.spec))
        )

    def to_json(self) -> str:
        """The content of history.json."""
        entries = [
            {"lastIteration": last, "isExact": is_exact, "job": job.model_dump(mode="json", exclude_none=True)}
            for job, last, is_exact in self.earlier
        ]
        return json.dumps(entries, indent=2) + "\n"


def _known_periods(run: RunDirectory) -> list[Period]:
    """Checkpoints come first, because a restore from a mirror can leave the history.json of another course."""
    written: dict[int, GVMTrainingJob] = {}
    for iteration, checkpoint in run.find_checkpoints().items():
        with suppress(InvalidJobError):  # it may have none; damage is reported when it is loaded
            file = checkpoint / _JOB
            written[iteration] = _as_recorded_in(file, load_job(file, is_recorded=True, skips_unknown=True))
    newest = max(written, default=0)
    periods = _periods_in(run.checkpoint(newest))
    periods += [period for period in _periods_in(run.path) if period.last_iteration >= newest]
    recorded = {period.last_iteration for period in periods}
    periods += [
        Period(job, iteration, is_exact=False) for iteration, job in written.items() if iteration not in recorded
    ]
    return sorted(periods, key=lambda period: period.last_iteration)


def _as_recorded_in(file: Path, job: GVMTrainingJob) -> GVMTrainingJob:
    return with_retired_values(job, recorded_manifest(file).get("spec", {}))


def _period(entry: dict[str, Any]) -> Period:
    job = validate_job(upgraded_job(entry["job"]), is_recorded=True, skips_unknown=True)
    return Period(with_retired_values(job, entry["job"]["spec"]), int(entry["lastIteration"]), entry["isExact"])


def _periods_in(folder: Path) -> list[Period]:
    try:
        return list(map(_period, json.loads((folder / HISTORY).read_bytes())))
    except FileNotFoundError, NotADirectoryError:
        return []
    except (ValueError, LookupError, TypeError) as error:
        raise ValueError(f"{folder / HISTORY}: is damaged; restore it, or delete it to go on without it") from error


def _differ(before: GVMTrainingJob, now: GVMTrainingJob) -> bool:
    return any(change.affects > ON_RESUME and not _is_move(change) for change in differences(before.spec, now.spec))


def _is_move(change: Change) -> bool:
    """Only the teacher can be replaced in mid-run. A run does not resume with another model or other prompts."""
    return change.field.endswith(".path") and change.field != TEACHER_PATH and change.affects < Affects.LEARNING


def learning_changes(before: JobSpec, now: JobSpec) -> list[Change]:
    """The differences that affect what is learned."""
    return [change for change in differences(before, now) if change.affects >= Affects.INPUTS and not _is_move(change)]


def changes_text(changes: Sequence[Change]) -> str:
    """The fields, with their values unless these could be addresses, directories or credentials."""
    return ", ".join(change.field.removeprefix("spec.") + _values_text(change) for change in changes)


def _values_text(change: Change) -> str:
    def is_public(value: Any) -> bool:
        if not isinstance(value, str):
            return not isinstance(value, dict | list)
        return change.field.endswith(".pattern") or re.fullmatch(r"[a-z0-9_]{1,24}", value) is not None

    values = (change.before, change.now)
    if ".arguments" in change.field or not all(map(is_public, values)):
        return ""
    return " " + " → ".join(one_line(as_in_job(value, quotes=False), 60) for value in values)


def without_skipped_sft(job: GVMTrainingJob, run: RunDirectory, lines: Sequence[IterationRecord]) -> GVMTrainingJob:
    """The job without `sft` unless the records show its steps. A learner that does not know that section skips it."""
    if job.spec.sft is None or (lines and lines[0].sft and lines[0].sft.step):
        return job
    if lines and lines[0].iteration and (inputs := RunInputs.read(run.path)) and inputs.sft:  # the first line is lost
        return job
    return job.model_copy(update={"spec": job.spec.model_copy(update={"sft": None})})
