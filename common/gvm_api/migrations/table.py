"""The fields and values that jobs no longer have. Whoever removes one from the models adds its row here."""

from gvm_api.migrations.conversions import merged_into, replaced_by, to_gvm_auto, to_samples
from gvm_api.migrations.retired import Retired

_OPTIMISER = "remove it, and use learningRate, learningRateSchedule, warmupSteps, weightDecay or adamBetas"
_POLICIES = (
    "gvm",
    "gvm_select",
    "first_accept",
    "dapo_filter",
    "greso",
    "cures",
    "bernoulli",
    "knapsack",
    "pilot_commit",
)
_PAPER = ("allocation.policy", "gvm_paper")

RETIRED: tuple[Retired, ...] = (
    Retired("allocation.policy", "set policy: gvm_auto", values=_POLICIES, convert=to_gvm_auto),
    Retired(
        "allocation.tokensPerPrompt",
        "set samplesPerPrompt to it divided by the mean response length",
        kind="number",
        convert=to_samples,
    ),
    Retired(
        "allocation.schedule",
        "remove it; policy gvm_paper has two stages",
        harmless=("sequential",),
        harmless_with=_PAPER,
    ),
    Retired("allocation.cost", "remove it; prefill and training always count", harmless=("generated", "total")),
    Retired("allocation.discountPer", "remove it; the discount is per iteration", harmless=("iteration",)),
    Retired("algorithm.partialCredit", "remove it; rewards always count in full", kind="boolean"),
    Retired(
        "model.chatTemplateArgs",
        "write chatTemplateKwargs",
        kind="object",
        harmless=({},),
        convert=merged_into("model.chatTemplateKwargs"),
    ),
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
