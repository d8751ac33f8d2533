"""A job that cannot start by itself is Stalled and has no servers. One that only has to wait keeps them."""

import pytest
from job_lives import WORKING, start

from gvm_operator.clients.cluster import ClusterError
from gvm_operator.runtime.execution import carry_out

INVALID = ClusterError(400, "BadRequest", 'Job in version "v1" cannot be handled as a Job: cannot unmarshal number')
OVER_QUOTA = ClusterError(403, "Forbidden", "exceeded quota: team")
OVER_NAMED_QUOTA = ClusterError(403, "Forbidden", "exceeded quota: denied-claims")
BY_WEBHOOK = ClusterError(403, "Forbidden", 'admission webhook "labels.example.com" denied the request: no team')
BY_POLICY = ClusterError(403, "Forbidden", "ValidatingAdmissionPolicy 'a' with binding 'b' denied request: no team")


def refuse(cluster, operator, errors):
    """Reconcile for a while, during which these objects cannot be created."""

    def fault(verb, kind, name):
        if verb == "create" and (error := errors.get(f"{kind} {name}")):
            raise error

    serve, cluster.fault = cluster.fault, fault
    for _ in range(5):
        carry_out(cluster, operator.refresh().observed(), operator.decide(), operator.cache.store)
        cluster.step()
    cluster.fault = serve


def state(cluster):
    return cluster.condition("Stalled")["status"], len(cluster.active_pods("rollout"))


@pytest.mark.parametrize(
    ("name", "error", "expected"),
    [
        ("Job a-learner-0", INVALID, ("True", 0)),
        ("Deployment a-allocator", INVALID, ("True", 0)),
        ("Deployment a-rollout", INVALID, ("True", 0)),
        ("Job a-learner-0", BY_WEBHOOK, ("True", 0)),
        ("Job a-learner-0", BY_POLICY, ("True", 0)),
        ("Job a-learner-0", OVER_QUOTA, ("False", 4)),
        ("Job a-learner-0", OVER_NAMED_QUOTA, ("False", 4)),
    ],
)
def test_a_refused_object_frees_the_servers_until_it_is_admitted(cluster, operator, make_job, name, error, expected):
    cluster.apply(make_job(rollout={"replicas": 4}))
    refuse(cluster, operator, {name: error})
    assert (state(cluster), cluster.pods("learner")) == (expected, [])
    operator.progress = WORKING
    operator.run(5)
    assert (state(cluster), cluster.status()["phase"]) == (("False", 4), "Running")


def test_a_refusal_that_passes_does_not_hide_one_that_lasts(cluster, operator, make_job):
    cluster.apply(make_job(rollout={"replicas": 4}))
    refuse(cluster, operator, {"Deployment a-allocator": OVER_QUOTA, "Job a-learner-0": BY_WEBHOOK})
    assert state(cluster) == ("True", 0)
    assert cluster.condition("Stalled")["message"].endswith("denied the request: no team")


def test_a_job_starts_without_its_disruption_budget(cluster, operator, make_job):
    cluster.stuck["rollout"] = {"phase": "Running"}
    cluster.apply(make_job(rollout={"maxUnavailable": 0}))
    refuse(cluster, operator, {"PodDisruptionBudget a-rollout": INVALID})
    assert (cluster.condition("Created")["reason"], state(cluster)) == ("Refused", ("False", 1))


@pytest.mark.parametrize(
    ("role", "reason", "expected"),
    [
        ("learner", "InvalidImageName", ("True", 0)),
        ("allocator", "ErrImageNeverPull", ("True", 0)),
        ("rollout", "InvalidImageName", ("True", 0)),
        ("learner", "ImagePullBackOff", ("False", 1)),
    ],
)
def test_an_image_that_never_comes_frees_the_servers(cluster, operator, make_job, make_pod, role, reason, expected):
    cluster.stuck[role] = make_pod(role, phase="Pending", waiting={"reason": reason})["status"]
    start(cluster, operator, make_job, until="Starting")
    operator.run(3)
    assert state(cluster) == expected
