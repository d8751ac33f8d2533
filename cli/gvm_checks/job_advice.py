"""What `gvm validate` says about a valid job that would waste GPU hours or samples."""

from collections.abc import Iterator, Sequence

from gvm_api.job_file.recommended import MIN_VISITS, baseline_advice
from gvm_api.job_file.small_data import fitted
from gvm_api.job_file.training_warnings import allocation_advice
from gvm_api.selection import usual_width
from gvm_api.spec import JobSpec
from gvm_api.spec.training import MAX_PROMPTS


def efficiency_advice(spec: JobSpec, counts: Sequence[int | None]) -> Iterator[str]:
    """One line each if policy or baseline are not as recommended, GPUs take turns, or prompts come back too rarely.

    `counts` are the job's `training_sizes`.
    """
    num_prompts = sum(filter(None, counts))
    is_counted = bool(num_prompts) and None not in counts
    spec = fitted(spec, num_prompts) if is_counted else spec
    about_policy = list(filter(None, [allocation_advice(spec, num_prompts if is_counted else MAX_PROMPTS)]))
    if spec.allocation.selects and (about_baseline := baseline_advice(spec)):
        about_policy.append(about_baseline)
    if about_policy:
        yield "; ".join(about_policy)
    has_gpus = spec.rollout.resources.num_gpus and spec.learner.resources.num_gpus
    if has_gpus and not spec.rollout.colocate and not spec.algorithm.max_staleness:
        fix = "algorithm.maxStaleness: 1 overlaps them"
        if spec.allocation.has_two_stages:
            fix = "gvm_paper cannot overlap them, but rollout.colocate lets both use all GPUs of a node"
        yield f"the GPUs of servers and learner take turns, so one side is always idle; {fix}"
    if advice := repeats_advice(spec, num_prompts):
        yield advice
    elif has_gpus and None in counts and _needs_repeats(spec):
        yield (
            f"the data's size is not known here; with more than {_most_prompts(spec):,.0f} rows, prompts "
            f"come back too rarely for allocation to help; {_fix(spec)}"
        )


def repeats_advice(spec: JobSpec, num_prompts: int) -> str:
    """The line about prompts that come back too rarely, or an empty one."""
    if not _are_visits_rare(spec, num_prompts):
        return ""
    return (
        f"prompts come back too rarely for allocation to help much ({_num_visits(spec) / num_prompts:.2g} visits each "
        f"for {num_prompts:,} prompts); {_fix(spec)}"
    )


def _most_prompts(spec: JobSpec) -> float:
    return _num_visits(spec) / MIN_VISITS


def _are_visits_rare(spec: JobSpec, num_prompts: int) -> bool:
    return _needs_repeats(spec) and num_prompts > _most_prompts(spec)


def _needs_repeats(spec: JobSpec) -> bool:
    allocation = spec.allocation
    return not (allocation.samples_every_prompt or allocation.uses_predictions) and allocation.known_rates is None


def _num_visits(spec: JobSpec) -> float:
    """Total visits to prompts in the run."""
    algorithm, size = spec.algorithm, spec.allocation.samples_per_prompt
    return algorithm.max_iterations * algorithm.prompts_per_iteration * min(1.0, size / usual_width(spec, size))


def _fix(spec: JobSpec) -> str:
    fix = "remove allocation.prior.source, so that similar prompts count"
    if spec.allocation.selects:
        fix += "; if you have known rates from a column or an earlier run, set allocation.knownRates"
    return fix
