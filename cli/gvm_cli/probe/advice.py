"""The settings that follow from a probe. Pure."""

from dataclasses import dataclass

from gvm_api.job_file.recommended import CHOSEN_SHARE, MIN_VISITS, POLICY
from gvm_api.job_file.training_warnings import allocation_advice
from gvm_api.load import InvalidJobError, validate_job
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_api.spec.training import MAX_PROMPTS, WITH_BASELINES
from gvm_api.trial import Forecast, Probe
from gvm_cli.job_advice import repeats_advice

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
    """The design with the lowest forecast cost, unless the job has the recommended one. The rest stays as it is."""
    forecast, spec, algorithm = probe.forecast, job.spec, job.spec.algorithm
    if forecast is None:
        return Advice(settings={}, reasons=[_too_few(probe)])
    if spec.reward.compares_groups:
        return Advice(settings={}, reasons=["the reward has scope group, so savings from single samples do not apply"])
    if spec.allocation.selects and not allocation_advice(spec):
        remarks = _remarks(job, {}, probe.num_training_prompts)
        return Advice(settings={}, reasons=["the job already has the recommended allocation", *remarks])
    if algorithm.needs_groups and algorithm.name not in WITH_BASELINES:
        return Advice(settings={}, reasons=[f"{algorithm.name} needs groups; the savings are those of name: grpo"])
    if algorithm.family == "raft":
        keeps_groups = forecast.breadth.high * forecast.ceiling.value < 1
    else:
        keeps_groups = algorithm.needs_groups and forecast.breadth.value <= 1
    policy, per_prompt, why = _design(forecast, keeps_groups=keeps_groups, is_raft=algorithm.family == "raft")
    num_samples, reasons = _num_samples(spec, probe), [why]
    if policy != "uniform" and spec.allocation.known_rates is not None:
        policy, per_prompt = POLICY, CHOSEN_SHARE
        reasons = ["the known rates find the prompts that are worth a sample"]
    elif policy == "gvm" and num_samples * algorithm.max_iterations >= MIN_VISITS * probe.num_training_prompts:
        policy, per_prompt = POLICY, CHOSEN_SHARE
        reasons = ["prompts come back in this run, so their own results find those that are worth a sample"]
    elif policy == "gvm":
        reasons.append(
            "this run samples most prompts less than twice; prefer gvm_auto for a longer one, or with known rates"
        )
    wanted = max(algorithm.updates_per_iteration, round(num_samples / per_prompt))
    num_prompts = min(wanted, probe.num_training_prompts, MAX_PROMPTS)
    if num_prompts < wanted:
        per_prompt = round(num_samples / num_prompts, None if policy == "uniform" else 3)
        reasons.append(
            f"the forecast assumes {wanted:,} prompts per iteration, but only {num_prompts:,} are available, so "
            "expect a smaller saving"
        )
    if policy == "uniform" and spec.replays and algorithm.replay.responses_per_iteration is None:
        reasons.append("replay is not forecast, and uniform only has it with algorithm.replay.responsesPerIteration")
    has_baseline = algorithm.family != "raft" and not keeps_groups
    needed: dict[str, Fields] = {
        "algorithm": {"promptsPerIteration": num_prompts},
        "allocation": {"policy": policy, "samplesPerPrompt": per_prompt},
    }
    further: dict[tuple[str, str, str | float | None], bool] = {
        ("algorithm", "baseline", "weighted"): has_baseline and algorithm.needs_groups,
        ("algorithm", "weights", "prompt_mean"): (has_baseline and algorithm.weights != "prompt_mean")
        or (policy == "gvm" and algorithm.weights == "token_mean"),
        ("algorithm", "loss", "clip"): has_baseline and algorithm.loss == "gspo",
        ("algorithm", "maskTruncated", False): has_baseline and algorithm.mask_truncated,
        ("allocation", "cost", "total"): policy == "gvm" or (has_baseline and policy != POLICY),
        ("allocation", "schedule", "sequential"): spec.allocation.schedule != "sequential",
        ("allocation", "knownRates", None): spec.allocation.known_rates is not None and policy != POLICY,
        ("allocation", "parity", "none"): spec.allocation.parity != "none",
        ("allocation", "tokensPerPrompt", None): spec.allocation.tokens_per_prompt is not None,
    }
    for (part, name, value), is_needed in further.items():
        if is_needed:
            needed[part][name] = value
    return Advice(settings=needed, reasons=[*reasons, *_remarks(job, needed, probe.num_training_prompts)])


def _design(forecast: Forecast, *, keeps_groups: bool, is_raft: bool) -> tuple[str, float, str]:
    """Policy, samples per prompt, and the reason for them."""
    if keeps_groups:
        return "uniform", forecast.width, "groups cost no more than single samples here, so use them"
    if forecast.realised.low > 1 and is_raft:
        return "gvm", forecast.share, "predicting the prompts' difficulty finds those that are worth a sample"
    if forecast.breadth.value < 1 and is_raft:
        return "gvm", 0.5, "reading prompts is costly here; a run draws larger groups if that pays"
    if forecast.ceiling.value < _WORTH_IT:
        return "uniform", 1, "the prompts are too alike for a choice among them to pay"
    if is_raft:
        return "gvm", 0.5, "predictions may improve during training; if they do not, the run turns them off"
    return POLICY, CHOSEN_SHARE, "choosing prompts could pay, and gvm_auto chooses by their own and similar results"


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
    manifest = job.model_dump(mode="json", exclude_unset=True)
    manifest["spec"] |= {part: manifest["spec"].get(part, {}) | fields for part, fields in settings.items()}
    try:
        spec = validate_job(manifest).spec
    except InvalidJobError as error:
        return [f"with these settings, {problem}" for problem in error.problems]
    advice = repeats_advice(spec, num_prompts) if spec.allocation.selects else ""
    return [advice] if advice else []


def _too_few(probe: Probe) -> str:
    num_accepted, num_rejected = (responses.count if responses else 0 for responses in (probe.accepted, probe.rejected))
    if num_accepted < num_rejected:
        return (
            "too few responses are accepted for a forecast; raise --prompts, or use easier prompts or a stronger model"
        )
    return "too few responses are rejected for a forecast; raise --prompts, or use harder prompts"
