"""The learning rate of each update. Pure."""

import math

from gvm_api.spec import JobSpec


def learning_rate(spec: JobSpec, *, num_updates: int, position: int) -> float:
    """The rate of the next update: a linear warm-up, then the schedule.

    `linear` and `cosine` reach 0 after the job's last planned update, like the schedules of the same names in
    transformers.

    Args:
        num_updates: optimiser steps so far, which the warm-up counts.
        position: mini-batches so far, including those with nothing to train on. The schedule counts these, so that it
            ends with the run, and is the same for all policies.
    """
    learner, algorithm = spec.learner, spec.algorithm
    if num_updates < learner.warmup_steps:
        return learner.learning_rate * (num_updates + 1) / (learner.warmup_steps + 1)
    total = algorithm.max_iterations * algorithm.updates_per_iteration
    progress = min(1.0, max(0, position - learner.warmup_steps) / max(1, total - learner.warmup_steps))
    factors = {"constant": 1.0, "linear": 1.0 - progress, "cosine": 0.5 * (1.0 + math.cos(math.pi * progress))}
    return learner.learning_rate * factors[learner.learning_rate_schedule]
