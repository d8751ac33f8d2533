"""What the learner wrote to the run directory, for the live page: iterations, last plan, samples, evaluations, job.

A poll without news costs a few stats. This never takes the lock of the allocator's own state. Any of the files may be
missing.
"""

import threading
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from gvm_allocator.live.kept_file import KeptFile, version_of
from gvm_allocator.live.metrics_file import Line, MetricsFile, thin_out
from gvm_allocator.live.plan_points import view_plan
from gvm_allocator.live.run_phase import RunPhase, is_starting, run_phase
from gvm_allocator.live.views import EvaluationsView, RunFacts, RunView, SamplesView, SetView
from gvm_api.finite_json import read_object
from gvm_api.job_file.small_data import fitted
from gvm_api.load import load_job
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import JobStatus
from gvm_runs.directory import RunDirectory
from gvm_runs.display.before_and_after import BeforeAndAfter, before_and_after
from gvm_runs.display.decisions import decision_text
from gvm_runs.display.series import policy_traits
from gvm_runs.figures.evaluations import superseded
from gvm_runs.figures.histogram import Bars
from gvm_runs.figures.score_limits import limits_in_run
from gvm_runs.figures.time_left import seconds_left
from gvm_runs.figures.variance import RECENT_ITERATIONS, VARIANCES, variance_verdict
from gvm_runs.rewind import due_rewind, run_arguments
from gvm_runs.verdicts.judgement import findings

MOST_LINES = 2000
"""Largest number of records in one answer."""

_MOST_SAMPLES, _MOST_CHARACTERS = 48, 8000


class RunRecord:
    """One run directory, which need not exist yet. Safe to call from several threads."""

    def __init__(self, run_dir: Path) -> None:
        self._directory = RunDirectory(run_dir)
        self._lock = threading.Lock()
        self._metrics = MetricsFile(self._directory.metrics)
        self._job_file = KeptFile(lambda _: self._directory.read_job())
        self._pending_file = KeptFile(lambda _: load_job(self._directory.pending_job, is_recorded=True))
        self._status_file = KeptFile(lambda content: JobStatus.model_validate_json(content, extra="ignore"))
        self._plan_file = KeptFile(_read_plan)
        self._samples_file = KeptFile(_read_samples)
        self._plans: tuple[int, list[int]] = (0, [])
        self._until: int | None = None
        """While a learner restarts, the last iteration that it will keep. Nothing later is shown."""

    @property
    def job(self) -> str | None:
        """The name in the job file, or None if there is no job file."""
        job = self._read_job_file()
        return None if job is None else job.metadata.name

    def belongs_to(self, job: str) -> bool:
        """Whether this is the run directory of `job`. Without a job file, the directory's name decides."""
        return job == (self.job or self._directory.path.name)

    def facts(self) -> RunFacts | None:
        """The job's settings from its job file, if it exists."""
        job = self._read_job_file()
        if job is None:
            return None
        with self._lock:
            self._metrics.refresh()
            considered = self._metrics.newest.num_prompts if self._metrics.newest else None
        spec = fitted(job.spec, considered or 0)
        algorithm, allocation = spec.algorithm, spec.allocation
        return RunFacts(
            namespace=job.metadata.namespace,
            model=job.spec.model.path,
            algorithm=algorithm.name,
            policy=allocation.policy,
            traits=policy_traits(allocation),
            samples_per_prompt=allocation.samples_per_prompt,
            prompts_per_iteration=algorithm.prompts_per_iteration,
            max_iterations=algorithm.max_iterations,
            run=run_arguments(job, self._directory),
            evaluation_sets=tuple(dataset.name for dataset in job.spec.evaluation.datasets),
        )

    def completed(self, view: RunView, *, after: int, revision: str) -> RunView:
        """The view with the lines after an iteration, or with all lines if `revision` is outdated.

        More than MOST_LINES lines are thinned out, but the first, those with evaluations and the last ones are kept.
        """
        job = self._read_job_file()
        with self._lock:
            self._metrics.refresh()
            phase = self._follow_phase(view, job)
            is_whole = after < 0 or revision not in ("", self._revision)
            lines = self._lines
            relevant = [line for line in self._metrics.relevant if lines and line.iteration <= lines[-1].iteration]
            first = 0 if is_whole else bisect_right(lines, after, key=lambda line: line.iteration)
            recent = max(first, len(lines) - RECENT_ITERATIONS)
            shown = [*thin_out(lines[first:recent], MOST_LINES - RECENT_ITERATIONS), *lines[recent:]]
            figures = [(record.figures(), line.derived(record)) for line, record in self._metrics.read(shown)]
            ratio = lines[-1].variance_ratios[VARIANCES.index("realised")] if lines else None
            decisions = (relevant[-1].decisions if relevant else None) or {}
            update = {
                "phase": phase,
                "lines": tuple(line for line, _ in figures),
                "derived": tuple(derived for _, derived in figures),
                "is_whole": is_whole,
                "revision": self._revision,
                "num_recorded": len(lines),
                "num_unreadable": self._metrics.num_unreadable,
                "plan_version": version_of(self._newest_plan()),
                "samples_version": version_of(self._samples_path(None)),
                "evaluations_version": self._evaluations_version(),
                "variance_text": "" if ratio is None else variance_verdict(ratio),
                "decision_texts": tuple(decision_text(name, decision) for name, decision in decisions.items()),
            }
            if job is not None:
                run = run_arguments(job, self._directory)
                update["finding_texts"] = tuple(each.for_run(run).text for each in findings(job.spec, relevant))
                update["seconds_left"] = seconds_left(job.spec, relevant, view.server_seconds)
        return view.model_copy(update=update)

    def _follow_phase(self, view: RunView, job: GVMTrainingJob | None) -> RunPhase:
        """The run's phase. Sets `_until`, because a learner only removes records some time after it has started."""
        directory, newest = self._directory, self._metrics.newest
        # A directory that was copied to a cluster still has the status with which `gvm run` left it.
        status = self._status_file.content(directory.status) if directory.processes.exists() else None
        checkpoint = self._until = None
        if is_starting(view.progress, status):
            asked = self._pending_file.content(directory.pending_job) or job
            rewind = None if asked is None else due_rewind(asked, directory)
            checkpoint = rewind.iteration if rewind else max(directory.find_checkpoints(), default=None)
            if status is not None or view.progress_age_seconds is not None:  # otherwise no learner may be coming
                self._until = checkpoint or 0
        return run_phase(
            view.progress,
            view.progress_age_seconds,
            status,
            iteration=newest.iteration if newest else 0,
            checkpoint=checkpoint,
            run=view.facts.run,
        )

    @property
    def _lines(self) -> Sequence[Line]:
        lines = self._metrics.lines
        return lines if self._until is None else [line for line in lines if line.iteration <= self._until]

    @property
    def _revision(self) -> str:
        return self._metrics.revision + ("" if self._until is None else f"-{self._until}")

    def _samples_path(self, iteration: int | None) -> Path:
        iteration = iteration or self._until
        return self._directory.latest_samples if iteration is None else self._directory.preview_file(iteration)

    def plan(self) -> tuple[str, bytes] | None:
        """Version and JSON (a PlanView) of the newest plan, or None if there is no readable one."""
        with self._lock:
            self._metrics.refresh()
            return self._plan_file.versioned(self._newest_plan())

    def samples(self, iteration: int | None = None) -> tuple[str, bytes] | None:
        """Version and JSON (a SamplesView) of an iteration's or the latest samples. None if none can be read."""
        with self._lock:
            if self._until is not None and (iteration or 0) > self._until:
                return None
            return self._samples_file.versioned(self._samples_path(iteration))

    def evaluations(self) -> tuple[str, bytes] | None:
        """Version and JSON (an EvaluationsView) of the first and the last evaluation, or None if there was none."""
        with self._lock:
            self._metrics.refresh()
            version, lines = self._evaluations_version(), [line for line in self._lines if line.is_evaluated]
        records = [record for _, record in self._metrics.read(lines)]
        if version is None or not records:
            return None
        names = {name for record in records for name in record.scores}
        view = EvaluationsView(
            sets={
                name: _set_view(comparison) for name, comparison in before_and_after(self._directory, records).items()
            },
            superseded={name: iterations for name in names if (iterations := superseded(records, name))},
            limits={name: limits for name in names if (limits := limits_in_run(records, name))},
        )
        return version, view.model_dump_json().encode()

    def _evaluations_version(self) -> str | None:
        """A value that changes with every evaluation. Its files are written before its line, so they exist by then."""
        last = next((line for line in reversed(self._lines) if line.is_evaluated), None)
        return None if last is None else f"{self._revision}-{last.iteration}"

    def _read_job_file(self) -> GVMTrainingJob | None:
        with self._lock:
            return self._job_file.content(self._directory.job)

    def _newest_plan(self) -> Path:
        """The plan of the current or last iteration. There may be later plans from before the learner resumed."""
        folder = self._directory.plans
        changed = folder.stat().st_mtime_ns if folder.is_dir() else 0
        if changed != self._plans[0]:
            self._plans = changed, list(self._directory.find_plans())
        done = self._metrics.lines[-1].iteration if self._metrics.lines else 0
        last = done + 1 if self._until is None else self._until
        newest = max((iteration for iteration in self._plans[1] if iteration <= last), default=0)
        return self._directory.plan_file(newest)


