"""What the learner's processes send each other and their host in an iteration, with our DeepSpeed settings. Pure.

Collectives are taken to be rings: each rank sends nearly the whole tensor once to gather or to scatter it, and twice to
sum it on all ranks. Tests compare the results with the bytes that two ranks move on a simulated GPU.
"""

import math

from gvm_api import resolved
from gvm_api.spec import JobSpec
from gvm_checks.plan.learner import num_trained, value_bytes_of
from gvm_checks.plan.model_shape import ModelShape


def micro_batches_per_update(spec: JobSpec, tokens_trained: int) -> int:
    """Number of micro-batches that each process runs for one update."""
    learner = spec.learner
    capacity = learner.replicas * learner.processes_per_node * learner.micro_batch_tokens
    return math.ceil(tokens_trained / (spec.algorithm.updates_per_iteration * capacity))


def bytes_between_ranks(spec: JobSpec, shape: ModelShape, *, tokens_trained: int) -> int:
    """Bytes that each process sends to the next in the ring."""
    learner, num_updates = spec.learner, spec.algorithm.updates_per_iteration
    num_ranks = learner.replicas * learner.processes_per_node
    num_micro_batches = micro_batches_per_update(spec, tokens_trained)
    trained, value_bytes = num_trained(spec, shape), value_bytes_of(spec)
    gradients, weights = 4 * trained, value_bytes * shape.num_parameters
    stage = resolved.zero_stage(learner, is_bfloat16=value_bytes == 2)
    if stage == 3:
        auxiliary = value_bytes * sum(model.num_parameters for model in shape.auxiliary)
        per_update = num_micro_batches * (_num_gathers(spec) * weights + auxiliary + gradients)
    else:
        num_sums = num_micro_batches if stage == 2 else 1
        per_update = num_sums * 2 * gradients + (value_bytes * trained if stage else 0)
    return round(num_updates * per_update * (num_ranks - 1) / num_ranks)


def bytes_through_host(spec: JobSpec, shape: ModelShape, *, tokens_trained: int, counts_savings: bool = True) -> int:
    """Bytes that all processes together copy between GPU and host, for offloading. See `Assumptions` for the flag."""
    learner, trained, value_bytes = spec.learner, num_trained(spec, shape), value_bytes_of(spec)
    num_micro_batches = micro_batches_per_update(spec, tokens_trained)
    stage = resolved.zero_stage(learner, is_bfloat16=value_bytes == 2)
    per_update = 0
    if learner.offload != "none":  # the float32 gradients leave, and the new weights return
        per_update += (4 * counts_savings + value_bytes) * trained
        if stage == 3 or (stage == 2 and value_bytes == 4) or not counts_savings:  # their sum is kept on the host
            per_update += 2 * 4 * num_micro_batches * trained
    if learner.offload == "all":
        per_update += 2 * value_bytes * num_micro_batches * shape.num_parameters
    inputs = value_bytes * tokens_trained * shape.num_layers * shape.width if learner.offload_activations else 0
    return spec.algorithm.updates_per_iteration * per_update + 2 * inputs


def _num_gathers(spec: JobSpec) -> int:
    """How often ZeRO 3 gathers the weights from all nodes for a micro-batch: forwards, backwards, and for a KL term."""
    zero = spec.learner.deepspeed.get("zero_optimization")
    partition = zero.get("zero_hpz_partition_size") if isinstance(zero, dict) else None
    has_copy_in_node = isinstance(partition, int) and 1 < partition <= spec.learner.processes_per_node
    return 2 - has_copy_in_node + (spec.algorithm.kl_coefficient > 0) + (spec.algorithm.old_logprobs == "learner")
