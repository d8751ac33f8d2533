"""Every connection between a job's processes, held against the NetworkPolicies and the token's rules.

Each is checked for a new job, and for a job of every earlier release once it has pods that this operator has made.
tests/smoke/test_closed.py shows on real processes that the probes and scrapes need no token.
"""

from contextlib import closing
from typing import NamedTuple

import pytest
from app_requests import request
from cluster_in_memory import FakeCluster, FakeOperator, new_job
from earlier_releases import ARCHIVES, release_of, unpack
from job_lives import fail_gang, start
from probes import OPERATOR, requests_to
from rendered_chart import objects, pod

from gvm_allocator.app import create_app
from gvm_allocator.service.store import Store
from gvm_api import env, yaml_format
from gvm_api.names import ALLOCATOR, LEARNER, ROLES, ROLLOUT
from gvm_operator.children.labels import IMAGE_ANNOTATION, ROLE_LABEL
from gvm_operator.children.network import Neighbours
from gvm_operator.children.site import PORT, RENDEZVOUS_PORT, WEIGHTS_PORT, Images
from gvm_operator.clients.cluster import ClusterError
from gvm_runs import hub_commits
from gvm_vllm.bearer import OPEN_PATHS

PROMETHEUS, RANDOM_PORT = "prometheus", 41234
NEIGHBOURS = Neighbours(operator="gvm-system", monitoring="monitoring")
NEW_IMAGES = Images(rollout="rollout:new", allocator="allocator:new", learner="learner:new")
GPU = {"resources": {"limits": {"nvidia.com/gpu": 1}}}


class Connection(NamedTuple):
    source: str
    target: str
    port: int
    path: str = ""
    """A typical one, if it is HTTP."""
    has_token: bool = False
    backend: str = ""
    """Of the weight sync, if only that one needs the connection."""


CONNECTIONS = (
    Connection(LEARNER, ALLOCATOR, PORT, "/v1/jobs/a/ledger", has_token=True),
    Connection(LEARNER, ROLLOUT, PORT, "/gvm/v1/samples", has_token=True),
    Connection(LEARNER, LEARNER, RENDEZVOUS_PORT),
    Connection(LEARNER, LEARNER, RANDOM_PORT),  # gloo and NCCL
    Connection(ROLLOUT, ALLOCATOR, PORT, hub_commits.ROUTE, has_token=True),
    Connection(ROLLOUT, LEARNER, WEIGHTS_PORT, "/shard", has_token=True, backend="http"),
    Connection(ROLLOUT, ROLLOUT, WEIGHTS_PORT, "/shard", has_token=True, backend="http"),
    Connection(LEARNER, ROLLOUT, RANDOM_PORT, backend="nccl"),
    Connection(ROLLOUT, LEARNER, RANDOM_PORT, backend="nccl"),
    Connection(ROLLOUT, ROLLOUT, RANDOM_PORT, backend="nccl"),
    Connection(OPERATOR, ALLOCATOR, PORT, "/v1/jobs/a/progress", has_token=True),
    *(Connection(PROMETHEUS, role, PORT, "/metrics") for role in ROLES),
)
"""The kubelet's probes and `kubectl port-forward` come from the node, which no policy keeps out."""


def templates(cluster):
    """By role. That of the learner is of its newest attempt."""
    workloads = [*cluster.list("Deployment").items, *cluster.list("Job").items]
    workloads.sort(key=lambda workload: workload["metadata"]["name"])
    return {each["metadata"]["labels"][ROLE_LABEL]: each["spec"]["template"] for each in workloads}


def is_admitted(cluster, source, target, port):
    """Whether Kubernetes lets the connection through."""
    places = {role: ("default", template["metadata"]["labels"]) for role, template in templates(cluster).items()}
    places[OPERATOR] = NEIGHBOURS.operator, pod(objects())["metadata"]["labels"]
    places[PROMETHEUS] = NEIGHBOURS.monitoring, {}
    namespace, labels = places.get(source, ("default", {}))

    def selects(selector, labels):
        return selector.get("matchLabels", {}).items() <= labels.items()

    def is_source(peer):
        namespaces = peer.get("namespaceSelector", {"matchLabels": {"kubernetes.io/metadata.name": "default"}})
        is_there = selects(namespaces, {"kubernetes.io/metadata.name": namespace})
        return is_there and selects(peer.get("podSelector", {}), labels)

    policies = [policy["spec"] for policy in cluster.list("NetworkPolicy").items]
    (policy,) = (policy for policy in policies if selects(policy["podSelector"], places[target][1]))
    assert policy["policyTypes"] == ["Ingress"]
    rules = [rule for rule in policy["ingress"] if any(map(is_source, rule["from"]))]
    return any("ports" not in rule or port in [each["port"] for each in rule["ports"]] for rule in rules)


