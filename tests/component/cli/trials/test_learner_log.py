"""The learner's log in a cluster. The pods are made up, because only a kubelet serves logs."""

import pytest
from api_stand_in import api_server

from gvm_cli.cluster_job import ClusterJob
from gvm_operator.children.labels import ATTEMPT_LABEL
from gvm_operator.clients.cluster import ClusterError


@pytest.fixture
def learner_log(tmp_path, monkeypatch):
    def read(logs):
        """`logs` has each pod's text, or the HTTP status of asking for it, by attempt and rank."""
        pods = [
            {
                "metadata": {
                    "name": f"{attempt}-{rank}",
                    "labels": {ATTEMPT_LABEL: str(attempt)},
                    "annotations": {"batch.kubernetes.io/job-completion-index": str(rank)},
                }
            }
            for attempt, rank in logs
        ]

        def answer(_method, _resource, name, _body):
            log = logs[tuple(map(int, name.removesuffix("/log").split("-")))] if name else pods
            return (log, "Forbidden") if isinstance(log, int) else log

        with api_server(answer, tmp_path, monkeypatch):
            return ClusterJob("job", "research").learner_log()

    return read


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
def test_the_log_is_that_of_all_remaining_pods_of_the_last_attempt(learner_log, logs, expected):
    assert learner_log(logs) == expected


def test_a_log_that_may_not_be_read_is_an_error(learner_log):
    with pytest.raises(ClusterError, match="Forbidden"):
        learner_log({(0, 0): 403})
