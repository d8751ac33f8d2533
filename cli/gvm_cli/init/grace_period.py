"""The grace period of a new job's learner on GPUs, from the estimates of `gvm plan`. Pure."""

import math
from dataclasses import replace

from gvm_api.grace_period import DEFAULT_GRACE_SECONDS, GRACE_KEY, MIN_STOP_SECONDS
from gvm_api.spec import JobSpec
from gvm_checks.plan.duration import training
from gvm_checks.plan.gpus import GPUS
from gvm_checks.plan.learner import checkpoint_bytes
from gvm_checks.plan.model_shape import ModelShape
from gvm_checks.plan.workload import Assumptions, default_assumptions, workload
from gvm_cli.init.plan import Fields
from gvm_cli.init.resources import VALUE_BYTES


def grace_period(spec: JobSpec, shape: ModelShape, gpu: str, expected: Assumptions) -> Fields:
    """The default period, plus an iteration's updates and two checkpoints, in whole minutes.

    A stop only waits for the updates after the first, which leaves room for longer responses than the plan assumes.
    It may also have to wait for the previous checkpoint, and a volume is usually reached over the network.
    """
    usual_tokens = default_assumptions(spec).response_tokens  # responses that begin short often grow during a run
    assumed = replace(expected, response_tokens=max(expected.response_tokens, usual_tokens))
    work = workload(spec, shape, assumed, value_bytes=VALUE_BYTES)
    updates = training(spec, shape, GPUS[gpu], work, assumed).seconds
    checkpoint = checkpoint_bytes(spec, shape, value_bytes=VALUE_BYTES) / assumed.network
    seconds = DEFAULT_GRACE_SECONDS + 60 * math.ceil((updates + 2 * checkpoint) / 60)
    fields: Fields = {"learner.podTemplate.spec": {GRACE_KEY: seconds}}
    if seconds > MIN_STOP_SECONDS:  # a restart waits for the old pod, and a frozen one uses up its grace period
        fields["runPolicy.startupDeadlineSeconds"] = spec.run_policy.startup_deadline_seconds + seconds
    return fields
