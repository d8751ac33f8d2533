"""How many tokens an iteration generates and trains on, and how many bytes it sends. Pure."""

import math
from dataclasses import dataclass

from gvm_api.gpu_time.lengths import assumed_lengths
from gvm_api.gpu_time.speed import BANDWIDTH_SHARE, COMPUTE_SHARE
from gvm_api.selection import num_stages, usual_group_size
from gvm_api.spec import JobSpec
from gvm_checks.plan.learner import num_trained, value_bytes_of
from gvm_checks.plan.model_shape import ModelShape
from gvm_checks.plan.operations import forward_operations
from gvm_checks.plan.traffic import bytes_between_ranks

ACCEPT_RATE = 0.5
HELD_OUT_PROMPTS = 500
_RANDOM_PROMPTS, _CHOSEN_PROMPTS = 1.0, 2.0
"""Concentration a + b of the Beta distribution of the sampled prompts' acceptance rates. Policies that estimate rates
avoid those near 0 and 1. A recorded run of Qwen2.5-Math-1.5B on random prompts has 0.7."""
_THINNED_SHARE = 0.8
"""What a fitted baseline trains on after thinning. benchmarks/real_rates.py measures it at GPU prices."""
_COPY_SIZE = 1 / 8
"""The room in a micro-batch for a token that another sequence computes, relative to a computed one."""
_LEAST_SAVING = 0.1
"""The learner does not share prefixes if that would save less of the work."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Assumptions:
    """What is known neither from the job nor from the GPU's data sheet."""

    prompt_tokens: int
    """Mean length of a prompt, in tokens."""
    response_tokens: int
    """Mean length of a response, in tokens."""
    accept_rate: float = ACCEPT_RATE
    """Share of the sampled responses that are accepted."""
    trained_share: float | None = None
    """Share of the sampled responses that have a gradient. None: derived from the algorithm and `accept_rate`."""
    compute_share: float = COMPUTE_SHARE
    """Share of the peak compute rate reached by matrix products and attention."""
    bandwidth_share: float = BANDWIDTH_SHARE
    """Share of the peak memory bandwidth reached in decoding and in elementwise operations."""
    network: float = 10e9 / 8
    """Bytes per second from the learner to the servers."""
    interconnect: float = 100e9 / 8
    """Bytes per second that NCCL sends from one pod to the others."""
    disk: float = 2e9
    """Bytes per second at which a model's files are read or written."""
    held_out_prompts: int = HELD_OUT_PROMPTS
    """Prompts of an evaluation set that does not state their number."""
    counts_savings: bool = True
    """False: no prompts are shared, and offloaded gradients pass through the host after every micro-batch."""


def default_assumptions(spec: JobSpec, prompt_tokens: int = 0, response_tokens: int = 0) -> Assumptions:
    """Unless their mean lengths are given, prompts and responses are half as long as they may be."""
    prompt, response = assumed_lengths(spec)
    return Assumptions(prompt_tokens=prompt_tokens or prompt, response_tokens=response_tokens or response)


@dataclass(frozen=True, kw_only=True, slots=True)
class Workload:
    """Average amounts per iteration."""

    num_samples: int
    tokens_generated: int
    tokens_trained: int
    """Tokens of new and replayed responses, with their prompts."""
    tokens_shared: int
    """The part of `tokens_trained` that is not computed, because another sample has the same prompt."""
    tokens_packed: int
    """The room that `tokens_trained` take in micro-batches."""
    bytes_per_sync: int
    """Sent to all servers together."""
    num_hand_overs: int
    """How often colocated servers give the GPUs to the learner and get them back: for the update, and for the
    gradient norms of a pilot. 0 with separate GPUs."""
    bytes_between_nodes: int
    """Sent by each of the learner's nodes to the others."""


def workload(spec: JobSpec, shape: ModelShape, assumed: Assumptions) -> Workload:
    """Samples, tokens and bytes per iteration."""
    num_prompts, mean_size = spec.algorithm.prompts_per_iteration, spec.allocation.samples_per_prompt
    num_samples = max(1, round(num_prompts * mean_size))
    num_new = num_samples * (assumed.trained_share or _trained_share(spec, assumed.accept_rate))
    num_replayed = _num_replayed(spec, num_samples, assumed.accept_rate)
    trained = round((num_new + num_replayed) * (assumed.prompt_tokens + assumed.response_tokens))
    shared = _shared_tokens(spec, shape, assumed, num_new, num_replayed)
    packed = trained - round((1 - _COPY_SIZE) * shared)
    return Workload(
        num_samples=num_samples,
        tokens_generated=round(num_prompts * (mean_size * assumed.response_tokens)),
        tokens_trained=trained,
        tokens_shared=shared,
        tokens_packed=packed,
        # The workers of a server share one download.
        bytes_per_sync=synced_bytes(spec, shape) * spec.rollout.replicas,
        num_hand_overs=num_stages(spec.allocation) if spec.rollout.colocate else 0,
        bytes_between_nodes=bytes_between_ranks(spec, shape, tokens_trained=packed) if spec.learner.replicas > 1 else 0,
    )


