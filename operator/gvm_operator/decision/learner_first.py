"""Keeps a job's servers from taking the GPUs that its learner needs. Pure.

The scheduler spreads the servers over the nodes, after which no node may have room for a pod of the learner, although
all pods would fit together. So servers only start once the scheduler has decided about the learner, and they leave
while it lacks room. No pod's template is involved, so a job whose learner has its nodes is never disturbed.
"""

import re
from collections.abc import Sequence

from gvm_api import names
from gvm_api.spec import GVMTrainingJob
from gvm_operator.children.placement import may_require_servers
from gvm_operator.children.pods import is_scheduled_with_others
from gvm_operator.children.workload import has_pods
from gvm_operator.decision.objects import is_placed, role_of
from gvm_operator.decision.observed import Manifest, Observed
from gvm_operator.decision.reasons import scheduler_message

_NO_ROOM = re.compile("Insufficient |cannot allocate all claims")
"""The scheduler's words for a node whose resources or devices are taken. It gives no code for them."""


def stopped_roles(observed: Observed, job: GVMTrainingJob, wanted: Sequence[Manifest], attempt: int) -> tuple[str, ...]:
    """The roles that get no pods for now, so that this attempt of the learner can choose its nodes."""
    if not _compete(job, wanted):
        return ()
    pods = observed.pods_of(names.LEARNER, attempt=attempt)
    refusals = [message for pod in pods if (message := scheduler_message(pod))]
    is_undecided = not refusals and sum(map(is_placed, pods)) < job.spec.learner.replicas
    has_servers = any(servers["spec"]["replicas"] for servers in observed.of_role("Deployment", names.ROLLOUT))
    lacks_room = any(map(_NO_ROOM.search, refusals))
    return (names.ROLLOUT,) if lacks_room or (is_undecided and not has_servers) else ()


def _compete(job: GVMTrainingJob, wanted: Sequence[Manifest]) -> bool:
    """Whether servers could get the learner's GPUs, and the learner could be placed without them."""
    if job.spec.rollout.colocate or not (job.spec.learner.resources.num_gpus and job.spec.rollout.resources.num_gpus):
        return False
    templates = {role_of(child): child["spec"]["template"] for child in wanted if has_pods(child)}
    learner, servers = templates[names.LEARNER], templates[names.ROLLOUT]
    of_learner, of_servers = (template["spec"].get("nodeSelector") or {} for template in (learner, servers))
    have_own_nodes = any(of_servers.get(label, value) != value for label, value in of_learner.items())
    return not (have_own_nodes or may_require_servers(learner["spec"]) or is_scheduled_with_others(servers))
