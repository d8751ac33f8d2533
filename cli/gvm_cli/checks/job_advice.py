"""What `gvm validate` says about a valid job that would waste GPU hours or samples."""

from collections.abc import Iterator

from gvm_api.job_file.recommended import MIN_VISITS, POLICY, baseline_advice
from gvm_api.job_file.small_data import fitted
from gvm_api.job_file.training_warnings import allocation_advice
from gvm_api.model_size import ModelSize
from gvm_api.rounds import usual_width
from gvm_api.spec import JobSpec
from gvm_api.spec.training import MAX_PROMPTS
from gvm_cli.checks.data_size import training_sizes
from gvm_cli.checks.model_configuration import configuration_here

_TINY_MODEL = 1_000_000
"""Parameters up to which the predictor of policy gvm may read every prompt, as it does without `cost: total`."""


def efficiency_advice(spec: JobSpec, *, asks_hub: bool) -> Iterator[str]:
    """One line each if policy or baseline are not as recommended, GPUs take turns, or prompts come back too rarely."""
    needs_size = _needs_repeats(spec) or allocation_advice(spec)
    counts = training_sizes(spec, asks_hub=asks_hub) if needs_size else []
    num_prompts = sum(filter(None, counts))
    is_counted = bool(num_prompts) and None not in counts
    spec = fitted(spec, num_prompts) if is_counted else spec
    about_policy = list(_policy_advice(spec, num_prompts, is_counted=is_counted))
    if (about_policy or spec.allocation.policy == POLICY) and (about_baseline := baseline_advice(spec)):
        about_policy.append(about_baseline)
    if about_policy:
        yield "; ".join(about_policy)
    has_gpus = spec.rollout.resources.num_gpus and spec.learner.resources.num_gpus
    if has_gpus and not spec.rollout.colocate and not spec.algorithm.max_staleness:
        fix = "algorithm.maxStaleness: 1 overlaps them"
        if spec.allocation.schedule == "two_stage":
            fix = "two_stage cannot overlap them, but rollout.colocate lets both use all GPUs of a node"
        yield f"the GPUs of servers and learner take turns, so one side is always idle; {fix}"
    if advice := repeats_advice(spec, num_prompts):
        yield advice
    elif has_gpus and None in counts and _needs_repeats(spec) and not _predicts_for_raft(spec):
        yield (
            f"the data's size is not known here; with more than {_most_prompts(spec):,.0f} rows, prompts "
            f"come back too rarely for allocation to help; {_fix(spec)}"
        )


def repeats_advice(spec: JobSpec, num_prompts: int) -> str:
    """The line about prompts that come back too rarely, or an empty one."""
    if not _are_visits_rare(spec, num_prompts) or _predicts_for_raft(spec):
        return ""
    return (
        f"prompts come back too rarely for allocation to help much ({_num_visits(spec) / num_prompts:.2g} visits each "
        f"for {num_prompts:,} prompts); {_fix(spec)}"
    )


def _policy_advice(spec: JobSpec, num_prompts: int, *, is_counted: bool) -> Iterator[str]:
    if _predicts_for_raft(spec) and _are_visits_rare(spec, num_prompts):
        if spec.allocation.cost != "total" and not _is_tiny(spec):
            yield "policy gvm suits RAFT on prompts that rarely come back; set allocation.cost: total with it"
    elif _predicts_for_raft(spec) and _needs_repeats(spec) and not is_counted:
        yield f"unless the data has more than {_most_prompts(spec):,.0f} rows, {allocation_advice(spec)}"
    elif advice := allocation_advice(spec, num_prompts if is_counted else MAX_PROMPTS):
        yield advice


def _is_tiny(spec: JobSpec) -> bool:
    configuration = configuration_here(spec.model)
    return bool(configuration and ModelSize.of(configuration).num_parameters <= _TINY_MODEL)


def _most_prompts(spec: JobSpec) -> float:
    return _num_visits(spec) / MIN_VISITS


def _are_visits_rare(spec: JobSpec, num_prompts: int) -> bool:
    return _needs_repeats(spec) and num_prompts > _most_prompts(spec)


def _predicts_for_raft(spec: JobSpec) -> bool:
    """Whether the job is RAFT with predicted rates, which beat small groups without repeats or known rates."""
    return spec.algorithm.family == "raft" and spec.allocation.facts.has_price and spec.predicts_accept_rates


def _needs_repeats(spec: JobSpec) -> bool:
    if spec.allocation.predicts_groups:
        return False
    uses_history = spec.allocation.facts.uses_rates or spec.allocation.facts.remembers_prompts
    return uses_history and spec.allocation.known_rates is None


def _num_visits(spec: JobSpec) -> float:
    """Total visits to prompts in the run. With a budget in tokens, responses are assumed to use half of their limit."""
    allocation, algorithm = spec.allocation, spec.algorithm
    size = 2 * (allocation.tokens_per_prompt or 0) / spec.rollout.max_response_tokens or allocation.samples_per_prompt
    return algorithm.max_iterations * algorithm.prompts_per_iteration * min(1.0, size / usual_width(spec, size))


def _fix(spec: JobSpec) -> str:
    known = "if you have known rates from a column or an earlier run, set allocation.knownRates"
    if spec.allocation.policy == POLICY:
        return f"remove allocation.prior.source, so that similar prompts count; {known}"
    return f"allocation.policy: {POLICY} also learns from similar prompts; {known} with it"
