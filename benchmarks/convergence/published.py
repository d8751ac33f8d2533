"""The records in docs/convergence: a folder per study, with a run per design and seed, and the tuning's scores."""

import shutil
from collections.abc import Mapping
from pathlib import Path

from benchmarks.convergence.studies import Scores, Study, Trial
from benchmarks.kept_runs import keep
from pydantic import TypeAdapter

from gvm_api.load import load_job, validate_job

RECORDS = Path(__file__).parents[2] / "docs/convergence"
_SCORES = TypeAdapter(Scores)


def published_scores(name: str) -> Scores:
    """The scores of a study's tuning. Empty if it has none."""
    file = RECORDS / name / "tuning.json"
    return _SCORES.validate_json(file.read_bytes()) if file.exists() else {}


def published_run(name: str, study: Study, trial: Trial) -> Path | None:
    """The record of a trial, if there is one whose job is the same in every field."""
    record = _record(name, trial)
    if not record.exists():
        return None
    recorded, wanted = load_job(record / "job.yaml", is_recorded=True), validate_job(study.manifest(trial))
    return record if recorded.spec.model_dump() == wanted.spec.model_dump() else None


def reusable_scores(name: str, study: Study) -> Scores:
    """The published scores of designs whose jobs and learning rates are still the same."""
    rates = set(study.tuning.learning_rates if study.tuning else ())
    scores = {design: by_rate for design, by_rate in published_scores(name).items() if set(by_rate) == rates}
    unchanged = {trial.design for trial in study.trials(scores) if published_run(name, study, trial)}
    return {design: by_rate for design, by_rate in scores.items() if design in unchanged}


def publish(name: str, scores: Scores, run_dirs: Mapping[Trial, Path]) -> None:
    """Replace the records of these trials, and the scores of these designs."""
    for trial, run_dir in run_dirs.items():
        kept, record = keep(run_dir, RECORDS / name), _record(name, trial)
        if record.exists():
            shutil.rmtree(record)
        kept.rename(record)
    if scores:
        text = _SCORES.dump_json(published_scores(name) | scores, indent=1)
        (RECORDS / name / "tuning.json").write_bytes(text + b"\n")


def _record(name: str, trial: Trial) -> Path:
    return RECORDS / name / f"{trial.design}-{trial.seed}"
