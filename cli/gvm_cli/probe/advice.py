"""The settings that follow from a probe. Pure."""

from dataclasses import dataclass
from typing import Any

from gvm_api.job_file.small_data import fitted
from gvm_api.load import InvalidJobError, validate_job
from gvm_api.paths import is_stated
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_api.spec.defaults import POLICY
from gvm_api.spec.policies import GROUP
from gvm_api.spec.training import MAX_PROMPTS
from gvm_api.trial import Forecast, Interval, Probe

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
    num_samples = spec.batch_size
    group_size = max(GROUP if algorithm.needs_groups else 1, allocation.min_samples)
    has_no_choice = num_samples >= group_size * probe.num_training_prompts
    if allocation.policy == POLICY and (allocation.samples_per_prompt < group_size or has_no_choice):
        return Advice(settings={}, reasons=[])
    per_prompt = allocation.model_copy(update={"policy": POLICY}).default_size(needs_groups=algorithm.needs_groups)
    reasons = [_reason(spec, forecast)]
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
        "allocation": {"policy": POLICY, "samplesPerPrompt": per_prompt},
    }
    if is_stated(job.spec, "algorithm.samplesPerIteration"):
        needed["algorithm"]["samplesPerIteration"] = None
    if allocation.parity != "none":
        needed["allocation"]["parity"] = "none"
    try:
        changed = validate_job(changed_manifest(job, needed)).spec.algorithm
        for name in ("name", "baseline"):  # the job keeps them, also if they are defaults that the settings change
            if (own := getattr(job.spec.algorithm, name)) != getattr(changed, name):
                needed["algorithm"][name] = own
        validate_job(changed_manifest(job, needed))
    except InvalidJobError as error:
        reasons += [f"with these settings, {problem}" for problem in error.problems]
    return Advice(settings=needed, reasons=reasons)


def changed_manifest(job: GVMTrainingJob, settings: dict[str, Fields]) -> dict[str, Any]:
    """The job's file with these settings."""
    manifest = job.model_dump(mode="json", exclude_unset=True)
    manifest["spec"] |= {part: manifest["spec"].get(part, {}) | fields for part, fields in settings.items()}
    return manifest


def format_saving(saving: Interval) -> str:
    """For example: 1.52 (1.20 to 1.91)."""
    return f"{saving.value:.2f} ({saving.low:.2f} to {saving.high:.2f})"


def _reason(spec: JobSpec, forecast: Forecast) -> str:
    if spec.allocation.known_rates is not None:
        return "the known rates find the prompts that are worth a sample"
    if forecast.ceiling.value < _WORTH_IT:
        alike = "these prompts are too alike for a choice to gain much yet, but more are solved as the model learns"
        return f"{alike}, and {POLICY} then skips those"
    return f"choosing prompts could pay, and {POLICY} chooses by their own and similar results"


def _too_few(probe: Probe) -> str:
    num_accepted, num_rejected = (responses.count if responses else 0 for responses in (probe.accepted, probe.rejected))
    if num_accepted < num_rejected:
        return (
            "too few responses are accepted for a forecast; raise --prompts, or use easier prompts or a stronger model"
        )
    return "too few responses are rejected for a forecast; raise --prompts, or use harder prompts"