def _read_plan(content: bytes) -> bytes:
    return view_plan(_object(content)).model_dump_json().encode()


def _read_samples(content: bytes) -> bytes:
    preview = _object(content)
    samples, iteration = preview.get("samples"), preview.get("iteration")
    if not isinstance(samples, list) or not isinstance(iteration, int):
        raise ValueError("samples or iteration: is missing in the latest samples")
    cut = tuple(_truncate_texts(sample) for sample in samples[:_MOST_SAMPLES] if isinstance(sample, Mapping))
    of_all = {key: preview[key] for key in ("num_samples", "reward_histogram") if key in preview}
    view = SamplesView(iteration=iteration, samples=cut, **of_all)
    bars = Bars.of(name for name, _ in view.reward_histogram) if view.reward_histogram else None
    return view.model_copy(update={"reward_bars": bars}).model_dump_json().encode()


def _set_view(comparison: BeforeAndAfter) -> SetView:
    change = comparison.change
    return SetView(
        since=comparison.since,
        iteration=comparison.iteration,
        change=(change.difference.value, change.difference.low, change.difference.high) if change else None,
        verdict=change.verdict if change else "",
        reward_change=comparison.reward_change.text if comparison.reward_change else None,
        pairs=tuple(
            (_truncate_texts(before), _truncate_texts(after)) for before, after in comparison.pairs[:_MOST_SAMPLES]
        ),
    )


def _truncate_texts(sample: Mapping[str, Any]) -> dict[str, Any]:
    return {
        key: f"{value[:_MOST_CHARACTERS]}…" if isinstance(value, str) and len(value) > _MOST_CHARACTERS else value
        for key, value in sample.items()
    }


def _object(content: bytes) -> dict[str, Any]:
    value = read_object(content)
    if value is None:
        raise ValueError("it is not a JSON object")
    return value
