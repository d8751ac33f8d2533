"""A dry run's request and its output. The output is JSON and no pickle, because its process runs the user's code."""

import json
from collections.abc import Callable
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Literal, NamedTuple

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.grace_period import GRACE_KEY
from gvm_api.spec import JobSpec
from gvm_runs.pins import NEW_RUN, RunPins
from gvm_tasks.workers.text import UserCodeError


@dataclass(frozen=True, kw_only=True, slots=True)
class Request:
    """A job, and how much of it may be tried."""

    spec: JobSpec
    runs_here: bool
    """Whether the job will run on this machine. If not, what is missing here may exist where it runs."""
    has_code: bool
    """Whether the folder of `spec.code` is here, if the job has one."""
    calls_services: bool
    """Whether rewards of type http and a teacher's server are asked."""
    trains: bool = True
    """False for an evaluation, which needs neither the teacher nor the user's loss and advantage."""
    resumes: bool = False
    """Whether the job continues a run from a checkpoint, so that a proved problem is only a warning."""
    resumed_run: Path | None = None
    """The directory of a run that must be able to continue with the training prompts."""
    pins: RunPins = NEW_RUN
    """The pins of the run that the job resumes or evaluates."""


class Note(NamedTuple):
    """What a dry run says besides problems.

    A `step` begins, and may take `seconds`. `shown` is for the user to look at, and `untried` was left out.
    """

    kind: Literal["step", "shown", "untried", "done"]
    text: str = ""
    seconds: float = 0.0


Output = Note | SpecProblem | ValueError
"""A problem is a warning. An error is proof that the job cannot train, which a failure on a made-up response is not."""
Say = Callable[[Output], None]


def as_line(output: Output) -> str:
    """The output as JSON."""
    if isinstance(output, Note):
        return json.dumps({"note": output})
    if isinstance(output, SpecProblem):
        return json.dumps({"warning": asdict(output)})
    return json.dumps({"error": SpecProblem.of(output).parts})


def from_line(line: bytes) -> Note | SpecProblem | SpecError:
    """The output of which `as_line` wrote this."""
    written = json.loads(line)
    if "note" in written:
        return Note(*written["note"])
    return SpecProblem(**written["warning"]) if "warning" in written else SpecError(*written["error"])


STEP_SECONDS = 60.0
"""Time limit for importing a library or the user's code, and for the calls of a reward."""


def cluster_only_warning(field: str, value: str | None) -> SpecProblem:
    """The warning about a file or a module that only the cluster has."""
    return SpecProblem("", f"{field} {value!r} was not checked, because it is not on this machine")


def not_installed_warning(what: str, package: str | None) -> SpecProblem:
    """The warning about a check that needs one of the learner's packages. `what` ends with "was" or "were"."""
    return SpecProblem("", f"{what} not checked, because the package {package} is not installed; run gvm setup")


def load_failure(
    error: ValueError, request: Request, *, field: str, name: str | None, prefix: str = ""
) -> SpecProblem | SpecError:
    """The warning or the error for user code that could not be loaded here. `prefix` completes the error's field."""
    learner, problem = request.spec.learner, SpecProblem.of(error)
    problem = problem.at(prefix + problem.field if problem.field else field)
    cause = error.cause if isinstance(error, UserCodeError) else None
    if cause and cause.kind == "missing_module" and not request.runs_here:
        packages = [path.partition(":")[0].partition(".")[0] for path in (name or "").split(", ")]
        unchecked = SpecProblem("", f"{field} {name!r} was not checked: No module named {cause.name!r}")
        return cluster_only_warning(field, name) if cause.name in packages else unchecked
    changes_pod = any(key != GRACE_KEY for part in learner.pod_template.values() for key in part)
    has_learner_settings = learner.env or (not request.runs_here and (learner.image or changes_pod))
    if has_learner_settings and cause:
        fix = f"{problem.fix}, unless it needs a variable or a folder that only the learner has"
        return replace(problem, fix=fix)
    return SpecError.wrapping(problem)
