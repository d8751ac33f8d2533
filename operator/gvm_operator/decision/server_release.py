"""Lets Kubernetes itself remove the servers of a run that ends while no operator is there. Pure.

A Deployment restarts a server that exits, and no pod of a job may change anything in the cluster. So while the learner
runs, its Job owns the servers' Deployment and has a short time to live after its end. An operator that sees the end
undoes both, which keeps the learner's pods for inspection and the servers for the next attempt.
"""

from collections.abc import Sequence

from gvm_api import names
from gvm_api.spec import GVMTrainingJob
from gvm_operator.decision.actions import Action, Delete, Patch
from gvm_operator.decision.adoption import owner_reference
from gvm_operator.decision.observed import Manifest, Observed, is_finished, is_leaving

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
