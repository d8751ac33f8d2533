"""Brings a job in a cluster in memory to a phase, for tests of the operator's decisions."""

from typing import Any

from gvm_api.progress import Progress
from gvm_operator.decision.actions import describe

ALL_KINDS = ("ConfigMap", "Deployment", "Job", "NetworkPolicy", "PersistentVolumeClaim", "Secret", "Service")
WORKING = Progress(phase="Running", iteration=3, max_iterations=20, step=12, accuracy=0.5)
DONE = Progress(phase="Succeeded", iteration=20, max_iterations=20, step=80, accuracy=0.9)


def told(decision: Any) -> list[str]:
    """The actions of a decision in words."""
    return [f"{type(action).__name__} {describe(action)}" for action in decision.actions]


def start(cluster: Any, operator: Any, make_job: Any, until: str = "Running", **spec: Any) -> None:
    """Create job a, and bring it to a phase in the usual way."""
    cluster.apply(make_job(**spec))
    if until == "Fresh":
        return
    operator.refresh().look()
    if until in ("Starting", "Running"):
        operator.run(3)
    if until == "Running":
        operator.progress = WORKING
        operator.run(1)
        assert cluster.status()["phase"] == "Running"


def fail_gang(cluster: Any, operator: Any, message: str = "") -> None:
    """End the running gang with an error, and let the operator see it."""
    cluster.end("learner", 1, message=message)
    cluster.step(2)
    operator.refresh().look()
