"""The learner's log in a cluster. The pods are made up, because only a kubelet serves logs."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from kubernetes import client

from gvm_cli import cluster_job
from gvm_operator.children.labels import ATTEMPT_LABEL
from gvm_operator.clients.cluster import ClusterError


def learner_log(monkeypatch, logs):
    """`logs` has each pod's text, or the HTTP status of asking for it, by attempt and rank."""
    pods = [
        client.V1Pod(
            metadata=client.V1ObjectMeta(
                name=f"{attempt}-{rank}",
                labels={ATTEMPT_LABEL: str(attempt)},
                annotations={"batch.kubernetes.io/job-completion-index": str(rank)},
            )
        )
        for attempt, rank in logs
    ]

    def read(name, *_, **__):
        if isinstance(log := logs[tuple(map(int, name.split("-")))], int):
            raise client.ApiException(status=log, reason="Forbidden")
        return log

    core = SimpleNamespace(
        list_namespaced_pod=lambda *_, **__: SimpleNamespace(items=pods), read_namespaced_pod_log=read
    )
    monkeypatch.setattr(cluster_job, "_connection", lambda: nullcontext((None, "")))
    monkeypatch.setattr(client, "CoreV1Api", lambda _: core)
    return cluster_job.ClusterJob("job", "research").learner_log()


@pytest.mark.parametrize(
    ("logs", "expected"),
    [
        ({}, ""),
        ({(0, 10): "c", (0, 2): "b", (0, 0): "a"}, "a\nb\nc"),
        ({(10, 0): "new", (9, 0): "old", (9, 1): "old"}, "new"),
        ({(0, 1): "the cause"}, "the cause"),
        ({(0, 0): 404, (0, 1): "the cause", (0, 2): 400}, "the cause"),
    ],
    ids=["no pod", "by rank", "last attempt", "rank 0 is gone", "deleted meanwhile or not started"],
)
def test_the_log_is_that_of_all_remaining_pods_of_the_last_attempt(monkeypatch, logs, expected):
    assert learner_log(monkeypatch, logs) == expected


def test_a_log_that_may_not_be_read_is_an_error(monkeypatch):
    with pytest.raises(ClusterError, match="cannot be read: Forbidden"):
        learner_log(monkeypatch, {(0, 0): 403})