def synced_bytes(spec: JobSpec, shape: ModelShape) -> int:
    """Bytes that a server gets in a weight sync. Half of an adapter is sent in float32."""
    return 4 * num_trained(spec, shape) if spec.syncs_adapter else value_bytes_of(spec) * shape.num_parameters


def _shared_tokens(spec: JobSpec, shape: ModelShape, assumed: Assumptions, num_new: float, num_replayed: float) -> int:
    """Prompt tokens that are not computed again, for so many trained samples. Replayed ones share no prompt.

    Follows `gvm_trainer.engine.prefix_packing`. What different groups save on a system prompt is not counted.
    """
    prompt, response = assumed.prompt_tokens, assumed.response_tokens
    group_size = _trained_per_prompt(spec, assumed.accept_rate) if assumed.counts_savings else 1
    models = [shape, *shape.auxiliary]  # all must take packed sequences; on GPUs, Gemma 3's images need a mask instead
    if group_size <= 1 or any(not each.takes_rows or (spec.has_images and each.details.pads_images) for each in models):
        return 0
    room = spec.learner.micro_batch_tokens - prompt - response
    per_micro_batch = 1 + max(0, room // (response + _COPY_SIZE * prompt))
    num_sharing = num_new * max(0.0, 1 - math.ceil(group_size / per_micro_batch) / group_size)
    saved = num_sharing * prompt * forward_operations(shape, prompt)
    total = (num_new + num_replayed) * (prompt + response) * forward_operations(shape, prompt + response)
    return round(num_sharing * prompt) if saved >= _LEAST_SAVING * total else 0


def _trained_share(spec: JobSpec, accept_rate: float) -> float:
    """Share of the new samples' tokens that are trained on."""
    algorithm, mean_size = spec.algorithm, spec.allocation.samples_per_prompt
    if algorithm.fits_baseline:
        return _THINNED_SHARE
    if algorithm.trains_on_every_sample or algorithm.advantage is not None:
        return 1.0
    kept = max(0.0, 1 - _num_discarded(spec) / mean_size)
    group_size = usual_group_size(spec, kept * mean_size)
    if algorithm.family == "raft":
        return kept * accept_rate
    is_graded = len(spec.reward.parts) > 1 or spec.evaluation.metric == "reward"
    if is_graded or algorithm.kl_coefficient > 0:
        return kept
    all_accepted = _unanimous_probability(spec, accept_rate, group_size)
    return kept * max(0.0, 1 - all_accepted - _unanimous_probability(spec, 1 - accept_rate, group_size))


def _num_discarded(spec: JobSpec) -> int:
    """A prompt's pilot samples that are in the budget, but not trained on. The paper's code draws them in addition."""
    return spec.allocation.pilot_samples * (spec.pilot_reuse == "discard" and spec.allocation.parity != "reference")


def _trained_per_prompt(spec: JobSpec, accept_rate: float) -> float:
    """Mean number of a prompt's samples that are trained on, if any is. RAFT only takes the accepted ones."""
    group_size = usual_group_size(spec, spec.allocation.samples_per_prompt - _num_discarded(spec))
    if spec.algorithm.family != "raft" or spec.algorithm.trains_on_every_sample:
        return group_size
    return group_size * accept_rate / (1 - _unanimous_probability(spec, 1 - accept_rate, group_size))


def _unanimous_probability(spec: JobSpec, rate: float, group_size: int) -> float:
    """Probability that all samples of a prompt get the verdict whose mean rate is given."""
    concentration = _RANDOM_PROMPTS if spec.allocation.samples_every_prompt else _CHOSEN_PROMPTS
    return math.prod((concentration * rate + drawn) / (concentration + drawn) for drawn in range(group_size))


def _num_replayed(spec: JobSpec, num_samples: int, accept_rate: float) -> float:
    """Mean over the run, during which the replay buffer fills up with one response for each solved prompt."""
    replay, num_iterations = spec.algorithm.replay, spec.algorithm.max_iterations
    limit = spec.num_replayed(num_samples=num_samples)
    # The tuner only replays if a prompt's accepted responses are nearly the same, which long ones never are.
    if not limit or replay.responses_per_iteration is None:
        return 0.0
    group_size = usual_group_size(spec, spec.allocation.samples_per_prompt)
    num_solved = num_samples / group_size * (1 - _unanimous_probability(spec, 1 - accept_rate, group_size))
    iterations = range(min(num_iterations, 10_000))  # enough for an average
    return sum(min(limit, num_solved * min(done, replay.max_age)) for done in iterations) / len(iterations)
