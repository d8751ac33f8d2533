"""The few settings for learning that a resumed run may change, and the requests for that.

A request is an annotation with the new value, and stays on the job. Without it, a job with another value is not taken
to continue the run, because it may be another experiment that was created under the same name.
"""

from collections.abc import Iterable, Iterator

from gvm_api.errors import SpecProblem
from gvm_api.job_file.changes import settings
from gvm_api.paths import value_at
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_runs.rewind import ANNOTATION as REWIND
from gvm_runs.rewind import annotation_of

LEARNING_RATE = "spec.learner.learningRate"
RESPONSE_LIMIT = "spec.rollout.maxResponseTokens"
ANNOTATIONS = {
    LEARNING_RATE: "gvm.rlhflow.dev/learning-rate",
    RESPONSE_LIMIT: "gvm.rlhflow.dev/max-response-tokens",
    "spec.algorithm.klCoefficient": "gvm.rlhflow.dev/kl-coefficient",
}
"""The settings, each with the annotation that asks for it."""
_PENALTY_LIMIT = ".arguments.max_completion_len"
"""The argument with which TRL's length penalty repeats the limit. It counts as part of that setting."""


def is_adjustable(field: str) -> bool:
    """Whether a resumed run may change the field, given as in spec.learner.learningRate."""
    return _setting_of(field) in ANNOTATIONS


def _setting_of(field: str) -> str:
    return RESPONSE_LIMIT if field.endswith(_PENALTY_LIMIT) else field


def requests_for(job: GVMTrainingJob, fields: Iterable[str]) -> dict[str, str]:
    """The annotations that let a run continue with the job's values in those of the fields that are adjustable."""
    asked = (setting for setting in map(_setting_of, fields) if setting in ANNOTATIONS)
    return {ANNOTATIONS[setting]: repr(value_at(job, setting)) for setting in asked}


def requests_of(job: GVMTrainingJob) -> dict[str, str]:
    """The job's annotations that its learner reads."""
    return {key: text for key in (REWIND, *ANNOTATIONS.values()) if (text := annotation_of(job, key))}


def asking_for(job: GVMTrainingJob, fields: Iterable[str]) -> GVMTrainingJob:
    """A recorded job with its `requests_for` these fields."""
    if not (requests := requests_for(job, fields)):
        return job
    metadata = job.metadata.model_copy(update={"annotations": requests_of(job) | requests})
    return job.model_copy(update={"metadata": metadata})


def is_asked_for(job: GVMTrainingJob, field: str) -> bool:
    """Whether the run may continue with the job's value in this field. A request to go back allows any rate."""
    if field == LEARNING_RATE and annotation_of(job):
        return True
    return is_adjustable(field) and requests_for(job, [field]).items() <= requests_of(job).items()


def changes_scores(spec: JobSpec, before: JobSpec) -> bool:
    """Whether the first evaluation set follows a new limit, so that its scores so far no longer stop the run."""
    follows = any(data.max_response_tokens is None for data in spec.evaluation.datasets[:1])
    return follows and spec.rollout.max_response_tokens != before.rollout.max_response_tokens


def limit_warnings(spec: JobSpec, before: JobSpec) -> Iterator[SpecProblem]:
    """Name what a new limit of tokens has left behind."""
    if (limit := spec.rollout.max_response_tokens) == before.rollout.max_response_tokens:
        return
    for path, _, value in settings(spec):
        if path.endswith(_PENALTY_LIMIT) and value == before.rollout.max_response_tokens:
            reason = f"is still {value}, so the length penalty does not follow the new limit"
            yield SpecProblem(f"spec.{path}", reason, f"to move it too, resume with --set {path}={limit}")
    length = str(spec.rollout.engine_args.get("max-model-len"))
    if length.isdecimal() and int(length) < spec.longest_sequence:
        reason = f"{length} cuts off responses to long prompts before the new limit"
        yield SpecProblem("spec.rollout.engineArgs.max-model-len", reason, f"raise it to {spec.longest_sequence}")
