"""Whether the claim that a cluster creates for a job has room for its checkpoints."""

import math

from kubernetes.utils.quantity import parse_quantity

from gvm_api.errors import SpecProblem
from gvm_api.gpu_time.gpus import GB
from gvm_api.model_size import ModelSize
from gvm_api.spec import JobSpec
from gvm_checks.model_configuration import configuration_here
from gvm_checks.plan.learner import checkpoint_bytes
from gvm_checks.plan.model_shape import model_shape

_MOST_BYTES = 40
"""Twice what a parameter can take in a checkpoint. Below that, the exact shape is not worth importing torch."""


def needed_size(spec: JobSpec, bytes_each: int) -> str:
    """A `storage.size` that is enough for checkpoints of this size. "" if the job's is, or if it creates no claim."""
    storage, needed = spec.storage, spec.max_checkpoints * bytes_each
    if storage.existing_claim is not None or storage.volume or parse_quantity(storage.size) >= needed:
        return ""
    return f"{math.ceil(1.1 * needed / 2**30)}Gi"  # a tenth more for samples and the final model


def volume_warnings(spec: JobSpec) -> list[SpecProblem]:
    """A warning if the volume would fill up, which may only happen hours into the run.

    None for a model whose configuration is not on this machine, or that `gvm plan` does not know.
    """
    try:
        configuration = configuration_here(spec.model)
        if not configuration or not needed_size(spec, _MOST_BYTES * ModelSize.of(configuration).num_parameters):
            return []
        shape = model_shape(configuration)
    except ValueError:  # the checks of the model report a faulty configuration
        return []
    bytes_each = checkpoint_bytes(spec, shape)
    if not (size := needed_size(spec, bytes_each)):
        return []
    reason = f"{spec.storage.size} is too small for {spec.max_checkpoints} checkpoints of {bytes_each / GB:,.1f} GB"
    if spec.sft is not None and spec.storage.keep_best:
        reason += ", which include the result of sft"
    return [SpecProblem("spec.storage.size", reason, f"in a cluster, raise it to {size}")]
