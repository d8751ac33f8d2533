"""The settings that a run cannot keep if its job is created again without them, and the operator has no note. Pure.

The operator only keeps a note on a job's own claim. On a shared volume or in a mirror, a run may be deleted without the
operator knowing, and a note would then give its settings to a new run.
"""

from gvm_api.errors import SpecProblem
from gvm_api.job_file.changes import ON_RESUME
from gvm_api.job_file.resolution import as_learner_continues, kept_settings, resolve
from gvm_api.spec import GVMTrainingJob

OF_THE_OPERATOR = (
    *(f"runPolicy.{name}" for name in ("backoffLimit", "cleanupPolicy")),
    *(f"runPolicy.{name}Seconds" for name in ("startupDeadline", "restartAfterSilence")),
)
"""The operator acts on these fields, and cannot read the run's record."""


def lost_settings(job: GVMTrainingJob, record: GVMTrainingJob) -> list[SpecProblem]:
    """A warning for each recorded value that is not in effect, although the job of the pods leaves its field unset."""
    resolved = resolve(job, record, unset_is_null=ON_RESUME)
    lost = kept_settings(as_learner_continues(job, record), resolved)
    lost += [each for each in kept_settings(job, resolved) if each.field.removeprefix("spec.") in OF_THE_OPERATOR]
    return [
        SpecProblem(
            change.field,
            f"is unset, and the operator could not know that the run had {change.values}",
            "to keep that, create the job with this field",
        )
        for change in lost
    ]
