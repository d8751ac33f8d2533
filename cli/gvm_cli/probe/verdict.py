"""Which baseline a probe's measurements favour, and the settings for it. Pure."""

from dataclasses import dataclass
from typing import Literal

from pydantic import ValidationError

from gvm_api.errors import SpecProblem
from gvm_api.load import validate_job
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_api.spec.defaults import BASELINE, POLICY, SHORT_RESPONSE_TOKENS
from gvm_api.spec.values import WITH_BASELINES
from gvm_api.trial import Interval, Probe
from gvm_cli.probe.advice import Fields, advise, changed_manifest, format_saving

Choice = Literal["weighted", "group", "undecided"]

_CLEAR_SAVING = 1.1
"""A smaller saving of noise does not show in training, so the whole interval must lie above this."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Conclusion:
    """The probe's conclusion."""

    baseline: Choice
    reason: str
    settings: dict[str, Fields]
    """Like `Advice.settings`, but with any change of algorithm and baseline."""


def choice_of(saving: Interval | None) -> Choice:
    """What a measured saving of the fitted baseline says."""
    if saving is not None and saving.low > _CLEAR_SAVING:
        return "weighted"
    return "group" if saving is not None and saving.high < 1 else "undecided"


def verdict_on(job: GVMTrainingJob, probe: Probe) -> Conclusion:
    """The baseline to use. If neither is clearly better, the job keeps its own."""
    saving = probe.forecast.baseline if probe.forecast else None
    if conflict := _need_for_groups(job.spec):
        reason = f"use groups, which this job needs: {conflict}"
        return Conclusion(baseline="group", reason=reason, settings=advise(job, probe).settings)
    if saving is None:
        reason = "these samples cannot tell which baseline is better"
        return Conclusion(baseline="undecided", reason=reason, settings=advise(job, probe).settings)
    choice, factor = choice_of(saving), f"an equally precise gradient is {format_saving(saving)} times as cheap"
    reason = {
        "weighted": f"use the fitted baseline, with which {factor} as with groups",
        "group": f"use groups, because with the fitted baseline {factor}, which is a loss",
        "undecided": f"too close to call, so keep the algorithm. With the fitted baseline, {factor} as with groups",
    }[choice]
    if choice == "weighted" and probe.accepted and probe.accepted.tokens.median > SHORT_RESPONSE_TOKENS:
        reason += ". We have not trained with such long responses, so confirm that in a short run with each baseline"
    return Conclusion(baseline=choice, reason=reason, settings=_settings(job, probe, choice))


def _settings(job: GVMTrainingJob, probe: Probe, choice: Choice) -> dict[str, Fields]:
    algorithm, allocation = job.spec.algorithm, job.spec.allocation
    has_it = algorithm.fits_baseline if choice == BASELINE else algorithm.needs_groups
    needed = advise(job, probe).settings
    if choice == "undecided" or has_it:
        return needed
    # Parts of the allocation that gvm_auto lacks go, and the budget stays although its default depends on the baseline.
    budget = {} if algorithm.samples_per_iteration else {"samplesPerPrompt": allocation.samples_per_prompt}
    sizes = budget | needed.get("allocation", {})
    name = algorithm.name if algorithm.name in WITH_BASELINES else "grpo"
    switch: dict[str, Fields] = {
        "algorithm": needed.get("algorithm", {}) | {"name": name, "baseline": choice},
        "allocation": sizes | {"policy": POLICY},
    }
    if choice == BASELINE and algorithm.weights != "prompt_mean":
        switch["algorithm"]["weights"] = "prompt_mean"
    further = advise(validate_job(changed_manifest(job, switch)), probe).settings
    return {part: fields | further.get(part, {}) for part, fields in switch.items()}


def _need_for_groups(spec: JobSpec) -> str:
    """Why the job cannot have the fitted baseline with the recommended allocation. Empty if it can."""
    if spec.reward.compares_groups:
        return "the reward compares a group's responses"
    fields = spec.model_dump(mode="json", exclude_unset=True)
    fields["algorithm"] = fields.get("algorithm", {}) | {"name": "grpo", "baseline": BASELINE, "weights": "prompt_mean"}
    fields["allocation"] = {"policy": POLICY}
    try:
        JobSpec.model_validate(fields)
    except ValidationError as error:
        first = error.errors()[0]
        cause = first.get("ctx", {}).get("error")
        return SpecProblem.of(cause).finding if cause else first["msg"]
    return ""
