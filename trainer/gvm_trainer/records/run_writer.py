"""The run directory as the learner writes it: job.yaml, metrics.jsonl, plans/, samples/, evaluations/.

docs/run-directory.md describes the formats. Writing an iteration again replaces its earlier records, so a resumed run
leaves no duplicates.
"""

import itertools
import json
import logging
from collections.abc import Iterable, Iterator, Mapping, Sequence
from operator import attrgetter
from pathlib import Path
from typing import Any, NamedTuple

from gvm_api import yaml_format
from gvm_api.finite_json import with_nulls
from gvm_api.iteration import EvaluationScore, IterationRecord
from gvm_api.job_file.lost_settings import lost_settings
from gvm_api.job_file.resolution import as_learner_continues
from gvm_api.load import InvalidJobError, load_job, recorded_manifest
from gvm_api.migrations.new_jobs import refusals
from gvm_api.paths import with_value
from gvm_api.spec import EvaluationDataset, GVMTrainingJob
from gvm_api.text import decode
from gvm_runs.continuation import history_to_resume
from gvm_runs.directory import RunDirectory
from gvm_runs.disk.storage import replace_text, writing
from gvm_runs.figures.evaluations import SetResults
from gvm_runs.figures.histogram import reward_histogram
from gvm_runs.history import HISTORY, History
from gvm_tasks.datatypes.samples import Group, PlanFigures
from gvm_trainer.records.sample_rows import evaluation_preview, preview_rows, write_parquet

logger = logging.getLogger(__name__)


class Evaluation(NamedTuple):
    """All that was found about one model, by evaluation set."""

    scores: dict[str, EvaluationScore]
    groups: dict[str, list[Group]]
    results: dict[str, SetResults]


def job_to_run(job_file: Path, run_dir: Path) -> GVMTrainingJob:
    """The job in a file. If it continues a run, its unset fields have the values that this run recorded."""
    job, started = _load(job_file), _started_job(job_file, RunDirectory(run_dir))
    return job if started is None else as_learner_continues(job, started)


def _load(job_file: Path) -> GVMTrainingJob:
    # It was accepted when the run started. The operator may be newer than a learner with an image of its own.
    return load_job(job_file, is_recorded=True, skips_unknown=True)


def _started_job(job_file: Path, run: RunDirectory) -> GVMTrainingJob | None:
    """The job that the run has recorded. None if there is no run to continue."""
    if not (checkpoints := run.find_checkpoints()):
        return None
    copy = checkpoints[max(checkpoints)] / run.job.name
    try:
        # `gvm run` makes its job the record of a new directory, into which the mirror may then restore a run.
        is_own_record = copy.exists() and run.job.exists() and run.job.samefile(job_file)
        return _load(copy) if is_own_record else run.read_job()
    except InvalidJobError as error:
        logger.warning("the run continues with the job as it is now, because its record is unreadable: %s", error)
        return None


def _with_decisions(
    written: Iterable[EvaluationDataset], loaded: Iterable[EvaluationDataset]
) -> Iterator[EvaluationDataset]:
    """The sets of the job file with what the data has decided. The loaded ones have the paths of a pod's mounts."""
    decided = {data.name: {"split": data.split, "hold_out": data.hold_out} for data in loaded}
    for data in written:
        if data.name in decided or data.hold_out or not data.is_from_training:
            yield data.model_copy(update=decided.get(data.name))


