"""Keeps a job's batch as large as possible if its data set has fewer prompts than an iteration considers. Pure.

Only a new run asks what the job states. The fitted job follows from the values alone, so it is the same in every
process that reads the run's record, and after every resume.
"""

import math
from collections.abc import Iterator

from gvm_api.errors import SpecProblem
from gvm_api.migrations.filled_in import was_filled_in
from gvm_api.paths import is_stated
from gvm_api.selection import usual_group_size
from gvm_api.spec import JobSpec
from gvm_api.spec.defaults import USUAL_PROMPTS, USUAL_UPDATES, update_growth
from gvm_api.wording import counted


def fits_itself(spec: JobSpec, max_prompts: int, *, is_new: bool = True) -> bool:
    """Whether the job leaves `promptsPerIteration` to a data set that only allows `max_prompts`."""
    algorithm = spec.algorithm
    is_chosen = is_new and is_stated(spec, "algorithm.promptsPerIteration") and not was_filled_in(spec)
    has_default = algorithm.prompts_per_iteration == USUAL_PROMPTS and not is_chosen
    is_open = has_default or algorithm.samples_per_iteration is not None
    return is_open and (fewest_prompts(spec) if is_new else 1) <= max_prompts < algorithm.prompts_per_iteration


def fewest_prompts(spec: JobSpec) -> int:
    """One for each update. The many updates that follow from a large batch give way to small data."""
    num_updates = spec.algorithm.updates_per_iteration
    return num_updates if is_stated(spec, "algorithm.updatesPerIteration") else min(num_updates, USUAL_UPDATES)


def fitted(spec: JobSpec, max_prompts: int) -> JobSpec:
    """The job as it runs. It only differs from `spec` if the data set could not fill one of its iterations."""
    if not fits_itself(spec, max_prompts, is_new=False):
        return spec
    size = spec.allocation.samples_per_prompt
    has_batch = spec.algorithm.samples_per_iteration is not None and not spec.allocation.samples_every_prompt
    if has_batch or size == spec.allocation.default_size(needs_groups=spec.algorithm.needs_groups):
        size = _keeping_size(spec, max_prompts)
    return _resized(spec, max_prompts, size)


def fitting_warnings(spec: JobSpec, max_prompts: int) -> list[SpecProblem]:
    """A warning if the data is too small for the batch. A new run is refused if its default rate needs that batch."""
    small = fitted(spec, max_prompts)
    if _keeps_batch(spec, small):
        return []
    is_scaled = not is_stated(spec, "learner.learningRate") and update_growth(spec) > 1
    warning = SpecProblem(
        "spec.dataset",
        f"has only {counted(max_prompts, 'prompt')} for an iteration, {_batch_change(spec, small)}",
        "add data, or set algorithm.samplesPerIteration to the smaller number",
        is_proved=is_scaled and 2 * small.batch_size < spec.batch_size,
    )
    return [warning, *idle_updates(small)]


def smaller_settings(spec: JobSpec, max_prompts: int) -> str:
    """What to set in a job that asks for more than `max_prompts`, and what becomes of its batch."""
    size = _keeping_size(spec, max_prompts)
    small, settings = _resized(spec, max_prompts, size), [f"algorithm.promptsPerIteration={max_prompts}"]
    if size != spec.allocation.samples_per_prompt:
        settings.append(f"allocation.samplesPerPrompt={size:g}")
    if (most_updates := _num_groups(small)) < spec.algorithm.updates_per_iteration:
        settings.append(f"algorithm.updatesPerIteration={most_updates}")
    return f"set {' and '.join(settings)}, {_batch_change(spec, small)}"


def idle_updates(spec: JobSpec) -> Iterator[SpecProblem]:
    """A warning if an iteration samples fewer prompts than it has updates."""
    algorithm, num_groups = spec.algorithm, _num_groups(spec)
    if num_groups < algorithm.updates_per_iteration and not spec.replays:
        size = spec.allocation.samples_per_prompt
        yield SpecProblem(
            "spec.algorithm.updatesPerIteration",
            f"is {algorithm.updates_per_iteration}, but an iteration only draws about {_batch(spec)} "
            f"({algorithm.prompts_per_iteration} prompts × {size:g}) in {counted(num_groups, 'group')}, so some "
            "updates have nothing to train on",
            f"raise allocation.samplesPerPrompt or promptsPerIteration, or lower it to {num_groups}",
        )


def _keeping_size(spec: JobSpec, num_prompts: int) -> float:
    """The `samplesPerPrompt` that keeps the batch, as far as that is possible without larger groups."""
    size = spec.allocation.samples_per_prompt
    needed = math.ceil(1000 * size * spec.algorithm.prompts_per_iteration / num_prompts) / 1000
    return max(size, min(needed, float(usual_group_size(spec, size))))


def _resized(spec: JobSpec, num_prompts: int, size: float) -> JobSpec:
    num_updates = min(spec.algorithm.updates_per_iteration, num_prompts)
    sizes = {"prompts_per_iteration": num_prompts, "samples_per_iteration": None, "updates_per_iteration": num_updates}
    algorithm = spec.algorithm.model_copy(update=sizes)
    allocation = spec.allocation.model_copy(update={"samples_per_prompt": size})
    return spec.model_copy(update={"algorithm": algorithm, "allocation": allocation})


def _num_groups(spec: JobSpec) -> int:
    """Prompts that are sampled in an iteration."""
    num_prompts, size = spec.algorithm.prompts_per_iteration, spec.allocation.samples_per_prompt
    return min(max(round(num_prompts * size / usual_group_size(spec, size)), 1), num_prompts)


def _batch(spec: JobSpec) -> str:
    return counted(max(math.floor(round(spec.batch_size, 6)), 1), "sample")


def _keeps_batch(before: JobSpec, after: JobSpec) -> bool:
    """Rounding `samplesPerPrompt` up may add a few samples."""
    return _batch(before) == _batch(after) or after.batch_size > before.batch_size


def _batch_change(before: JobSpec, after: JobSpec) -> str:
    if _keeps_batch(before, after):
        return f"which keeps the batch of {_batch(before)} per iteration"
    return f"which shrinks the batch from {_batch(before)} to {_batch(after)} per iteration"
