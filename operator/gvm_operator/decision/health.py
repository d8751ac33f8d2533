"""Ready, Reconciling and Stalled: the status in the terms by which Helm, Flux and others judge any resource. Pure.

They follow kstatus, https://github.com/kubernetes-sigs/cli-utils/tree/master/pkg/kstatus.
"""

from gvm_api import names
from gvm_api.status import NO_GOOD_MODEL, TERMINAL, Condition, JobStatus
from gvm_operator.decision import conditions, dead_ends, source_models
from gvm_operator.decision.actions import Refusal
from gvm_operator.decision.conditions import ConditionState
from gvm_operator.decision.observed import Observed
from gvm_operator.decision.reasons import SILENT
from gvm_operator.decision.verdicts import FINISHED, SERVERS_UNREACHABLE


def with_health(observed: Observed, status: JobStatus, *, dead_end: Refusal | None = None) -> JobStatus:
    """The status with the three conditions that follow from the rest of it, and from a refusal that will not pass."""
    holds, reason, message = _health(status, dead_end)
    # kstatus waits as long as Ready is False, and a job that is suspended as the user asked will not get further.
    kinds = conditions.HEALTH if holds else (conditions.RECONCILING, conditions.STALLED)
    verdicts = [
        ConditionState(type=kind, status=kind == holds, reason=reason, message=message if kind == holds else "")
        for kind in kinds
    ]
    before = [condition for condition in observed.status.conditions if condition.type in kinds]
    health = conditions.apply_verdicts(before, verdicts, now=observed.now, generation=status.observed_generation)
    others = [condition for condition in status.conditions if condition.type not in conditions.HEALTH]
    return status.model_copy(update={"conditions": (*others, *sorted(health, key=lambda condition: condition.type))})


def _health(status: JobStatus, refusal: Refusal | None) -> tuple[str, str, str]:
    """The health condition that is true, if any, with its reason and message."""
    accepted = conditions.find(status.conditions, conditions.ACCEPTED)
    suspended = conditions.find(status.conditions, conditions.SUSPENDED)
    if status.phase == "Failed":
        failed = conditions.find(status.conditions, conditions.FAILED)
        return conditions.STALLED, failed.reason if failed else "Failed", status.message
    if status.has_ended_without_model:
        return conditions.STALLED, NO_GOOD_MODEL, status.message
    if status.phase not in TERMINAL and accepted is not None and accepted.status == "False":
        return conditions.STALLED, accepted.reason, accepted.message
    if status.phase not in TERMINAL and suspended is not None and suspended.reason != "Resumed":
        is_at_rest = suspended.reason == "Suspended"
        return "" if is_at_rest else conditions.RECONCILING, suspended.reason, suspended.message
    copies = conditions.find(status.conditions, conditions.MODELS_COPIED)
    if status.phase not in TERMINAL and copies is not None and copies.reason in source_models.DEAD_ENDS:
        return conditions.STALLED, copies.reason, copies.message
    if refusal is not None:
        return conditions.STALLED, dead_ends.REFUSED, refusal.message
    if status.phase not in TERMINAL and (dead_end := dead_ends.find(status.conditions)):
        return conditions.STALLED, dead_end.reason, dead_end.message
    if status.phase == "Running" and (standstill := _standstill(status)):
        return conditions.RECONCILING, standstill.reason, standstill.message
    if status.phase in ("Running", "Succeeded"):
        return conditions.READY, status.phase, "the job trains" if status.phase == "Running" else status.message
    return conditions.RECONCILING, status.phase, status.message


def lacks_servers(status: JobStatus) -> bool:
    """Whether the job's learner trains, and none of its servers is ready."""
    servers = status.role(names.ROLLOUT)
    is_training = status.phase == "Running" and conditions.is_true(status.conditions, conditions.LEARNER_RUNNING)
    return is_training and servers.desired > 0 and servers.ready == 0


def _standstill(status: JobStatus) -> Condition | None:
    """Why a job that is running does not train: its learner is silent, or none of its servers works."""
    learner = conditions.find(status.conditions, conditions.LEARNER_RUNNING)
    servers = conditions.find(status.conditions, conditions.ROLLOUT_READY)
    if learner is None or servers is None or learner.reason == FINISHED:
        return None
    if learner.reason == SILENT:
        return learner
    return servers if servers.reason == SERVERS_UNREACHABLE or not status.role(names.ROLLOUT).ready else None
