"""Which fields of a job in a cluster may change after its start. The CRD's rules and the operator both follow this.

A path is the attribute name of a section, or `section.field`.
"""

from gvm_api import names
from gvm_api.spec import PodSpec

ANY_TIME = ("suspend", "run_policy", "rollout.replicas", "storage.claim_retention_policy")

WHILE_SUSPENDED = (
    *(f"{role}.{name}" for role in names.ROLES for name in PodSpec.model_fields),
    "rollout.shared_memory",
    "rollout.concurrency",
    "rollout.engine_args",
    "learner.shared_memory",
    "learner.replicas",
    "learner.processes_per_node",
    "learner.zero_stage",
    "learner.offload",
    "learner.offload_activations",
    "learner.micro_batch_tokens",
    "learner.gradient_checkpointing",
    "storage.mirror",
    "storage.keep_last",
    "code",
    "common_metadata",
)
"""Where and with how much memory the job runs. Its checkpoints fit any of these, but its pods have to be replaced."""

SUSPEND_FIRST = "cannot be changed while the job runs; set suspend: true first"
NEVER = (
    "cannot be changed after the job has started; change it back, or set storage.claimRetentionPolicy: Retain and "
    "create the job again"
)
