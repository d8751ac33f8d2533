"""Notes on a job's claim what the operator has to know about its run, if the job is created again. Pure.

The run's own record is on the volume, which only its pods can read. The note has no prompts, arguments or keys.
"""

import json
from typing import Any

from pydantic.alias_generators import to_snake

from gvm_api import limits
from gvm_api.job_file import resolution
from gvm_api.job_file.lost_settings import OF_THE_OPERATOR
from gvm_api.load import validate_job
from gvm_api.paths import with_default
from gvm_api.spec import GVMTrainingJob
from gvm_operator.children.labels import SETTINGS_ANNOTATION
from gvm_operator.decision.actions import Action, Patch
from gvm_operator.decision.kept_claim import claim_of
from gvm_operator.decision.observed import CLAIM, Manifest, Observed, is_leaving

NOTED = (
    *resolution.OF_THE_PODS,
    *resolution.OF_THE_REQUESTS,
    *("algorithm.seed", "evaluation.datasets", "storage.size"),
    *OF_THE_OPERATOR,
)
"""The fields on which a job's objects depend, unless leaving them out removes them."""


def update(observed: Observed, job: GVMTrainingJob) -> list[Action]:
    """Note those that the job states, once it has trained. Before that, its learner may still refuse them."""
    claim = claim_of(observed, job)
    if claim is None or not observed.status.progress.iteration or is_leaving(observed.job):
        return []
    stated = job.spec.model_dump(mode="json", include=_noted_attributes(), exclude_unset=True, exclude_none=True)
    note = json.dumps({name: section for name, section in stated.items() if section}, sort_keys=True)
    if note == _note_on(claim):
        return []
    change = {"metadata": {"annotations": {SETTINGS_ANNOTATION: note}}}
    return [Patch(kind=CLAIM, name=claim["metadata"]["name"], change=change)]


def recorded_job(observed: Observed, job: GVMTrainingJob) -> GVMTrainingJob | None:
    """The job with the noted values. None if its claim has no note that can be read; the learner then checks them."""
    if (claim := claim_of(observed, job)) is None:
        return None
    manifest = job.model_dump(mode="json", exclude_unset=True, exclude_none=True)
    try:
        spec = _overlaid(manifest["spec"], limits.parse_json(_note_on(claim)))
        noted = validate_job(manifest | {"spec": spec}, is_recorded=True, skips_unknown=True)
    except ValueError:  # edited by hand; `update` writes it again
        return None
    if job.spec.learner.resources.num_gpus:  # the note does not say how many the run had
        return with_default(noted, "spec.learner.processesPerNode", job.spec.learner.processes_per_node)
    return noted


def _note_on(claim: Manifest) -> str:
    return str((claim["metadata"].get("annotations") or {}).get(SETTINGS_ANNOTATION, "{}"))


def _overlaid(base: Any, top: Any) -> Any:
    if not (isinstance(base, dict) and isinstance(top, dict)):
        return top
    return base | {name: _overlaid(base.get(name), value) for name, value in top.items()}


def _noted_attributes() -> dict[str, Any]:
    tree: dict[str, Any] = {}
    for path in NOTED:
        *sections, name = map(to_snake, path.split("."))
        part = tree
        for section in sections:
            part = part.setdefault(section, {})
        part[name] = True
    return tree
