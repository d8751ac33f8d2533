"""Reads a run from its directory, whether or not it has finished."""

import math
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from gvm_api.iteration import METRICS, EvaluationScore, IterationRecord, Metric
from gvm_api.job_file.small_data import fitted
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import JobStatus
from gvm_cli.records import local_runs
from gvm_runs.directory import RunDirectory
from gvm_runs.figures.evaluations import values_of
from gvm_runs.history import History, Switch, without_skipped_sft
from gvm_runs.inputs import RunInputs
from gvm_runs.verdicts.early_stop import has_ended

Read = Callable[[IterationRecord], float | None]
"""Reads one value of a record. None if it was not measured."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Run:
    """A run as far as it has got.

    `lines` are the records in metrics.jsonl, one per iteration, in order. Iteration 0 is the evaluation before
    training. `num_unreadable` counts incomplete lines, which a killed process leaves behind.
    """

    directory: Path
    job: GVMTrainingJob
    """The job that trained the last iteration."""
    status: JobStatus | None
    """The status that `gvm run` recorded. None in a cluster, where the resource contains it."""

    lines: tuple[IterationRecord, ...]
    num_unreadable: int
    inputs: RunInputs | None = None
    """The recorded inputs. None if the run has none."""
    switches: tuple[Switch, ...] = ()

    @property
    def is_whole(self) -> bool:
        """Whether the job's last iteration is finished, which shows the end of a run without a status."""
        return has_ended(self.job.spec, self.lines)

    @property
    def trained(self) -> tuple[IterationRecord, ...]:
        """The records of training iterations."""
        return tuple(line for line in self.lines if line.iteration > 0)

    @property
    def evaluated(self) -> tuple[IterationRecord, ...]:
        """The records with an evaluation."""
        return tuple(line for line in self.lines if line.eval)

    @property
    def evaluation_sets(self) -> tuple[str, ...]:
        """Names of the evaluation sets in the order of the job."""
        scores = [(name, score) for line in self.evaluated for name, score in line.scores.items()]
        return tuple(
            dict.fromkeys(name for name, score in scores if (score.accuracy, score.reward_mean) != (None, None))
        )

    @property
    def is_graded(self) -> bool:
        """Whether a held-out mean reward differs from its accuracy."""
        return any(score.is_graded for line in self.evaluated for score in line.scores.values())

    @property
    def metric(self) -> Metric:
        """The job's `evaluation.metric`, unless the run has measured only the other one on the first set."""
        measured = [metric for name in self.evaluation_sets[:1] for metric in METRICS if self.curve(name, metric)]
        return measured[0] if len(measured) == 1 else self.job.spec.evaluation.metric

    def curve(self, name: str, metric: Metric | None = None) -> list[tuple[IterationRecord, EvaluationScore, float]]:
        """The records with a result on a set that can be compared with its latest: record, score, result.

        By default the result is the accuracy, or the mean reward if the run has no accuracy.
        """
        values = values_of(self.lines, name, metric or "accuracy")
        if metric is None and not values:
            values = values_of(self.lines, name, "reward")
        return [(line, line.scores[name], values[line.iteration]) for line in self.lines if line.iteration in values]


def read_run(run_dir: Path) -> Run:
    """Read a run directory.

    Raises:
        ValueError: it is not a run directory, or the run has not completed an iteration yet.
    """
    directory = open_run(run_dir)
    metrics = directory.read_metrics()
    if not metrics.records:
        raise ValueError(f"{run_dir}: has no iteration yet (metrics.jsonl); wait, see its logs, or resume it")
    # If an iteration was repeated after a restart, its last record counts.
    by_iteration = {line.iteration: line for line in metrics.records}
    last = max(by_iteration)
    lines = tuple(by_iteration[iteration] for iteration in sorted(by_iteration))
    history = History.read(directory, directory.read_job(), until=last)
    job = without_skipped_sft(history.job, directory, lines)
    return Run(
        directory=run_dir,
        job=job.model_copy(update={"spec": fitted(job.spec, lines[-1].num_prompts or 0)}),
        status=local_runs.read_status(run_dir) if directory.status.exists() else None,
        lines=lines,
        num_unreadable=metrics.num_unreadable,
        inputs=RunInputs.read(run_dir),
        switches=history.switches,
    )


def open_run(run_dir: Path) -> RunDirectory:
    """The directory of a run that a user has named.

    Raises:
        ValueError: it is not a run directory.
    """
    directory = RunDirectory(run_dir)
    if not directory.job.is_file():
        raise ValueError(
            f"{run_dir}: is not a run directory (it has no job.yaml); give the directory that gvm run printed"
        )
    return directory


def or_nan(value: float | None) -> float:
    """A number, or NaN if it was not measured."""
    return math.nan if value is None else float(value)
