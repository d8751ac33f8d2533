"""What a stored job gets in place of a retired field or value."""

from typing import Any

from gvm_api.migrations.retired import Conversion, Spec, found_at

_USUAL_SIZES = {"gvm": 0.5, "gvm_select": 0.25}
"""The defaults of `samplesPerPrompt`, which stored jobs lack. The other retired policies had 8."""
_WITH_GROUPS = ("dapo_filter", "greso", "cures", "bernoulli", "knapsack", "pilot_commit")


def replaced_by(path: str, successor: object) -> Conversion:
    """The field gets another value."""
    section, name = path.split(".")
    return lambda spec, _: spec[section].update({name: successor})


def merged_into(path: str) -> Conversion:
    """The entries of a retired object are added to another one of its section, and replace those that it has."""
    section, name = path.split(".")
    return lambda spec, entries: spec[section].update({name: (found_at(spec, path) or {}) | entries})


def to_gvm_auto(spec: Spec, policy: str) -> None:
    """With the same budget, and groups of the same size. Its row must come before that of `groupSize`."""
    allocation = spec["allocation"]
    allocation["policy"] = "gvm_auto"
    if found_at(spec, "algorithm.samplesPerIteration") is None:
        allocation.setdefault("samplesPerPrompt", _USUAL_SIZES.get(policy, 8.0))
    if policy in _WITH_GROUPS:
        allocation["minSamples"] = allocation.get("groupSize", 8)
    elif policy != "gvm_select":  # they ignored it
        allocation["minSamples"] = 1


def to_samples(spec: Spec, tokens_per_prompt: Any) -> None:
    """A budget in tokens becomes the samples that it pays for, if responses use half of their limit."""
    allocation, limit = spec["allocation"], found_at(spec, "rollout.maxResponseTokens") or 3072
    allocation["samplesPerPrompt"] = min(2 * tokens_per_prompt / limit, allocation.get("maxSamples", 64))
