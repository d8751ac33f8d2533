"""Fits a recipe to the machine, and says what was chosen. Pure, except that transformers may count the parameters."""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from operator import attrgetter

from gvm_api.job_file.small_data import fitted
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_api.wording import counted
from gvm_checks.plan import remembered
from gvm_checks.plan.cpus import estimate_on_cpus, leaner_settings
from gvm_checks.plan.estimate import Estimate
from gvm_checks.plan.fields import Fields, with_fields
from gvm_checks.plan.layout import cheapest_layout, node_gibibytes, unsized_layout
from gvm_checks.plan.learner import PROCESS_MEMORY
from gvm_checks.plan.machine import GPUS_PER_NODE, Machine
from gvm_checks.plan.model_shape import ModelShape
from gvm_checks.plan.resources import disk_requests, grace_period, sized_resources
from gvm_checks.plan.workload import Assumptions, default_assumptions
from gvm_cli.init.batch import LaidOut, with_best_batch, within_budget
from gvm_cli.init.job_text import job_of, job_text
from gvm_cli.init.lengths import mean_prompt_tokens, prompt_limit
from gvm_cli.init.recipe import Recipe, recipe_fields
from gvm_cli.plan.tables import run_cost, unmeasured_remarks

_MUCH_CHEAPER = 0.8
"""Fewer GPUs are suggested if they need at most this share of the GPU hours."""
_TRAINING = attrgetter("model.lora", "rollout.max_response_tokens")
_BATCH = "algorithm.samplesPerIteration"
_UNLIMITED = 2**60
_PROCESS_MEMORIES = (PROCESS_MEMORY, PROCESS_MEMORY // 2, PROCESS_MEMORY // 4, 0)
"""The allowance for a process is not measured, so it shrinks before a job is refused."""

type _Sized = tuple[Recipe, Fields, list[str]]
"""The recipe as it fits the budget, the job's fields, and notes."""


def sized_job(recipe: Recipe, machine: Machine) -> tuple[str, list[str]]:
    """The text of the job file, and the lines that explain it.

    Raises:
        ValueError: nothing fits the GPUs or the budget, and the message says what would. Or an option is invalid.
    """
    _check_response_tokens(recipe, machine)
    recipe = replace(recipe, lora=recipe.lora or recipe.model.verdict().needs_adapter)
    recipe, fields, notes = _on_gpus(recipe, machine) if machine.num_gpus else _on_cpus(recipe, machine)
    spec = job_of(fields).spec
    sized_for = {
        remembered.GPU: None if machine.problem else machine.gpu,
        remembered.PROMPT_TOKENS: mean_prompt_tokens(recipe.model, recipe.data, spec.dataset.max_prompt_tokens),
        remembered.RESPONSE_TOKENS: recipe.response_tokens,
    }
    annotations = {key: str(value) for key, value in sized_for.items() if value and machine.num_gpus}
    return job_text(fields, annotations), [*_recipe_notes(recipe, spec, machine), *notes]


def _as_it_runs(fields: Fields, recipe: Recipe) -> GVMTrainingJob:
    """An iteration considers no more prompts than the data has."""
    job = job_of(fields)
    return job.model_copy(update={"spec": fitted(job.spec, recipe.data.num_prompts)})


def _on_cpus(recipe: Recipe, machine: Machine) -> _Sized:
    fields = recipe_fields(recipe, 0)
    try:
        shape = recipe.model.shape()
    except ValueError as error:
        return recipe, fields, [f"Its memory is not known: {error}. Check it with gvm plan."]
    if shape.details.unmeasured_factor and shape.details.can_recompute:
        fields |= {"learner.gradientCheckpointing": True}
    spec = _as_it_runs(fields, recipe).spec
    for lean, share in leaner_settings(spec, shape):
        planned = estimate_on_cpus(with_fields(spec, lean), shape)
        if planned.needs.memory <= share * machine.node_memory:
            break
    needed, least = (f"{size / 2**30:.1f} GiB" for size in (planned.needs.memory, planned.least_memory))
    note = f"It needs up to {needed} of memory, of {machine.described_memory}."
    if planned.least_memory > machine.node_memory and machine.memory_option:  # otherwise it may be for another machine
        raise ValueError(
            f"--host-memory {machine.memory_option}: host memory is the limit, because training on CPUs needs at least "
            f"{least}; use {'' if spec.model.lora else '--lora, '}a smaller model or a larger machine"
        )
    if planned.needs.memory > machine.node_memory:
        note += f" Warning: it may run out, and needs at least {least}. --lora or a smaller model needs less."
    learner, server = disk_requests(spec, shape, downloaded=recipe.model.downloaded_bytes(shape))
    fields |= lean | {"learner.resources.requests": learner, "rollout.resources.requests": server}
    return recipe, fields, [note, *unmeasured_remarks(spec, shape)]


def _on_gpus(recipe: Recipe, machine: Machine) -> _Sized:
    try:
        shape = recipe.model.shape()
    except ValueError as error:
        return _unsized_job(recipe, machine, f"{error}. Check it with gvm plan before you run it.")
    if machine.problem:
        advice = "Check it with gvm doctor. --lora saves memory, and --gpu sizes it for another machine."
        recipe, unsized, notes = _unsized_job(recipe, machine, f"{machine.problem}. {advice}")
        return recipe, unsized, [*notes, *unmeasured_remarks(job_of(unsized).spec, shape)]
    for process_memory in _PROCESS_MEMORIES:
        tighter = replace(machine, process_memory=process_memory)
        if fields := _first_that_fits(recipe, shape, tighter):
            recipe, fields = _with_batch_and_length(recipe, fields, shape, tighter)
            return recipe, fields, list(_layout_notes(recipe, fields, shape, tighter))
    raise ValueError(_nothing_fits(recipe, shape, machine))


def _with_batch_and_length(recipe: Recipe, fields: Fields, shape: ModelShape, machine: Machine) -> LaidOut:
    def price(other: Fields) -> float:
        return _planned(recipe, other, shape, machine).gpu_hours

    lay_out = partial(_first_that_fits, shape=shape, machine=machine)
    best = with_best_batch(recipe, fields, lay_out, price) if machine.num_gpus > GPUS_PER_NODE else (recipe, fields)
    if recipe.gpu_hours and price(best[1]) > recipe.gpu_hours:
        return within_budget(recipe, fields, lay_out, price)
    return best


def _unsized_job(recipe: Recipe, machine: Machine, explanation: str) -> _Sized:
    if recipe.gpu_hours:
        raise ValueError(
            f"--gpu-hours {recipe.gpu_hours:g} needs an estimate, so remove it to get an unsized job. There is none: "
            f"{explanation}"
        )
    fields = recipe_fields(recipe, machine.num_gpus)
    note = f"The job is unsized, and may not fit its GPUs: {explanation}"
    return recipe, fields | unsized_layout(job_of(fields), machine), [note]


def _variants(recipe: Recipe) -> Iterator[Recipe]:
    """All weights first, then LoRA, and last less room to think, because truncated responses destabilise training."""
    if not recipe.lora:
        yield recipe
    yield replace(recipe, lora=True)
    if recipe.model.thinks and recipe.max_response_tokens is None:
        limits = (recipe.thinking_tokens // 2, recipe.thinking_tokens // 4)
        yield from (replace(recipe, lora=True, thinking_tokens=n) for n in limits if n >= (recipe.response_tokens or 0))


def _first_that_fits(recipe: Recipe, shape: ModelShape, machine: Machine) -> Fields | None:
    """The first variant that fits, with its layout and its resources."""
    for variant in _variants(recipe):
        fields = recipe_fields(variant, machine.num_gpus)
        job = _as_it_runs(fields, recipe)
        assumed = _assumptions(recipe, job.spec)
        layout = cheapest_layout(job, shape, machine, assumed, allows_nccl=not recipe.model.verdict().needs_adapter)
        if layout is not None:
            spec = with_fields(job.spec, layout)
            downloaded = recipe.model.downloaded_bytes(shape)
            resources = sized_resources(spec, shape, downloaded=downloaded, per_process=machine.process_memory)
            return fields | layout | resources | grace_period(spec, shape, machine.gpu, assumed)
    return None


def _planned(recipe: Recipe, fields: Fields, shape: ModelShape, machine: Machine) -> Estimate:
    job = _as_it_runs(fields, recipe)
    return Estimate(job, shape, machine.gpu, _assumptions(recipe, job.spec))


def _assumptions(recipe: Recipe, spec: JobSpec) -> Assumptions:
    measured = mean_prompt_tokens(recipe.model, recipe.data, spec.dataset.max_prompt_tokens)
    assumed = default_assumptions(spec, measured, recipe.response_tokens or 0)
    return replace(assumed, held_out_prompts=recipe.data.num_held_out)


def _check_response_tokens(recipe: Recipe, machine: Machine) -> None:
    if recipe.response_tokens is None:
        return
    option = f"--response-tokens {recipe.response_tokens}"
    if not machine.num_gpus:
        raise ValueError(f"{option} does not apply to --gpus 0, because it only divides GPUs; remove it")
    limit = recipe_fields(recipe, machine.num_gpus)["rollout.maxResponseTokens"]
    if recipe.response_tokens > limit:
        raise ValueError(
            f"{option} is more than the new job's rollout.maxResponseTokens ({limit}); give the mean length under that "
            "limit, or raise it with --max-response-tokens"
        )


def _nothing_fits(recipe: Recipe, shape: ModelShape, machine: Machine) -> str:
    """The refusal, with the memory that is the limit and a machine that would do."""
    refusal = (
        f"--gpus {machine.num_gpus}: nothing fits {shape.num_parameters / 1e9:.1f}B parameters into "
        f"{_describe_machine(machine)}, not even LoRA"
    )
    roomy = replace(machine, host_memory=_UNLIMITED)
    if fields := _first_that_fits(replace(recipe, lora=True), shape, roomy):
        return (
            f"{refusal}, because host memory is the limit: the weights and their copies alone exceed "
            f"{machine.described_memory}; it would fit with {node_gibibytes(job_of(fields).spec, shape, roomy)} GiB"
        )
    more = (Machine(num_gpus=count, gpu=machine.gpu) for count in (2, 4, 8, 16, 32) if count > machine.num_gpus)
    fitting = (f"--gpus {each.num_gpus} --gpu {each.gpu}" for each in more if _first_that_fits(recipe, shape, each))
    return f"{refusal}, because GPU memory is the limit; it would fit with {next(fitting, 'larger GPUs')}"


def _describe_machine(machine: Machine) -> str:
    return f"{machine.num_gpus} × {machine.gpu}" + (f" ({machine.origin})" if machine.origin else "")


def _layout_notes(recipe: Recipe, fields: Fields, shape: ModelShape, machine: Machine) -> Iterator[str]:
    planned = _planned(recipe, fields, shape, machine)
    spec, assumed = planned.job.spec, planned.assumed
    split = f"sampling on {counted(planned.num_server_gpus, 'GPU')} overlaps training on {planned.num_learner_gpus}"
    if planned.has_lead:
        split += f", up to {spec.algorithm.max_staleness} iterations ahead"
    if planned.is_shared:
        split = f"servers and learner share {counted(planned.num_gpus, 'GPU')}"
        split += " in turns" if planned.takes_turns else ", where both fit"
    trained = "all weights"
    if spec.model.lora is not None:
        trained = "LoRA" if recipe.lora else "LoRA, because all weights do not fit in GPU and host memory"
    yield f"Sized for {_describe_machine(machine)}: {split}; {trained}."
    yield (
        f"It needs a {spec.storage.size} volume, and {node_gibibytes(spec, shape, machine)} GiB of memory on a node, "
        f"of {machine.described_memory}."
    )
    if machine.process_memory < PROCESS_MEMORY:
        yield (
            f"Warning: host memory is tight. It leaves each process {machine.process_memory // 2**30} GiB or a little "
            f"more for libraries and data, where we usually allow {PROCESS_MEMORY // 2**30}. gvm doctor tries the job."
        )
    yield run_cost(planned)
    yield (
        f"This assumes prompts of {assumed.prompt_tokens:,} tokens and responses of {assumed.response_tokens:,}"
        f"{'' if recipe.response_tokens else ' (give their mean with --response-tokens)'}."
    )
    if recipe.gpu_hours:
        num_updates = spec.algorithm.max_iterations * spec.algorithm.updates_per_iteration
        yield (
            f"Its {num_updates} updates fit --gpu-hours {recipe.gpu_hours:g} by the most likely figure, which leaves "
            "out start-up, judging and checkpoints. To enforce a limit, set runPolicy.activeDeadlineSeconds."
        )
    yield from _cheaper_fleet(recipe, planned, machine)
    yield from unmeasured_remarks(spec, shape)


def _cheaper_fleet(recipe: Recipe, planned: Estimate, machine: Machine) -> Iterator[str]:
    """Notes if half of the GPUs, or a quarter and so on, would train the same job in far fewer GPU hours."""
    best, job, shape = planned, planned.job, planned.shape
    usual = recipe if recipe.gpu_hours else replace(recipe, batch=None, max_iterations=None)
    batch = recipe_fields(usual, machine.num_gpus)[_BATCH]
    while (machine := replace(machine, num_gpus=machine.num_gpus // 2)).num_gpus:
        fields = _first_that_fits(usual, shape, machine)
        if not fields or fields[_BATCH] != batch or _TRAINING(job_of(fields).spec) != _TRAINING(job.spec):
            return
        if not recipe.gpu_hours:
            _, fields = _with_batch_and_length(usual, fields, shape, machine)
        plan = Estimate(_as_it_runs(fields, recipe), shape, machine.gpu, planned.assumed)
        if plan.gpu_hours <= _MUCH_CHEAPER * best.gpu_hours:
            best, saved, time = plan, 1 - plan.gpu_hours / planned.gpu_hours, plan.run_seconds / planned.run_seconds
            yield f"With --gpus {machine.num_gpus} it would cost {saved:.0%} less, and take {time:.1f} times as long."


def _recipe_notes(recipe: Recipe, spec: JobSpec, machine: Machine) -> Iterator[str]:
    algorithm, data = spec.algorithm, recipe.data
    if data.evaluation_note:
        yield data.evaluation_note
    num_samples = max(1, round(spec.batch_size))
    total = algorithm.max_iterations * num_samples / max(1, data.num_prompts)
    name = algorithm.name + (", a fitted baseline" if algorithm.fits_baseline else "")
    yield (
        f"It trains with {name} and {spec.allocation.policy}: {algorithm.max_iterations} iterations of {num_samples:,} "
        f"samples{f' ({total:.3g} samples per prompt in all)' if data.is_counted else ''}, "
        f"of up to {spec.rollout.max_response_tokens:,} tokens (--max-response-tokens)."
    )
    if spec.environment is not None:
        yield (
            f"A sample is an episode of up to {spec.environment.max_turns} turns (environment.maxTurns), which share "
            "that limit with the results of tools. Estimates leave out the time and memory that your code takes."
        )
    limit, num_short = prompt_limit(recipe.model, data, has_gpus=machine.num_gpus > 0)
    if num_short < 0.9 * data.num_prompts:
        yield (
            f"{1 - num_short / data.num_prompts:.0%} of the prompts may be longer than maxPromptTokens ({limit:,}), "
            "and the batch is sized without them. gvm validate counts them."
        )
