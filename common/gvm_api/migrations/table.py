"""The fields and values that jobs no longer have. Whoever removes one from the models adds its row here."""

from gvm_api.migrations.conversions import replaced_by
from gvm_api.migrations.retired import Retired

_OPTIMISER = "remove it, and use learningRate, learningRateSchedule, warmupSteps, weightDecay or adamBetas"

RETIRED: tuple[Retired, ...] = (
    Retired("learner.deepspeed.optimizer", _OPTIMISER),
    Retired("learner.deepspeed.scheduler", _OPTIMISER),
    Retired("rollout.engineArgs.enable-lora", "remove it, and use model.lora.serving"),
    Retired(
        "algorithm.baseline",
        "set baseline: weighted",
        values=("token",),
        convert=replaced_by("algorithm.baseline", "weighted"),
    ),
)
"""A stored job is converted row by row, in this order."""

RETIRED_POLICIES = frozenset(name for row in RETIRED if row.path == "allocation.policy" for name in row.values)
"""No plug-in can have one of these names."""
