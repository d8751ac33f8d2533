"""Keeps pods that share a claim on one node, unless the claim can be mounted on several. Pure.

The scheduler does not do this: it would place the pods anywhere, and all but those on one node could not start.
"""

from collections.abc import Iterator, Mapping, Sequence
from types import MappingProxyType

from gvm_api import names
from gvm_api.base import Manifest
from gvm_api.errors import SpecProblem
from gvm_api.job_models import JobModel
from gvm_api.spec import GVMTrainingJob, LearnerSpec, PodSpec, RolloutSpec
from gvm_host.model_folder import has_model_in_code
from gvm_operator.children.labels import JOB_LABEL, ROLE_LABEL
from gvm_operator.children.merge import nested, overlaid

AccessModes = Mapping[str, Sequence[str]]
"""The access modes of existing claims, by name."""

UNKNOWN: AccessModes = MappingProxyType({})
"""Without a cluster, the claims of the run directory and of the code are assumed to have `storage.accessModes`."""
_REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
_HOST = "kubernetes.io/hostname"


def run_volume(job: GVMTrainingJob) -> Manifest:
    """The source of the volume with the run directory."""
    claim = job.spec.storage.existing_claim or names.run_claim(job.metadata.name)
    return dict(job.spec.storage.volume) or {"persistentVolumeClaim": {"claimName": claim}}


def claim_in(volume: object) -> str:
    """The name of a volume's claim. Empty for any other kind of volume."""
    return str(nested(volume, "persistentVolumeClaim", "claimName") or "")


def servers_read_run(job: GVMTrainingJob) -> bool:
    """Whether the servers need the run directory: for new weights, or for the copy of another job's model."""
    path = job.spec.model.path
    starts_from_job = JobModel.named_by(path) or JobModel.copied_to(path, run=job.metadata.name)
    return job.spec.weight_sync.backend == "filesystem" or starts_from_job is not None


def claims_by_role(job: GVMTrainingJob) -> dict[str, set[str]]:
    """The claims that the pods of each role mount."""
    spec, run = job.spec, claim_in(run_volume(job))
    code = claim_in(spec.code.volume) if spec.code else ""
    claims = {role: _listed_claims(getattr(spec, role)) for role in names.ROLES}
    claims[names.LEARNER] |= {run, code}
    claims[names.ALLOCATOR].add(run)
    if servers_read_run(job) or any(mount.get("name") == "run" for mount in spec.rollout.volume_mounts):
        claims[names.ROLLOUT].add(run)
    if has_model_in_code(spec):
        claims[names.ROLLOUT].add(code)
    if spec.rollout.colocate:
        claims[names.LEARNER] |= claims[names.ROLLOUT]
        claims[names.ROLLOUT] = set()
    return {role: mounted - {""} for role, mounted in claims.items()}


def _listed_claims(pods: PodSpec) -> set[str]:
    in_template = pods.pod_template.get("spec", {}).get("volumes")
    return set(map(claim_in, (*pods.volumes, *(in_template if isinstance(in_template, list) else ()))))


def single_node_claims(job: GVMTrainingJob, modes: AccessModes = UNKNOWN) -> dict[str, set[str]]:
    """The claims of each role that only one node can mount at a time."""
    storage, run = job.spec.storage, claim_in(run_volume(job))
    code = claim_in(job.spec.code.volume) if job.spec.code else ""
    known = {**({} if storage.volume else dict.fromkeys((run, code), storage.access_modes)), **modes}

    def is_single_node(claim: str) -> bool:
        shared = {"ReadWriteMany"} if claim == run else {"ReadWriteMany", "ReadOnlyMany"}
        return claim in known and shared.isdisjoint(known[claim])

    return {role: set(filter(is_single_node, claims)) for role, claims in claims_by_role(job).items()}


def followers(job: GVMTrainingJob, modes: AccessModes = UNKNOWN) -> tuple[str, ...]:
    """The roles that a single-node claim ties to the learner's node. They can only move to another node together."""
    claims = single_node_claims(job, modes)
    return tuple(
        role
        for role in (names.ALLOCATOR, names.ROLLOUT)
        if any(claims[role] & claims[other] for other in names.ROLES if other != role)
    )


def constrain(job: GVMTrainingJob, role: str, spec: Manifest, modes: AccessModes) -> None:
    """Add the affinity that their claims require to the pods of a role.

    The node is chosen for the learner, and may only be open to pods with GPUs. Others wait until the learner has a
    node. The learner joins pods that are left from before, and can start without any, because Kubernetes ignores an
    affinity that nothing but the pod itself would satisfy.
    """
    tied, has_claim = followers(job, modes), bool(single_node_claims(job, modes)[role])
    if role in tied:
        _require_node_of(spec, _selector(job.metadata.name, [names.LEARNER]))
        tolerate_learner_nodes(job, spec)
    elif role == names.LEARNER and (tied or has_claim):
        _require_node_of(spec, _selector(job.metadata.name, [names.LEARNER, *tied[:1]]))
    elif role == names.ROLLOUT and has_claim:  # also a single server, because they can be scaled at any time
        _require_node_of(spec, {"matchLabels": {JOB_LABEL: job.metadata.name, ROLE_LABEL: role}})


def _selector(job_name: str, roles: list[str]) -> Manifest:
    expressions = [{"key": ROLE_LABEL, "operator": "In", "values": roles}]
    return {"matchLabels": {JOB_LABEL: job_name}, "matchExpressions": expressions}


def _require_node_of(spec: Manifest, selector: Manifest) -> None:
    _add_pod_affinity(spec, _REQUIRED, {"topologyKey": _HOST, "labelSelector": selector})


