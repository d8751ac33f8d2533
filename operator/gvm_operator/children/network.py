"""NetworkPolicies of a job: who may connect to which of its pods.

They add to the job's token, and are the only protection of torchrun's rendezvous and NCCL between pods.
"""

from dataclasses import dataclass

from gvm_api import names
from gvm_api.base import Manifest
from gvm_api.spec import GVMTrainingJob
from gvm_operator.children.labels import job_object, labels
from gvm_operator.children.site import PORT, WEIGHTS_PORT

_TUNNEL_PORT = 15008  # of Istio's ambient mode, which encrypts connections between pods
_NAMESPACE_LABEL = "kubernetes.io/metadata.name"  # set by Kubernetes on every namespace


@dataclass(frozen=True, kw_only=True, slots=True)
class Neighbours:
    """Other namespaces whose pods may connect to the job's."""

    operator: str
    """Namespace of the operator, which reads the learner's progress from the allocator."""
    monitoring: str = ""
    """Namespace of Prometheus. Empty: none."""


def policies(job: GVMTrainingJob, neighbours: Neighbours) -> list[Manifest]:
    """One policy per role that rejects all other incoming traffic. Outgoing traffic is not restricted."""
    learner = {"podSelector": {"matchLabels": labels(job, names.LEARNER)}}
    rollout = {"podSelector": {"matchLabels": labels(job, names.ROLLOUT)}}
    operator = {
        **_namespace_peer(neighbours.operator),
        "podSelector": {"matchLabels": {"app.kubernetes.io/name": "gvm-operator"}},
    }
    monitoring = [_namespace_peer(neighbours.monitoring)] if neighbours.monitoring else []
    to_scrape = [{"from": monitoring, "ports": _ports(PORT)}] if monitoring else []
    to_learner = [{"from": [learner]}, {"from": [rollout], "ports": _ports(WEIGHTS_PORT)}]
    to_rollout = [{"from": [learner, *monitoring], "ports": _ports(PORT)}]
    if job.spec.weight_sync.backend == "http":  # servers pass weights on
        to_rollout.append({"from": [rollout], "ports": _ports(WEIGHTS_PORT)})
    if job.spec.weight_sync.backend == "nccl":  # it connects in both directions, on random ports
        to_learner = [{"from": [learner, rollout]}]
        to_rollout = [{"from": [learner, rollout]}, *to_rollout]
    return [
        _policy(job, names.ROLLOUT, to_rollout),
        _policy(job, names.ALLOCATOR, [{"from": [learner, rollout, operator, *monitoring], "ports": _ports(PORT)}]),
        _policy(job, names.LEARNER, [*to_learner, *to_scrape]),
    ]


def _policy(job: GVMTrainingJob, role: str, ingress: list[Manifest]) -> Manifest:
    spec = {"podSelector": {"matchLabels": labels(job, role)}, "policyTypes": ["Ingress"], "ingress": ingress}
    return job_object(job, "networking.k8s.io/v1", "NetworkPolicy", role, spec=spec)


def _namespace_peer(name: str) -> Manifest:
    return {"namespaceSelector": {"matchLabels": {_NAMESPACE_LABEL: name}}}


def _ports(port: int) -> list[Manifest]:
    """The ports to open: `port`, and the one through which a service mesh tunnels connections."""
    return [{"protocol": "TCP", "port": number} for number in (port, _TUNNEL_PORT)]
