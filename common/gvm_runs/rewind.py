"""The request of `gvm resume` to go back, which reaches the learner as an annotation of the job.

It stays on the job. Its ID tells a restarted learner that the run has already gone back.
"""

import shlex
from collections.abc import Iterable
from typing import Annotated, Self

from pydantic import Field, ValidationError

from gvm_api.base import Contract
from gvm_api.errors import SpecError
from gvm_api.spec import GVMTrainingJob
from gvm_runs.directory import RunDirectory

ANNOTATION = "gvm.rlhflow.dev/rewind"


class Rewind(Contract):
    """A request to continue from an earlier checkpoint."""

    id: Annotated[str, Field(pattern=r"^[0-9A-Za-z][0-9A-Za-z-]{0,63}$")]
    """Names the folder in abandoned/ that gets the later iterations."""
    iteration: Annotated[int, Field(ge=0)]
    """0 is the result of `sft`, or else the beginning."""
    deletes_checkpoints: bool = False
    """Whether the user has agreed to delete abandoned checkpoints, also later. Records are always kept."""

    @classmethod
    def of(cls, job: GVMTrainingJob) -> Self | None:
        """The job's latest request, if it has had one. Raises SpecError if the annotation is damaged."""
        if not (text := annotation_of(job)):
            return None
        try:
            return cls.model_validate_json(text, extra="ignore")
        except ValidationError as error:
            fix = "remove it, and use gvm resume --iteration"
            raise SpecError(f"metadata.annotations.{ANNOTATION}", f"{text[:100]!r} is not valid", fix) from error

    def added_to(self, job: GVMTrainingJob) -> GVMTrainingJob:
        """A recorded job with this request. It has no other annotations."""
        metadata = job.metadata.model_copy(update={"annotations": {ANNOTATION: self.model_dump_json()}})
        return job.model_copy(update={"metadata": metadata})

    def is_due(self, run: RunDirectory) -> bool:
        """Whether the run has yet to go back. A run that was restored from its mirror has only checkpoints to tell."""
        checkpoints = run.find_checkpoints()
        if not checkpoints or (run.abandoned / self.id).exists():
            return False
        recorded = checkpoints[max(checkpoints)] / run.job.name
        return not (recorded.exists() and self.id in recorded.read_text(encoding="utf-8", errors="replace"))

    def check(self, checkpoints: Iterable[int]) -> None:
        """Raise SpecError unless the checkpoint is one of these."""
        possible = sorted({0, *checkpoints})
        if self.iteration not in possible:
            fix = f"give gvm resume one of {', '.join(map(str, possible))}"
            raise SpecError("--iteration", f"the run has no checkpoint of iteration {self.iteration}", fix)

    def unusable(self, fault: str) -> SpecError:
        """The error for a checkpoint that is damaged."""
        return SpecError(
            "--iteration", f"iteration-{self.iteration:06} cannot be used ({fault})", "give an earlier one"
        )


def annotation_of(job: GVMTrainingJob, key: str = ANNOTATION) -> str:
    """The text of the job's request. Empty if it has none."""
    annotations = (job.metadata.model_extra or {}).get("annotations")
    return str(annotations.get(key) or "") if isinstance(annotations, dict) else ""


def due_rewind(job: GVMTrainingJob, run: RunDirectory) -> Rewind | None:
    """The job's request, unless the run has already gone back."""
    rewind = Rewind.of(job)
    return rewind if rewind is not None and rewind.is_due(run) else None


def is_untaken(job: GVMTrainingJob, recorded: GVMTrainingJob) -> bool:
    """Whether the job has a request that no learner has accepted. `recorded` is the job in the run directory."""
    asked, taken = Rewind.of(job), Rewind.of(recorded)
    return asked is not None and (taken is None or taken.id != asked.id)


def run_arguments(job: GVMTrainingJob, run: RunDirectory) -> str:
    """What names the run for `gvm resume`, as seen by its own processes. Only `gvm run` writes a status file."""
    return shlex.quote(str(run.path)) if run.status.exists() else f"{job.metadata.name} -n {job.metadata.namespace}"
