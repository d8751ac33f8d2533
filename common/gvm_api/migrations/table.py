"""The fields and values that jobs no longer have. Whoever removes one from the models adds its row here."""

from typing import Any

from gvm_api.migrations.retired import Retired, Spec, found_at

_OPTIMISER = "remove it, and use learningRate, learningRateSchedule, warmupSteps, weightDecay or adamBetas"
_WITH_GROUPS = ("dapo_filter", "greso", "cures", "bernoulli", "knapsack", "pilot_commit")
_POLICIES = ("gvm", "gvm_select", "first_accept", *_WITH_GROUPS)
_PAPER = ("allocation.policy", "gvm_paper")
_USUAL_SIZES = {"gvm": 0.5, "gvm_select": 0.25}
"""The defaults of `samplesPerPrompt`, which stored jobs lack. The other retired policies had 8."""


def _to_gvm_auto(spec: Spec, policy: str) -> None:
    """With the same budget, and groups of the same size."""
    allocation = spec["allocation"]
    allocation["policy"] = "gvm_auto"
    if found_at(spec, "algorithm.samplesPerIteration") is None:
        allocation.setdefault("samplesPerPrompt", _USUAL_SIZES.get(policy, 8.0))
    if policy in _WITH_GROUPS:
        allocation["minSamples"] = allocation.get("groupSize", 8)
    elif policy != "gvm_select":  # they ignored it
        allocation["minSamples"] = 1


def _to_samples(spec: Spec, tokens_per_prompt: Any) -> None:
    """A budget in tokens becomes the samples that it pays for, if responses use half of their limit."""
    allocation, limit = spec["allocation"], found_at(spec, "rollout.maxResponseTokens") or 3072
    allocation["samplesPerPrompt"] = min(2 * tokens_per_prompt / limit, allocation.get("maxSamples", 64))


def _to_template_kwargs(spec: Spec, entries: dict[str, Any]) -> None:
    """The entries replace those that `chatTemplateKwargs` has."""
    spec["model"]["chatTemplateKwargs"] = (found_at(spec, "model.chatTemplateKwargs") or {}) | entries


RETIRED: tuple[Retired, ...] = (
    Retired("allocation.policy", "set policy: gvm_auto", values=_POLICIES, convert=_to_gvm_auto),
    Retired(
        "allocation.tokensPerPrompt",
        "set samplesPerPrompt to it divided by the mean response length",
        kind="number",
        convert=_to_samples,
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
        convert=_to_template_kwargs,
    ),
    Retired("learner.deepspeed.optimizer", _OPTIMISER),
    Retired("learner.deepspeed.scheduler", _OPTIMISER),
    Retired("rollout.engineArgs.enable-lora", "remove it, and use model.lora.serving"),
    Retired(
        "algorithm.baseline",
        "set baseline: weighted",
        values=("token",),
        convert=lambda spec, _: spec["algorithm"].update(baseline="weighted"),
    ),
)
"""A stored job is converted row by row, in this order."""

RETIRED_POLICIES = frozenset(name for row in RETIRED if row.path == "allocation.policy" for name in row.values)
"""No plug-in can have one of these names."""
