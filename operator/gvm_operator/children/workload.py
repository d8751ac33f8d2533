"""The Workload that represents a job in Kueue's queues, and the placement that Kueue adds to the job's pods. Pure.

Kueue reads the Workload and decides when the job may run. The operator creates the pods.
"""

from collections.abc import Collection, Mapping, Sequence

from gvm_api import names
from gvm_api.base import Manifest
from gvm_api.spec import GVMTrainingJob
from gvm_operator.children import topology
from gvm_operator.children.labels import JOB_LABEL, ROLE_LABEL, checksum, job_object
from gvm_operator.children.manifests import WORKLOADS
from gvm_operator.children.merge import overlaid
from gvm_operator.children.placement import is_beside_learner, without_nodes
from gvm_operator.children.queue_labels import TIME_LIMIT_LABEL

KUEUE_WORKLOAD = "Workload"
ADMITTED = {"gvm.rlhflow.dev/admitted": "true"}
"""Label on the Deployments and Jobs of a job that Kueue has admitted."""
REQUEST_LABEL = "gvm.rlhflow.dev/request"
"""Label on a Workload: a checksum of what it requests, which shows whether it is up to date."""


def pod_sets(children: Sequence[Manifest], *, excluded_nodes: Sequence[str] = ()) -> list[Manifest]:
    """One pod set for each role among a job's children."""
    return [_pod_set(child, excluded_nodes) for child in children if has_pods(child)]


def workload(
    job: GVMTrainingJob, pod_sets: Sequence[Manifest], *, queue: str, time_limit: int | None, spent_seconds: int = 0
) -> Manifest:
    """The Workload without its priority, which has to be read from the cluster.

    Its pod sets are admitted together or not at all. Of the job's `time_limit` in seconds, its earlier Workloads have
    used `spent_seconds`.
    """
    spec: Manifest = {"queueName": queue, "podSets": list(pod_sets)}
    name = names.workload(job.metadata.name)
    manifest = job_object(job, "kueue.x-k8s.io/v1beta2", KUEUE_WORKLOAD, "queue", name=name, spec=spec)
    labels = manifest["metadata"]["labels"]
    if time_limit is not None:
        spec["maximumExecutionTimeSeconds"] = max(1, time_limit - spent_seconds)
        labels[TIME_LIMIT_LABEL] = str(time_limit)
    labels[REQUEST_LABEL] = checksum(spec)
    return manifest


def with_placement(
    child: Manifest, status: Manifest, flavors: Mapping[str, Manifest], pinned_roles: Collection[str]
) -> Manifest:
    """A child with the placement that the admission chose for its pods, and no more pods than it allows.

    `status` is that of the admitted Workload, and `flavors` are the ResourceFlavors that it names.
    """
    if not has_pods(child):
        return child
    role, template = child["metadata"]["labels"][ROLE_LABEL], child["spec"]["template"]
    assignments = {assignment["name"]: assignment for assignment in status["admission"]["podSetAssignments"]}
    host = names.LEARNER if is_beside_learner(template["spec"]) else role  # the role whose nodes the pods use
    chosen = dict.fromkeys((assignments[host].get("flavors") or {}).values())
    specs = [flavors[name].get("spec") or {} for name in chosen]
    additions = [{"nodeSelector": spec.get("nodeLabels"), "tolerations": spec.get("tolerations")} for spec in specs]
    checks = status.get("admissionChecks") or ()  # e.g. that a node pool was enlarged for the job
    additions += [update for check in checks for update in check.get("podSetUpdates") or () if update["name"] == host]

    def merge_maps(part: Manifest, key: str) -> Manifest:
        return {name: value for source in (part, *additions) for name, value in (source.get(key) or {}).items()}

    pods = template["spec"]
    tolerations = [toleration for source in (pods, *additions) for toleration in source.get("tolerations") or ()]
    metadata = {key: merge_maps(template["metadata"], key) for key in ("labels", "annotations")}
    placement = {"nodeSelector": merge_maps(pods, "nodeSelector"), "tolerations": tolerations}
    spec: Manifest = {"template": overlaid(template, {"metadata": metadata, "spec": placement})}
    if role in pinned_roles and assignments[role].get("topologyAssignment"):
        spec["template"] = topology.gated(spec["template"], names.workload(child["metadata"]["labels"][JOB_LABEL]))
    if child["kind"] == "Deployment" and "count" in assignments[role]:
        spec["replicas"] = min(child["spec"]["replicas"], assignments[role]["count"])
    return overlaid(child, {"metadata": {"labels": ADMITTED}, "spec": spec})


def has_pods(child: Manifest) -> bool:
    """Whether a child creates pods."""
    return child["kind"] in WORKLOADS


def _pod_set(child: Manifest, excluded_nodes: Sequence[str]) -> Manifest:
    spec = child["spec"]
    count = spec["replicas"] if child["kind"] == "Deployment" else spec["parallelism"]
    template = {**spec["template"], "spec": without_nodes(spec["template"]["spec"], excluded_nodes)}
    return {"name": child["metadata"]["labels"][ROLE_LABEL], "count": count, "template": template}
