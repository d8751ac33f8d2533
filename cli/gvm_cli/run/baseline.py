"""Compares a run with recorded runs of uniform sampling, if they were recorded for this very job.

The annotation `gvm.rlhflow.dev/baseline` is the path of a `Baseline` as JSON, relative to the current directory.
`python -m tools.baseline` writes one.
"""

import hashlib
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from gvm_api.iteration import IterationRecord
from gvm_api.job_file import changes
from gvm_api.spec import GVMTrainingJob, JobSpec

ANNOTATION = "gvm.rlhflow.dev/baseline"
_BATCH = "spec.algorithm.samplesPerIteration"
"""It only restates promptsPerIteration × samplesPerPrompt, which are compared."""


class Point(BaseModel):
    """One evaluation of the baseline, averaged over its seeds."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    tokens: float = Field(ge=0)
    """Number of tokens generated so far."""

    accuracy: float = Field(ge=0, le=1)
    seeds: tuple[float, ...] = ()
    """The accuracy of each seed."""


class Baseline(BaseModel):
    """Accuracy by generated tokens of recorded runs."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    name: str
    job: JobSpec | None = None
    """The job that may be compared with it, `by_content`. None in files that do not say."""

    dataset: str
    """Evaluation set on which the accuracy was measured."""

    curve: tuple[Point, ...] = Field(min_length=1)


def by_content(spec: JobSpec) -> JobSpec:
    """The job with digests in place of local paths, so that it is the same in any folder, but not with other data.

    Raises:
        OSError: a file cannot be read.
    """

    def with_digest(part: Any) -> Any:
        return part.model_copy(update={"path": part.path and _digest(part.path)})

    if spec.sft and spec.sft.dataset:
        spec = spec.model_copy(update={"sft": spec.sft.model_copy(update={"dataset": with_digest(spec.sft.dataset)})})
    evaluation = spec.evaluation.model_copy(update={"datasets": tuple(map(with_digest, spec.evaluation.datasets))})
    return spec.model_copy(
        update={"model": with_digest(spec.model), "dataset": with_digest(spec.dataset), "evaluation": evaluation}
    )


def _digest(name: str) -> str:
    path = Path(name).expanduser()
    if not path.exists():
        return name  # a hub ID
    digest = hashlib.sha256()
    for member in sorted(filter(Path.is_file, path.rglob("[!.]*"))) if path.is_dir() else [path]:
        with member.open("rb") as file:
            digest.update(hashlib.file_digest(file, "sha256").digest())
    return f"sha256-{digest.hexdigest()[:16]}"


def differences(first: JobSpec, second: JobSpec) -> list[str]:
    """The fields in which two jobs differ, except those that do not matter for a comparison at equal tokens."""
    is_stretched = first.learner.learning_rate_schedule != "constant"  # over the run's length
    exceptions = {"spec.algorithm.seed": False, "spec.algorithm.maxIterations": is_stretched, _BATCH: False}
    return sorted(
        change.field.removeprefix("spec.")
        for change in changes.differences(first, second)
        if exceptions.get(change.field, change.affects in changes.RESULTS) and not _is_split_of_file(change)
    )


def _is_split_of_file(change: changes.Change) -> bool:
    """A digest does not show that it stands for a single file, whose split is train."""
    return change.field.endswith(".split") and {change.before, change.now} == {"", "train"}


def baseline_facts(job: GVMTrainingJob, lines: Sequence[IterationRecord]) -> dict[str, str]:
    """A row for the table at the end of a run. Empty if there is nothing that this run can be compared with."""
    annotations: Any = (job.metadata.model_extra or {}).get("annotations")  # from the file, not validated
    name = annotations.get(ANNOTATION) if isinstance(annotations, Mapping) else None
    if name is None:
        return {}
    try:
        baseline = Baseline.model_validate_json(Path(str(name)).read_bytes())
        if baseline.job is None:
            return {"baseline": f"{name} does not say for which job it was recorded; use gvm compare"}
        if differences(baseline.job, by_content(job.spec)):
            return {}
    except (OSError, ValidationError) as error:
        reason = error.errors()[0]["msg"] if isinstance(error, ValidationError) else error.strerror or str(error)
        return {"baseline": f"{name} cannot be read ({reason}); correct the annotation {ANNOTATION}"}
    return _comparison_row(baseline, lines)


def _comparison_row(baseline: Baseline, lines: Sequence[IterationRecord]) -> dict[str, str]:
    """The run's last evaluation, beside the baseline's first with at least as many tokens. Nothing is interpolated."""
    scores = [(line.tokens_total, line.scores.get(baseline.dataset)) for line in lines]
    scored = [(tokens, score.accuracy) for tokens, score in scores if tokens and score and score.accuracy is not None]
    if not scored:
        return {}
    tokens, accuracy = scored[-1]
    point = next((point for point in baseline.curve if point.tokens >= tokens), None)
    if point is None:
        return {}
    seeds = point.seeds
    spread = f"{len(seeds)} seeds, {min(seeds):.3f} to {max(seeds):.3f}" if len(seeds) > 1 else "one run"
    return {
        "for comparison": f"this run: {accuracy:.3f} after {tokens:,} tokens\n"
        f"{baseline.name}: {point.accuracy:.3f} after {point.tokens:,.0f} tokens (recorded earlier; {spread})"
    }
