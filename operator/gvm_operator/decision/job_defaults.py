"""Which defaults a job gets. Pure.

A job keeps the defaults with which it started until it is suspended. Otherwise a restarted learner could get other
nodes or credentials than its servers have, or than its queue has admitted.
"""

from gvm_api import names
from gvm_api.load import one_line
from gvm_api.spec import GVMTrainingJob
from gvm_api.status import TERMINAL
from gvm_operator.children.defaults import JobDefaults, config_map, recorded_in
from gvm_operator.decision.acceptance import INVALID_JOB_DEFAULTS, Acceptance
from gvm_operator.decision.actions import Action, Create, Patch
from gvm_operator.decision.adoption import owner_reference
from gvm_operator.decision.objects import is_leaving
from gvm_operator.decision.observed import Manifest, Observed


def in_effect(observed: Observed, current: JobDefaults, *, are_valid: bool) -> JobDefaults:
    """The operator's `current` defaults, or the recorded ones if these are invalid, or the job runs or has ended."""
    if are_valid and not (observed.pod_controllers or observed.status.phase in TERMINAL or is_leaving(observed.job)):
        return current
    try:
        return recorded_in(_record(observed))
    except ValueError:  # edited by hand; `record_actions` repairs it
        return current


def refusal(observed: Observed, problem: str) -> Acceptance | None:
    """Why a job that has never started has to wait, if the operator's defaults have a problem."""
    if not problem or observed.status.start_time or observed.pod_controllers:
        return None
    message = f"no new job starts until the operator's chart has valid jobDefaults: {problem}"
    return Acceptance(job=None, reason=INVALID_JOB_DEFAULTS, message=one_line(message, 1000))


def record_actions(observed: Observed, job: GVMTrainingJob, defaults: JobDefaults) -> list[Action]:
    """Record the defaults that are in effect. A job that never had any needs no record."""
    wanted, record = config_map(job, defaults), _record(observed)
    if record is not None:
        change = {"data": wanted["data"]}
        is_current = record.get("data", {}).items() >= wanted["data"].items()
        return [] if is_current else [Patch(kind="ConfigMap", name=wanted["metadata"]["name"], change=change)]
    if defaults == JobDefaults():
        return []
    wanted["metadata"]["ownerReferences"] = [owner_reference(observed.job)]
    return [Create(manifest=wanted)]


def _record(observed: Observed) -> Manifest | None:
    return observed.child("ConfigMap", names.defaults(observed.name))
