"""The settings that follow from a probe. Pure."""

from dataclasses import dataclass
from typing import Any

from gvm_api.job_file.recommended import MIN_VISITS, POLICY
from gvm_api.job_file.small_data import fitted
from gvm_api.job_file.training_warnings import allocation_advice
from gvm_api.load import InvalidJobError, validate_job
from gvm_api.paths import is_stated
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_api.spec.training import MAX_PROMPTS
from gvm_api.trial import Forecast, Interval, Probe
from gvm_cli.checks.job_advice import repeats_advice

_WORTH_IT = 1.15
"""With a smaller ceiling, choosing prompts does not pay."""


Fields = dict[str, str | float | None]


@dataclass(frozen=True, kw_only=True, slots=True)
class Advice:
    """What to set, and why."""

    settings: dict[str, Fields]
    """Fields by their part of the spec; None removes one. They keep the job's number of samples per iteration."""
    reasons: list[str]


def advise(job: GVMTrainingJob, probe: Probe) -> Advice:
    """The allocation that docs/convergence.md recommends for the job's algorithm, and what to expect of it here."""
    forecast, spec = probe.forecast, fitted(job.spec, probe.num_training_prompts)
    algorithm, allocation = spec.algorithm, spec.allocation
    if forecast is None:
        return Advice(settings={}, reasons=[_too_few(probe)])
    if spec.reward.compares_groups and not algorithm.needs_groups:
        return Advice(settings={}, reasons=["the reward has scope group, so savings from single samples do not apply"])
    if allocation.policy == POLICY and not allocation_advice(spec, probe.num_training_prompts):
        return Advice(settings={}, reasons=_remarks(job, {}, probe.num_training_prompts))
    num_samples = _num_samples(spec, probe)
    are_visits_rare = num_samples * algorithm.max_iterations < MIN_VISITS * probe.num_training_prompts
    policy, per_prompt, why = _design(spec, forecast, are_visits_rare=are_visits_rare)
    reasons = [why]
    wanted = max(algorithm.updates_per_iteration, round(num_samples / per_prompt))
    num_prompts = min(wanted, probe.num_training_prompts, MAX_PROMPTS)
    if num_prompts < wanted:
        per_prompt = round(num_samples / num_prompts, 3)
        reasons.append(
            f"the forecast assumes {wanted:,} prompts per iteration, but only {num_prompts:,} are available, so "
            "expect a smaller saving"
        )
    needed: dict[str, Fields] = {
        "algorithm": {"promptsPerIteration": num_prompts},
        "allocation": {"policy": policy, "samplesPerPrompt": per_prompt},
    }
    further: dict[tuple[str, str, str | float | None], bool] = {
        ("algorithm", "weights", "prompt_mean"): policy == "gvm" and algorithm.weights == "token_mean",
        ("algorithm", "samplesPerIteration", None): is_stated(job.spec, "algorithm.samplesPerIteration"),
        ("allocation", "cost", "total"): policy == "gvm",
        ("allocation", "schedule", "sequential"): allocation.schedule != "sequential",
        ("allocation", "parity", "none"): allocation.parity != "none",
        ("allocation", "tokensPerPrompt", None): allocation.tokens_per_prompt is not None,
    }
    for (part, name, value), is_needed in further.items():
        if is_needed:
            needed[part][name] = value
    needed["algorithm"] |= _kept_method(job, needed)
    return Advice(settings=needed, reasons=[*reasons, *_remarks(job, needed, probe.num_training_prompts)])


def _kept_method(job: GVMTrainingJob, settings: dict[str, Fields]) -> Fields:
    """The job's algorithm and baseline, if they are defaults that these settings would change."""
    try:
        changed = validate_job(changed_manifest(job, settings)).spec.algorithm
    except InvalidJobError:  # `_remarks` says why
        return {}
    own = {name: getattr(job.spec.algorithm, name) for name in ("name", "baseline")}
    return {name: value for name, value in own.items() if value != getattr(changed, name)}


def changed_manifest(job: GVMTrainingJob, settings: dict[str, Fields]) -> dict[str, Any]:
    """The job's file with these settings."""
    manifest = job.model_dump(mode="json", exclude_unset=True)
    manifest["spec"] |= {part: manifest["spec"].get(part, {}) | fields for part, fields in settings.items()}
    return manifest


def format_saving(saving: Interval) -> str:
    """For example: 1.52 (1.20 to 1.91)."""
    return f"{saving.value:.2f} ({saving.low:.2f} to {saving.high:.2f})"


def _design(spec: JobSpec, forecast: Forecast, *, are_visits_rare: bool) -> tuple[str, float, str]:
    """Policy, samples per prompt, and the reason for them."""
    allocation = spec.allocation.model_copy(update={"policy": POLICY})
    per_prompt = allocation.default_size(needs_groups=spec.algorithm.needs_groups)
    if allocation.known_rates is not None:
        return POLICY, per_prompt, "the known rates find the prompts that are worth a sample"
    if forecast.ceiling.value < _WORTH_IT:
        alike = "these prompts are too alike for a choice to gain much yet, but more are solved as the model learns"
        return POLICY, per_prompt, f"{alike}, and {POLICY} then skips those"
    if spec.algorithm.family == "raft" and are_visits_rare:
        rare = "this run samples most prompts less than twice, and gvm suits RAFT on prompts that rarely come back"
        return "gvm", forecast.share if forecast.realised.low > 1 else 0.5, rare
    return POLICY, per_prompt, f"choosing prompts could pay, and {POLICY} chooses by their own and similar results"


def _num_samples(spec: JobSpec, probe: Probe) -> float:
    """Samples per iteration. A budget in tokens is converted at the probe's typical lengths."""
    per_prompt = spec.allocation.samples_per_prompt
    if spec.allocation.tokens_per_prompt is not None:
        kinds = [kind for kind in (probe.accepted, probe.rejected) if kind]
        length = sum(kind.count * kind.tokens.median for kind in kinds) / sum(kind.count for kind in kinds)
        per_prompt = spec.allocation.tokens_per_prompt / max(1, length)
    return per_prompt * spec.algorithm.prompts_per_iteration


def _remarks(job: GVMTrainingJob, settings: dict[str, Fields], num_prompts: int) -> list[str]:
    """What gvm validate would say: what else has to change, or that gvm_select has little to choose by."""
    try:
        spec = validate_job(changed_manifest(job, settings)).spec
    except InvalidJobError as error:
        return [f"with these settings, {problem}" for problem in error.problems]
    advice = repeats_advice(spec, num_prompts) if spec.allocation.facts.selects else ""
    return [advice] if advice else []


def _too_few(probe: Probe) -> str:
    num_accepted, num_rejected = (responses.count if responses else 0 for responses in (probe.accepted, probe.rejected))
    if num_accepted < num_rejected:
        return (
            "too few responses are accepted for a forecast; raise --prompts, or use easier prompts or a stronger model"
        )
    return "too few responses are rejected for a forecast; raise --prompts, or use harder prompts"
