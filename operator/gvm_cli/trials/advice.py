"""The settings that follow from a probe. Pure."""

from dataclasses import dataclass

from gvm_api.spec import JobSpec
from gvm_api.spec.training import MAX_PROMPTS, WITH_BASELINES
from gvm_api.trial import Forecast, Probe

_WORTH_IT = 1.15
"""A smaller ceiling does not pay for a predictor."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Advice:
    """What to set, and why."""

    settings: dict[str, dict[str, str | float]]
    """Fields by their part of the spec. They keep the job's number of samples per iteration."""
    reasons: list[str]


def advise(spec: JobSpec, probe: Probe) -> Advice:
    """The design with the lowest forecast cost. What the probe cannot decide is left as the job has it."""
    found, algorithm = probe.forecast, spec.algorithm
    if found is None:
        return Advice(settings={}, reasons=[_too_few(probe)])
    if algorithm.needs_groups and algorithm.name not in WITH_BASELINES:
        return Advice(settings={}, reasons=[f"{algorithm.name} needs groups; the savings are those of name: grpo"])
    if algorithm.needs_groups and found.breadth.value <= 1:
        return _with_budget(
            spec, probe, "uniform", found.width, "groups cost no more than single samples here, so keep them"
        )
    advice = _by_choice(spec, probe, found)
    if algorithm.needs_groups:
        advice.settings["algorithm"] |= {"baseline": "weighted"} | _unbiased(spec)
        advice.reasons.append("a fitted baseline needs only one sample of each prompt")
    if algorithm.family != "raft" or advice.settings["allocation"]["policy"] == "gvm":
        advice.settings["allocation"]["cost"] = "total"
    return advice


def _by_choice(spec: JobSpec, probe: Probe, found: Forecast) -> Advice:
    if found.realised.low > 1:
        return _with_budget(spec, probe, "gvm", found.share, "the predictor finds the prompts that are worth a sample")
    if found.ceiling.value < _WORTH_IT:
        return _with_budget(spec, probe, "uniform", 1, "the prompts are too alike for a choice among them to pay")
    why = "a choice could pay, but the predictor does not show it yet; a run stops predicting if it never does"
    return _with_budget(spec, probe, "gvm", 0.5, why)


def _with_budget(spec: JobSpec, probe: Probe, policy: str, per_prompt: float, why: str) -> Advice:
    num_samples = spec.allocation.samples_per_prompt * spec.algorithm.prompts_per_iteration
    wanted = max(spec.algorithm.updates_per_iteration, round(num_samples / per_prompt))
    num_prompts, reasons = min(wanted, probe.num_training_prompts, MAX_PROMPTS), [why]
    if num_prompts < wanted:
        per_prompt = round(num_samples / num_prompts, 3 if policy == "gvm" else None)
        reasons.append(f"the forecast holds for {wanted:,} prompts per iteration, which are more than there can be")
    allocation: dict[str, str | float] = {"policy": policy, "samplesPerPrompt": per_prompt}
    if spec.allocation.schedule != "sequential":
        allocation["schedule"] = "sequential"
    return Advice(
        settings={"algorithm": {"promptsPerIteration": num_prompts}, "allocation": allocation}, reasons=reasons
    )


def _unbiased(spec: JobSpec) -> dict[str, str | float]:
    """What else has to change for a fitted baseline."""
    algorithm = spec.algorithm
    needed = {
        "weights": (algorithm.weights != "prompt_mean", "prompt_mean"),
        "loss": (algorithm.loss == "gspo", "clip"),
        "maskTruncated": (algorithm.mask_truncated, False),
    }
    return {name: value for name, (differs, value) in needed.items() if differs}


def _too_few(probe: Probe) -> str:
    num_accepted, num_rejected = (each.count if each else 0 for each in (probe.accepted, probe.rejected))
    if num_accepted < num_rejected:
        return (
            "too few responses are accepted for a forecast; raise --prompts, or use easier prompts or a stronger model"
        )
    return "too few responses are rejected for a forecast; raise --prompts, or use harder prompts"