class Records:
    """Writes the records of a run. Only the leader has one. `sets` are its evaluation sets, as the data decided."""

    def __init__(
        self, run_dir: Path, *, saves_samples: bool, sets: tuple[EvaluationDataset, ...] | None = None
    ) -> None:
        self._run, self._sets = RunDirectory(run_dir), sets
        self.metrics, self.plans, self.samples = self._run.metrics, self._run.plans, self._run.samples
        self.latest = self._run.latest_samples
        self.saves_samples = saves_samples
        with writing(run_dir):
            self.plans.mkdir(parents=True, exist_ok=True)
            self.samples.mkdir(parents=True, exist_ok=True)

    def keep_history(self, job: GVMTrainingJob) -> History:
        """Record the jobs that trained the last checkpoint, if they differ from this one. Call it before `keep_job`."""
        history, file = History(job), self._run.path / HISTORY
        if checkpoints := self._run.find_checkpoints():
            history = history_to_resume(job, self._run).followed_by(job, after=max(checkpoints))
        if history.earlier or file.exists():
            replace_text(file, history.to_json())
        return history

    def keep_job(self, job_file: Path) -> None:
        """Record the job as it runs, see `job_to_run`. A resumed run does so once its checkpoint has been loaded."""
        recorded, given, started = self._run.job, _load(job_file), _started_job(job_file, self._run)
        job = given if started is None else as_learner_continues(given, started)
        for warning in () if started is None else lost_settings(given, started):
            logger.warning("%s", warning)
        written = job.spec.evaluation.datasets
        sets = written if self._sets is None else tuple(_with_decisions(written, self._sets))
        if job != given or sets != written or refusals(recorded_manifest(job_file).get("spec")):
            job = with_value(job, "spec.evaluation.datasets", sets)
            replace_text(recorded, yaml_format.dump(job.model_dump(mode="json", exclude_none=True)))
        elif not recorded.exists() or not recorded.samefile(job_file):
            replace_text(recorded, decode(job_file.read_bytes()))

    def elapsed_seconds(self) -> float:
        """Duration of the run at its newest record, which may be removed when the run resumes."""
        return max((record.elapsed_seconds or 0.0 for record in self._run.read_metrics().records), default=0.0)

    def resume(self, *, after_iteration: int) -> None:
        """Remove the records of iterations that will be repeated, and a line that a crash left incomplete."""
        if self.metrics.exists():
            lines = self._run.read_metrics(needs_newline=True).lines
            kept = [line for line, record in lines if record.iteration <= after_iteration]
            replace_text(self.metrics, "".join(f"{line}\n" for line in kept))

    def rewind_to(self, saved: IterationRecord) -> None:
        """End the records with that of a checkpoint. The run's own copy stays, since it has the checkpoint's time."""
        work = attrgetter("iteration", "tokens_total", "loss")
        is_recorded = any(work(line) == work(saved) for line in self._run.read_metrics(needs_newline=True).records)
        self.resume(after_iteration=saved.iteration if is_recorded else saved.iteration - 1)
        if not is_recorded:
            self.write_metrics(saved)

    def name_code(self, code: str) -> None:
        """Add `EvaluationScore.code` to the scores that lack it."""
        records = [json.loads(line) for line, _ in self._run.read_metrics(needs_newline=True).lines]
        scores = [score for record in records for score in (record.get("eval") or {}).values()]
        if unnamed := [score for score in scores if isinstance(score, dict) and "code" not in score]:
            for score in unnamed:
                score["code"] = code
            replace_text(self.metrics, "".join(f"{json.dumps(record)}\n" for record in records))

    def replace_evaluations(self, evaluations: Mapping[int, Evaluation]) -> None:
        """Give these iterations new scores, all at once. The earlier ones stay as `eval_replaced`, with their files."""
        for iteration, evaluation in evaluations.items():
            self._set_aside(self._run.evaluation_file(iteration))
            self._set_aside(self._run.evaluation_results(iteration))
            self.write_evaluation(iteration, evaluation.groups, evaluation.results)
        texts = []
        for text, record in self._run.read_metrics(needs_newline=True).lines:
            if record.iteration in evaluations:
                scores = evaluations[record.iteration].scores
                replaced = (*(record.eval_replaced or ()), record.scores)
                texts.append(record.model_copy(update={"eval": scores, "eval_replaced": replaced}).to_json())
            else:
                texts.append(text)
        replace_text(self.metrics, "".join(f"{text}\n" for text in texts))

    def _set_aside(self, file: Path) -> None:
        places = (self._run.replaced_evaluation(file, number) for number in itertools.count(1))
        if file.exists():
            with writing(file):
                file.rename(next(place for place in places if not place.exists()))

    def replace_newest(self, record: IterationRecord) -> None:
        """Replace the last record in one step, so that no crash can leave the run without it."""
        lines = self._run.read_metrics(needs_newline=True).lines
        texts = [text for text, earlier in lines if earlier.iteration < record.iteration]
        replace_text(self.metrics, "".join(f"{text}\n" for text in (*texts, record.to_json())))

    def remove_samples(self, *, after_iteration: int) -> None:
        """Remove the samples of iterations that will be repeated, so that nobody takes them for the run's own."""
        run = self._run
        listings = (run.find_samples(), run.find_previews(), run.find_evaluations(), run.find_evaluation_results())
        for iteration, path in (pair for files in listings for pair in files.items()):
            if iteration > after_iteration:
                with writing(path):
                    path.unlink(missing_ok=True)
        if (preview := run.preview_file(after_iteration)).exists():
            replace_text(self.latest, preview.read_text())
        elif run.previews.exists():  # otherwise it is all that the run has
            with writing(self.latest):
                self.latest.unlink(missing_ok=True)

    def newest(self, num_iterations: int) -> list[IterationRecord]:
        """The records of the newest iterations, in their order."""
        return self._run.read_metrics().records[-num_iterations:]

    def num_iterations(self) -> int:
        """Number of iterations on record, including 0, the evaluation before training."""
        return len({record.iteration for record in self._run.read_metrics().records})

    def write_metrics(self, record: IterationRecord) -> None:
        """Append an iteration's record."""
        with writing(self.metrics), self.metrics.open("a") as file:
            file.write(record.to_json() + "\n")

    def write_plan(self, iteration: int, plan: PlanFigures, groups: Sequence[Group]) -> None:
        """Write how many samples each prompt gets, and why."""
        has_results = plan.prior is not None  # a plan of two stages is written before its samples are drawn
        content = {
            "iteration": iteration,
            "policy": plan.policy,
            "prompt_ids": [group.prompt.id for group in groups],
            "pilot_sizes": [group.size("pilot") for group in groups],
            "sample_sizes": [group.planned_size for group in groups],
            "accept_rates": [group.accept_rate for group in groups],
            "grad_norms": [group.grad_norm for group in groups],
            "predicted_variance": plan.predicted_variance and plan.predicted_variance.plan,
            "predicted_variance_uniform": plan.predicted_variance and plan.predicted_variance.uniform,
            "first_judged": [group.num_judged for group in groups] if has_results else None,
            "first_accepted": [group.num_accepted for group in groups] if has_results else None,
        }
        replace_text(self._run.plan_file(iteration), _strict_json(content))

    def write_samples(self, iteration: int, groups: Sequence[Group]) -> None:
        """Write all samples of an iteration as Parquet, one per row, and some of them as JSON."""
        if not self.saves_samples:
            return
        path = self._run.sample_file(iteration)
        with writing(path):
            write_parquet(path, iteration, groups)
            self._run.previews.mkdir(exist_ok=True)
        rewards = [rollout.reward for group in groups for rollout in group.rollouts]
        of_all = {"num_samples": len(rewards), "reward_histogram": reward_histogram(rewards)}
        preview = _strict_json({"iteration": iteration, **of_all, "samples": preview_rows(groups)})
        replace_text(self._run.preview_file(iteration), preview)
        replace_text(self.latest, preview)

    def write_evaluation(
        self, iteration: int, sets: Mapping[str, Sequence[Group]], results: Mapping[str, SetResults]
    ) -> None:
        """Write each prompt's results and, with saveSamples, all responses. `sets` has the groups by set."""
        path, written = self._run.evaluation_file(iteration), {}
        with writing(path):
            path.parent.mkdir(exist_ok=True)
            if self.saves_samples:
                write_parquet(path, iteration, [group for groups in sets.values() for group in groups])
        for name, groups in sets.items():
            preview = evaluation_preview(groups) if self.saves_samples else []
            written[name] = results[name].model_dump() | {"preview": preview}
        replace_text(self._run.evaluation_results(iteration), _strict_json({"iteration": iteration, "sets": written}))


def _strict_json(value: Any) -> str:
    return json.dumps(with_nulls(value), allow_nan=False)
