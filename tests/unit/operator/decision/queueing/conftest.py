"""An operator that uses Kueue, and a job in a queue."""

from typing import Any

import pytest
from played_kueue import GPU_NODES, QUEUE, Kueue


@pytest.fixture
def kueue(cluster: Any) -> Kueue:
    kueue = Kueue(cluster)
    kueue.make("ResourceFlavor", "h100", spec=GPU_NODES)
    return kueue


@pytest.fixture
def operator(cluster: Any, make_operator: Any) -> Any:
    return make_operator(cluster, serves_queues=True)


@pytest.fixture
def queue(cluster: Any, operator: Any, make_job: Any) -> Any:
    """Applies job a with the label of queue research."""

    def apply(labels: dict[str, str] | None = None, **spec: Any) -> None:
        job = make_job(**spec)
        job["metadata"]["labels"] = {QUEUE: "research", **(labels or {})}
        cluster.apply(job)
        operator.refresh().look()

    return apply