def prefer_node_of(spec: Manifest, job_name: str) -> None:
    """While another job has an allocator, its volume is attached to that node."""
    selector = {"matchLabels": {JOB_LABEL: job_name, ROLE_LABEL: names.ALLOCATOR}}
    term = {"weight": 100, "podAffinityTerm": {"topologyKey": _HOST, "labelSelector": selector}}
    _add_pod_affinity(spec, "preferredDuringSchedulingIgnoredDuringExecution", term)


def _add_pod_affinity(spec: Manifest, kind: str, term: Manifest) -> None:
    affinity = spec.get("affinity") or {}
    pod_affinity = affinity.get("podAffinity") or {} if isinstance(affinity, dict) else None
    terms = pod_affinity.get(kind) or () if isinstance(pod_affinity, dict) else None
    if pod_affinity is not None and isinstance(terms, list | tuple):  # other shapes are for the API server to refuse
        spec["affinity"] = {**affinity, "podAffinity": {**pod_affinity, kind: [*terms, term]}}


def tolerate_learner_nodes(job: GVMTrainingJob, spec: Manifest) -> None:
    """Add the learner's tolerations, including those that clusters give to pods which request a GPU."""
    learner = job.spec.learner
    for_gpus = ({"key": name, "operator": "Exists", "effect": "NoSchedule"} for name in learner.resources.gpu_names)
    existing = spec.get("tolerations") or []
    if added := [each for each in (*map(dict, learner.tolerations), *for_gpus) if each not in existing]:
        spec["tolerations"] = [*existing, *added]


def is_beside_learner(spec: Manifest) -> bool:
    """Whether these pods have to run on the learner's node."""
    return any(
        expression.get("key") == ROLE_LABEL
        for term in _required_terms(spec, "podAffinity")
        for expression in _objects_at(term, "labelSelector", "matchExpressions")
    )


def depends_on_other_pods(template: Manifest, *, except_allocator: bool = False) -> bool:
    """Whether pods require a pod affinity or anti-affinity, optionally apart from the learner's to its allocator."""
    terms = _required_terms(template["spec"], "podAffinity") + _required_terms(template["spec"], "podAntiAffinity")
    if except_allocator:
        selector = _selector(template["metadata"]["labels"][JOB_LABEL], [names.LEARNER, names.ALLOCATOR])
        terms = [term for term in terms if term.get("labelSelector") != selector]
    return bool(terms)


def may_require_servers(spec: Manifest) -> bool:
    """Whether these pods have a required affinity that does not rule out the servers by their role."""
    return any(names.ROLLOUT in _selected_roles(term) for term in _required_terms(spec, "podAffinity"))


def _selected_roles(term: Manifest) -> Sequence[object]:
    if (role := nested(term, "labelSelector", "matchLabels", ROLE_LABEL)) is not None:
        return [role]
    for expression in _objects_at(term, "labelSelector", "matchExpressions"):
        match expression:
            case {"key": key, "operator": "In", "values": [*roles]} if key == ROLE_LABEL:
                return roles
    return names.ROLES


def _required_terms(spec: Manifest, kind: str) -> list[Manifest]:
    return _objects_at(spec, "affinity", kind, _REQUIRED)


def _objects_at(value: object, *path: str) -> list[Manifest]:
    """The objects of a nested list. What a user has written in another shape is left for the API server to refuse."""
    entries = nested(value, *path)
    return [entry for entry in entries if isinstance(entry, dict)] if isinstance(entries, list | tuple) else []


def other_nodes_than(nodes: Sequence[str]) -> list[Manifest]:
    """The `matchFields` of a node selector that rules out these nodes. Each field may only have one value."""
    return [{"key": "metadata.name", "operator": "NotIn", "values": [node]} for node in nodes]


def without_nodes(spec: Manifest, nodes: Sequence[str]) -> Manifest:
    """A pod's spec with a required affinity that rules out these nodes, in each of the user's alternatives."""
    if not nodes:
        return spec
    terms = nested(spec, "affinity", "nodeAffinity", _REQUIRED, "nodeSelectorTerms") or [{}]
    terms = [{**term, "matchFields": [*(term.get("matchFields") or ()), *other_nodes_than(nodes)]} for term in terms]
    return overlaid(spec, {"affinity": {"nodeAffinity": {_REQUIRED: {"nodeSelectorTerms": terms}}}})


def one_node_warnings(job: GVMTrainingJob, modes: AccessModes = UNKNOWN) -> Iterator[SpecProblem]:
    """A warning for each group of several pods with GPUs that claims tie to one node."""
    spec, claims, tied = job.spec, single_node_claims(job, modes), followers(job, modes)
    groups = [(names.LEARNER, names.ROLLOUT)] if names.ROLLOUT in tied else [(names.LEARNER,), (names.ROLLOUT,)]
    pods: dict[str, LearnerSpec | RolloutSpec] = {names.LEARNER: spec.learner, names.ROLLOUT: spec.rollout}
    for group in groups:
        roles = [role for role in group if pods[role].resources.num_gpus]
        causes = sorted({claim for role in roles for claim in claims[role]})
        num_pods = sum(pods[role].replicas for role in roles)
        if not causes or num_pods < 2:
            continue
        num_gpus = sum(pods[role].replicas * pods[role].resources.num_gpus for role in roles)
        yield SpecProblem(
            "spec.storage.accessModes",
            f"without ReadWriteMany for claim {' and '.join(causes)}, the {num_pods} pods of {' and '.join(roles)} "
            f"must fit on one node, with {num_gpus} GPUs",
            "if they do not, use a new claim with accessModes: [ReadWriteMany], of a storage class that has it",
        )
