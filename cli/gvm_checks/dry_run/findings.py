"""A dry run's request and its findings. Both are JSON, because a dry run is a separate process."""

import json
from pathlib import Path
from typing import Any, Literal, NamedTuple

from pydantic import BaseModel, ValidatorFunctionWrapHandler, field_serializer, field_validator

from gvm_api.errors import SpecProblem
from gvm_api.grace_period import GRACE_KEY
from gvm_api.paths import value_at, with_default
from gvm_api.spec import JobSpec, defaults
from gvm_runs.pins import NEW_RUN, RunPins
from gvm_tasks.workers.text import UserCodeError

_UNSET = "unset"


class Request(BaseModel, frozen=True):
    """A job, and how much of it may be tried."""

    spec: JobSpec
    """Fields with derived defaults stay unset on the way."""
    runs_here: bool
    """Whether the job will run on this machine. If not, what is missing here may exist where it runs."""
    has_code: bool
    """Whether the folder of `spec.code` is here, if the job has one."""
    calls_services: bool
    trains: bool = True
    """False for an evaluation."""
    resumes: bool = False
    """Whether the job continues a run from a checkpoint."""
    resumed_run: Path | None = None
    """The directory of a run that must be able to continue with the training prompts."""
    pins: RunPins = NEW_RUN
    """The pins of the run that the job resumes or evaluates."""

    @field_serializer("spec")
    def _with_unset(self, spec: JobSpec) -> dict[str, Any]:
        return {_UNSET: defaults.unset(spec), **spec.model_dump(mode="json")}

    @field_validator("spec", mode="wrap")
    @classmethod
    def _unset_again(cls, written: Any, validate: ValidatorFunctionWrapHandler) -> JobSpec:
        unset = written.pop(_UNSET, ()) if isinstance(written, dict) else ()
        spec: JobSpec = validate(written)
        for path in unset:
            spec = with_default(spec, path, value_at(spec, path))
        return spec


class Finding(NamedTuple):
    """One thing that a dry run has to say.

    A `step` begins, and may take `seconds`. `shown` is for the user to look at, and `untried` was left out. A `problem`
    is proof that the job cannot train, so whatever only failed on a made-up response is a `warning`.
    """

    kind: Literal["step", "shown", "untried", "warning", "problem", "done"]
    text: str = ""
    """That of a warning or a problem is a `SpecProblem`."""
    seconds: float = 0.0

    @classmethod
    def of(cls, source: ValueError | str) -> Finding:
        """A problem for an error, and otherwise a warning."""
        return cls("warning" if isinstance(source, str) else "problem", SpecProblem.of(source))

    def as_line(self) -> str:
        """The finding as JSON."""
        text = SpecProblem.of(self.text)
        return json.dumps([self.kind, text.parts, text.is_proved, self.seconds])

    @classmethod
    def from_line(cls, line: bytes) -> Finding:
        """The finding of which `as_line` wrote this."""
        kind, parts, is_proved, seconds = json.loads(line)
        return cls(kind, SpecProblem(*parts, is_proved=is_proved), seconds)


STEP_SECONDS = 60.0
"""Time limit for importing a library or the user's code, and for the calls of a reward."""


def cluster_only_warning(field: str, value: str | None) -> str:
    """The warning about a file or a module that only the cluster has."""
    return f"{field} {value!r} was not checked, because it is not on this machine"


def not_installed_warning(what: str, package: str | None) -> str:
    """The warning about a check that needs one of the learner's packages. `what` ends with "was" or "were"."""
    return f"{what} not checked, because the package {package} is not installed; run gvm setup"


def load_failure_finding(
    error: ValueError, request: Request, *, field: str, name: str | None, prefix: str = ""
) -> Finding:
    """The finding for user code that could not be loaded here. `prefix` completes the error's field."""
    learner, problem = request.spec.learner, SpecProblem.of(error)
    problem = problem.at(prefix + problem.field if problem.field else field)
    cause = error.cause if isinstance(error, UserCodeError) else None
    if cause and cause.kind == "missing_module" and not request.runs_here:
        packages = [path.partition(":")[0].partition(".")[0] for path in (name or "").split(", ")]
        unchecked = f"{field} {name!r} was not checked: No module named {cause.name!r}"
        return Finding("warning", cluster_only_warning(field, name) if cause.name in packages else unchecked)
    changes_pod = any(key != GRACE_KEY for part in learner.pod_template.values() for key in part)
    has_learner_settings = learner.env or (not request.runs_here and (learner.image or changes_pod))
    if has_learner_settings and cause:
        fix = f"{problem.fix}, unless it needs a variable or a folder that only the learner has"
        return Finding("warning", SpecProblem(problem.field, problem.reason, fix))
    return Finding("problem", problem)