def check_connections(cluster, backend="http"):
    for connection in (each for each in CONNECTIONS if each.backend in ("", backend)):
        assert is_admitted(cluster, *connection[:3]), connection
        assert not is_admitted(cluster, "another pod", *connection[1:3]), connection
        for role in {connection.source, connection.target}.intersection(ROLES) if connection.has_token else ():
            variables = templates(cluster)[role]["spec"]["containers"][0]["env"]
            (token,) = (entry for entry in variables if entry["name"] == env.ALLOCATOR_TOKEN)
            assert token["valueFrom"]["secretKeyRef"]["name"] == "a-allocator-token"


def upgraded(archive, folder):
    cluster = FakeCluster()
    cluster.hold(yaml_format.load_all((unpack(archive, folder) / "cluster.yaml").read_text()))
    # The archived job names its servers' image. Without that, they are renewed like the other pods.
    cluster.patch("Deployment", "default", "a-rollout", {"metadata": {"annotations": {IMAGE_ANNOTATION: "earlier"}}})
    return cluster, FakeOperator(cluster, neighbours=NEIGHBOURS, images=NEW_IMAGES)


def archive_of(release):
    return next(archive for archive in ARCHIVES if release_of(archive) == release)


@pytest.mark.parametrize("backend", ["http", "filesystem", "nccl"])
def test_a_new_job_has_all_its_connections(backend):
    cluster = FakeCluster()
    roles = {"rollout": GPU, "learner": GPU} if backend == "nccl" else {}
    start(cluster, FakeOperator(cluster, neighbours=NEIGHBOURS), new_job, weightSync={"backend": backend}, **roles)
    check_connections(cluster, backend)


@pytest.mark.parametrize("archive", ARCHIVES, ids=release_of)
def test_a_job_of_an_earlier_release_gets_its_policies_with_its_new_pods(archive, tmp_path):
    cluster, operator = upgraded(archive, tmp_path)
    operator.run(3)
    fail_gang(cluster, operator)
    cluster.wait(10)
    operator.run(3)
    check_connections(cluster)


def test_policies_stay_as_long_as_the_pods_do(tmp_path):
    cluster, operator = upgraded(archive_of("0.12.0"), tmp_path)
    operator.run(3)
    assert not [line for line in cluster.log if "NetworkPolicy" in line]


def test_servers_that_get_another_probe_can_reach_the_allocator(tmp_path):
    """Their job may have begun under 0.12.0, whose policies 0.13.0 has kept."""
    cluster, operator = upgraded(archive_of("0.13.0"), tmp_path)
    earlier = upgraded(archive_of("0.12.0"), tmp_path / "earlier")[0].get("NetworkPolicy", "default", "a-allocator")
    cluster.patch("NetworkPolicy", "default", "a-allocator", {"spec": earlier["spec"]})
    assert not is_admitted(cluster, ROLLOUT, ALLOCATOR, PORT)
    operator.run(3)
    check_connections(cluster)


def test_no_pod_is_renewed_until_its_policy_is(tmp_path):
    def fault(verb, kind, _):
        if (verb, kind) == ("patch", "NetworkPolicy"):
            raise ClusterError(403, "Forbidden", "not now")

    cluster, operator = upgraded(archive_of("0.12.0"), tmp_path)
    fail_gang(cluster, operator)
    cluster.wait(10)
    before, working, cluster.fault = templates(cluster), cluster.fault, fault
    with pytest.raises(AssertionError):  # of the refusal
        operator.run(1)
    assert templates(cluster) == before
    cluster.fault = working
    operator.run(3)
    check_connections(cluster)


def test_only_the_connections_with_the_token_need_it(tmp_path):
    needs = {(each.target, each.path): each.has_token for each in CONNECTIONS if each.path and each.port == PORT}
    needs |= {(role, path): False for role in ROLES for _, path in requests_to(role)}
    with closing(Store(tmp_path / "allocator.sqlite")) as store:
        app = create_app(store, "secret", run_dir=tmp_path)
        for (target, path), needs_token in needs.items():
            if target == ALLOCATOR:
                assert (request(app, "GET", path, headers={}).status_code == 401) == needs_token, path
                assert request(app, "GET", path).status_code != 401, path
            elif target == ROLLOUT:
                assert (path.partition("?")[0] not in OPEN_PATHS) == needs_token, path
