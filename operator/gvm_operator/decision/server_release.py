"""Lets Kubernetes itself remove the servers of a run that ends while no operator is there. Pure.

A Deployment restarts a server that exits, and no pod of a job may change anything in the cluster. So while the learner
runs, its Job owns the servers' Deployment and has a short time to live after its end. An operator that sees the end
undoes both, which keeps the learner's pods for inspection and the servers for the next attempt.
"""

from collections.abc import Sequence

from gvm_api import names
from gvm_api.spec import GVMTrainingJob
from gvm_operator.decision import conditions
from gvm_operator.decision.actions import Action, Delete, Patch
from gvm_operator.decision.adoption import owner_reference
from gvm_operator.decision.objects import condition_of, is_active, is_finished, is_leaving, role_of
from gvm_operator.decision.observed import Manifest, Observed

TIME_TO_LIVE = "ttlSecondsAfterFinished"
SECONDS = 30
"""How long an operator has to see that the learner has ended."""


def actions(observed: Observed, job: GVMTrainingJob, planned: Sequence[Action]) -> list[Action]:
    """What has to happen before the `planned` actions, so that deleting a learner's Job only deletes that."""
    deleted = {action.uid for action in planned if isinstance(action, Delete)}
    if is_leaving(observed.job) or observed.job["metadata"]["uid"] in deleted:
        return []

    def staying(children: Sequence[Manifest]) -> list[Manifest]:
        return [child for child in children if not is_leaving(child) and child["metadata"]["uid"] not in deleted]

    learners = staying([*observed.learner_jobs.values()])
    servers = staying(observed.of_role("Deployment", names.ROLLOUT))
    current = observed.learner_jobs.get(observed.attempt)
    is_running = current in learners and not is_finished(current or {}) and observed.learners_of(observed.attempt)
    owner = current if is_running and servers and job.spec.run_policy.cleanup_policy != "None" else None
    return [
        *(patch for deployment in servers for patch in _owner_update(deployment, owner or observed.job)),
        *(patch for learner in learners for patch in _time_to_live_update(learner, is_owner=learner is owner)),
    ]


def has_expired(observed: Observed, job: GVMTrainingJob) -> bool:
    """Whether the learner's Job has gone with its servers, although it had running pods when an operator last looked.

    An operator that is there sees the pods stop if somebody deletes their Job, and its status says so.
    """
    last_seen, current = observed.status.role(names.LEARNER), observed.learner_jobs.get(observed.attempt)
    running = conditions.find(observed.status.conditions, conditions.LEARNER_RUNNING)
    was_stopping = running is None or running.reason == "Stopping" or observed.stopped_learner is not None
    if was_stopping or not (last_seen.desired and last_seen.ready) or job.spec.rollout.colocate:
        return False
    if observed.pods_of(names.LEARNER, attempt=observed.attempt):  # they show what has happened
        return False
    if current is not None:  # it stays until its servers have stopped
        return is_leaving(current) and TIME_TO_LIVE in current["spec"] and condition_of(current, "Failed") is not None
    has_pods = any(map(is_active, observed.learners_of(observed.attempt)))
    return not has_pods and [role_of(child) for child in observed.of_kind("Deployment")] == [names.ALLOCATOR]


def _owner_update(deployment: Manifest, owner: Manifest) -> list[Action]:
    owners = [reference["uid"] for reference in deployment["metadata"].get("ownerReferences") or ()]
    if not owners or owner["metadata"]["uid"] in owners:  # an orphan is adopted first
        return []
    reference = owner_reference({"apiVersion": "batch/v1", **owner})  # the cache keeps no apiVersion of a Job
    change = {"metadata": {"ownerReferences": [reference]}}
    return [Patch(kind="Deployment", name=deployment["metadata"]["name"], change=change)]


def _time_to_live_update(learner: Manifest, *, is_owner: bool) -> list[Action]:
    """Another time to live is an admission webhook's, and stays."""
    before, after = (None, SECONDS) if is_owner else (SECONDS, None)
    if learner["spec"].get(TIME_TO_LIVE) != before:
        return []
    return [Patch(kind="Job", name=learner["metadata"]["name"], change={"spec": {TIME_TO_LIVE: after}})]
