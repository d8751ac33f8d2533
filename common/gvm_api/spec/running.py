"""How a job runs: weight sync, storage, restarts and deadlines."""

from typing import Annotated, Literal

from pydantic import Field

from gvm_api.base import UNSET, SpecPart
from gvm_api.outages import DEADLINE_SECONDS
from gvm_api.spec.affects import Nothing, Pods, Setup
from gvm_api.spec.mirror import MirrorSpec
from gvm_api.spec.pods import KubernetesObject, Quantity
from gvm_api.spec.rules.hardware import STORAGE
from gvm_api.spec.values import Name, Positive

RELAY_FAN_OUT = 2
"""With the backend http, the number of servers that download from the learner, and from each other server."""


class WeightSyncSpec(SpecPart):
    """How new weights get from the learner to the servers."""

    backend: Pods[Literal["http", "filesystem", "nccl"]] = "http"
    """http: two servers download them from the learner, and pass them on. filesystem: through the shared volume. nccl:
    from GPU to GPU; both container images need the same version of NCCL."""

    medium: Pods[Literal["Disk", "Memory"]] = "Disk"
    """http: where pods keep the weights during a sync. Memory spares the nodes' disks, but counts towards memory
    limits: once the model's size for each server, and twice for the learner."""

    timeout_seconds: Pods[Annotated[float, Field(gt=0)]] = 600.0
    """Seconds allowed for updating all servers. Raise it for large models on slow networks."""

    parity_samples: Pods[Annotated[int, Field(ge=1)]] = 4
    """Sequences per server on which log-probabilities are compared with the learner's, if training does not do it."""

    parity_tolerance: Pods[Annotated[float, Field(gt=0)] | None] = None
    """Largest mean difference of log-probabilities per token on any server, in nats; above it the learner fails.
    Unset: in bfloat16 or with an FP8 cache, four times the model's measured rounding error and at least 0.1; in
    float32, 0.01 on GPUs and 0.001 on CPUs."""


class StorageSpec(SpecPart):
    """The volume for the run directory, which holds checkpoints, samples and metrics."""

    rules = STORAGE

    existing_claim: Setup[Name | None] = None
    """An existing PersistentVolumeClaim to use. Unset: one is created for the job."""

    size: Setup[Quantity] = "100Gi"
    """Size of the created claim. Five checkpoints of 14 bytes per parameter must fit; see `gvm plan`. Unset: 100Gi,
    or 128Gi for all weights on GPUs."""

    storage_class_name: Setup[Name | None] = None
    """Storage class of the created claim. Unset: the cluster's default."""

    access_modes: Setup[tuple[Literal["ReadWriteOnce", "ReadWriteMany"], ...]] = Field(
        default=("ReadWriteOnce",), min_length=1, max_length=2
    )
    """Access modes of the claim. Unset: the chart's jobDefaults; else ReadWriteMany if the learner has several nodes or
    servers with GPUs mount it, or ReadWriteOnce."""

    claim_retention_policy: Nothing[Literal["Delete", "Retain"]] = "Retain"
    """Retain: the created claim outlives the job. Delete: it is deleted with the job, with all checkpoints. Once the
    claim exists, only a change to Retain has an effect."""

    volume: Setup[dict[str, KubernetesObject]] = Field(default={}, max_length=1)
    """A volume to use instead of a claim, e.g. {hostPath: {path: /data}}. The pods must be able to share it."""

    checkpoint_every_iterations: Setup[Positive | None] = UNSET
    """Iterations between checkpoints; the last also writes one. Unset: 5, or more if they take over 5 % of a long run,
    but at most 30 minutes' worth."""

    keep_last: Pods[Positive] = 2
    """Number of recent checkpoints to keep."""

    keep_best: Setup[bool] = True
    """Link the best model as checkpoints/best. Every run keeps its best good checkpoint, and that of sft."""

    save_samples: Setup[bool] = True
    """Keep every sample of every iteration, for `gvm samples` and reports."""

    mirror: Pods[MirrorSpec | None] = None
    """Upload checkpoints and records to an object store in the background, and restore an empty run directory from
    there. Unset: the volume has the only copy."""


MAX_SECONDS = 10**9
"""About 30 years, because Kubernetes and dates have limits too."""
Seconds = Annotated[int, Field(ge=1, le=MAX_SECONDS)]
SILENCE_SECONDS = 120
"""Time without a report after which a learner is called silent. It reports every second, also while it waits."""


class RunPolicySpec(SpecPart):
    """Restarts, deadlines, and what happens when the job ends."""

    backoff_limit: Annotated[int, Field(ge=0, le=1000)] = 3
    """How many times the learner may be restarted after failures of its own. Pods that are deleted, or that Kubernetes
    removes, e.g. from a drained node, do not count."""

    active_deadline_seconds: Seconds | None = None
    """Seconds after which a job that is still running fails. Unset: no limit."""

    startup_deadline_seconds: Seconds = 1800
    """Seconds the job may spend without training (waiting for a node, pulling container images, loading the model)
    before it fails. Progress, e.g. of a restore, renews it. Time in a Kueue queue or waiting for a lost node does
    not count."""

    outage_deadline_seconds: Seconds | None = UNSET
    """Seconds for which the learner waits for a judge, a tool, the mirror or the hub that has stopped working, before
    it restarts. Unset: 1800, in which a judge that is itself a model can come back."""

    restart_after_silence_seconds: Annotated[int, Field(ge=SILENCE_SECONDS, le=MAX_SECONDS)] | None = UNSET
    """Seconds without any report after which a frozen learner is restarted, which counts towards backoffLimit. A slow
    iteration or an outage is no silence. Unset: 600."""

    ttl_seconds_after_finished: Annotated[int, Field(ge=0, le=MAX_SECONDS)] | None = None
    """Seconds from the end of the job until it is deleted. Unset: it is kept."""

    cleanup_policy: Literal["Running", "All", "None"] = "Running"
    """What to delete when the job ends. Running: everything still running. All: everything except the claim. None: only
    a running learner; servers keep their GPUs."""

    @property
    def outage_seconds(self) -> int:
        """`outage_deadline_seconds`, or its default."""
        return self.outage_deadline_seconds or DEADLINE_SECONDS
