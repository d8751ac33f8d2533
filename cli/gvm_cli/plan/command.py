"""`gvm plan`: calculates the memory and time of a job from its file and the model's configuration."""

import json
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any

import psutil
import typer

from gvm_api.gpu_time.gpus import GPUS
from gvm_api.gpu_time.speed import BANDWIDTH_SHARE, COMPUTE_SHARE
from gvm_api.job_file.small_data import fits_itself, fitted, fitting_warnings
from gvm_api.load import load_with_warnings
from gvm_api.spec import JobSpec, ModelSpec
from gvm_api.spec.teacher import TEACHER, blaming_the_teacher
from gvm_checks.data_size import held_out_size, training_sizes
from gvm_checks.model_configuration import read_configuration
from gvm_checks.plan import remembered
from gvm_checks.plan.cpus import Room, cpu_faults, estimate_on_cpus
from gvm_checks.plan.estimate import Estimate, check_gpus
from gvm_checks.plan.machine import DEFAULT_GPU, gpu_named
from gvm_checks.plan.model_shape import ModelShape, model_shape
from gvm_checks.plan.remedies import faults
from gvm_checks.plan.workload import ACCEPT_RATE, HELD_OUT_PROMPTS, default_assumptions
from gvm_cli.job_argument import Overrides
from gvm_cli.plan import tables
from gvm_cli.terminal import exit_on_problems, new_console, print_table, warn
from gvm_host.model_folder import check_positions
from gvm_host.user_code import declare_code
from gvm_tasks.prompts.mixture import largest_draw


def _assumption(about: str, least: float, most: float | None = None) -> Any:
    """An option that the help lists among the assumptions."""
    return typer.Option(min=least, max=most, help=about, rich_help_panel="Assumptions")


@exit_on_problems()
def plan(
    file: Annotated[Path, typer.Argument(help="A job file, e.g. job.yaml.")],
    overrides: Overrides = None,
    gpu: Annotated[
        str | None,
        typer.Option(help=f"GPU of servers and learner: {', '.join(GPUS)}. Default: gvm init's, or {DEFAULT_GPU}."),
    ] = None,
    model: Annotated[
        str | None, typer.Option(help="Another model: a hub ID, or a folder with its config.json.")
    ] = None,
    teacher: Annotated[str | None, typer.Option(help="Another teacher, likewise.", show_default=False)] = None,
    prompt_tokens: Annotated[
        int | None, _assumption("Mean length of prompts. Default: gvm init's, or half of their limit.", 1)
    ] = None,
    response_tokens: Annotated[
        int | None, _assumption("Mean length of responses. Default: gvm init's, or half of their limit.", 1)
    ] = None,
    accept_rate: Annotated[float, _assumption("Share of the samples that are accepted.", 0.01, 0.99)] = ACCEPT_RATE,
    trained_share: Annotated[
        float | None, _assumption("Share of the samples with a gradient. Default: derived.", 0.01, 1)
    ] = None,
    compute_share: Annotated[
        float, _assumption("Achieved share of the GPU's peak arithmetic.", 0.01, 1)
    ] = COMPUTE_SHARE,
    bandwidth_share: Annotated[
        float, _assumption("Achieved share of the GPU's peak memory bandwidth.", 0.01, 1)
    ] = BANDWIDTH_SHARE,
    network: Annotated[float, _assumption("Bandwidth from the learner to the servers, in Gbit/s.", 0.01)] = 10.0,
    interconnect: Annotated[float, _assumption("Bandwidth of NCCL between pods, in Gbit/s.", 0.01)] = 100.0,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Check whether a job fits its GPUs, and how many GPU hours it takes.

    Memory is calculated from the job and the model's config.json. Times follow from
    the GPU's published peaks and the assumptions below, and GPU hours are given as the
    range that published runs justify. Nothing is started, and no weights are read. If
    the job does not fit, the command names the field that would make it fit, and exits
    with 2, as it does if the model cannot hold the job's sequences.

    For a job that requests no GPUs, it estimates memory and disk space on CPUs, and
    compares them with this machine's. The lengths then default to their limits, and a
    job that shorter prompts would make fit only gets a warning.

    Example: gvm plan job.yaml --gpu H100
    """
    job, warnings = load_with_warnings(file, overrides or ())
    declare_code(job.spec)
    warn(warnings)
    source = "--gpu" if gpu else f"metadata.annotations: {remembered.GPU}"
    gpu_name = gpu_named(gpu or remembered.annotation(job, remembered.GPU) or DEFAULT_GPU, source=source)
    is_on_cpus = not (gpu or job.spec.rollout.resources.num_gpus or job.spec.learner.resources.num_gpus)
    if not is_on_cpus:
        check_gpus(job.spec)
    shape = _policy_shape(job.spec, model)
    if teacher_shape := _teacher_shape(job.spec, teacher):
        shape = replace(shape, auxiliary=(teacher_shape,))
    _check_lengths(job.spec, prompt_tokens, response_tokens)
    spec, data_remarks = _fitted_to_its_data(job.spec)
    job = job.model_copy(update={"spec": spec})
    if is_on_cpus:
        response_tokens = response_tokens or spec.longest_sequence - spec.dataset.max_prompt_tokens
        _plan_on_cpus(spec, shape, prompt_tokens, response_tokens, as_json=as_json)
        return
    if spec.sft is not None:
        warn(["spec.sft: the time of its steps is not included"])
    if spec.environment is not None:
        warn(["spec.environment: the time of tools and agents, and of reading each turn's result, is not included"])
    noted_prompt = remembered.mean_tokens(job, remembered.PROMPT_TOKENS, limit=spec.dataset.max_prompt_tokens)
    noted_response = remembered.mean_tokens(job, remembered.RESPONSE_TOKENS, limit=spec.rollout.max_response_tokens)
    assumed = replace(
        default_assumptions(spec, prompt_tokens or noted_prompt, response_tokens or noted_response),
        held_out_prompts=held_out_size(spec) or HELD_OUT_PROMPTS,
        accept_rate=accept_rate,
        trained_share=trained_share,
        compute_share=compute_share,
        bandwidth_share=bandwidth_share,
        network=network * 1e9 / 8,
        interconnect=interconnect * 1e9 / 8,
    )
    estimated = Estimate(job, shape, gpu_name, assumed)
    problems = faults(estimated)
    remarks = [*tables.unmeasured_remarks(spec, shape), *data_remarks]
    if as_json:
        typer.echo(json.dumps({**tables.as_object(estimated, problems), "remarks": remarks}))
    else:
        console = new_console()
        for line in (*tables.facts(estimated), *remarks):
            console.print(line, soft_wrap=False)
        print_table(console, f"memory on {gpu_name}", tables.memory_table(estimated))
        if not problems:
            print_table(console, "an iteration", tables.time_table(estimated))
            console.print(tables.run_cost(estimated), soft_wrap=False)
        console.print(tables.assumptions(assumed), soft_wrap=False)
    if problems:
        raise ValueError("\n".join(problems))


def _fitted_to_its_data(spec: JobSpec) -> tuple[JobSpec, list[str]]:
    """The job as it would run, and a remark if that depends on data that is not on this machine."""
    num_prompts = spec.algorithm.prompts_per_iteration
    if not fits_itself(spec, num_prompts - 1):
        return spec, []
    sizes = [size for size in training_sizes(spec, asks_hub=False) if size is not None]
    if len(sizes) < len(spec.dataset.sets):
        return spec, [
            f"The data is not on this machine. With fewer than {num_prompts:,} prompts, the batch is smaller."
        ]
    max_prompts = largest_draw(spec, sizes)
    warn(fitting_warnings(spec, max_prompts))
    return fitted(spec, max_prompts), []


def _policy_shape(spec: JobSpec, folder: str | None) -> ModelShape:
    policy = spec.model if folder is None else ModelSpec(path=folder)
    configuration = read_configuration(policy)
    check_positions(spec.model_copy(update={"model": policy}), configuration)
    return model_shape(configuration)


def _teacher_shape(spec: JobSpec, folder: str | None) -> ModelShape | None:
    if spec.teacher_model is None:
        if spec.algorithm.teacher is not None:
            warn([f"{TEACHER}.url: the server's GPUs and its time to score the samples are not included"])
        return None
    teacher = spec.teacher_model if folder is None else ModelSpec(path=folder)
    with blaming_the_teacher():
        return model_shape(read_configuration(teacher, option="--teacher"))


def _plan_on_cpus(
    spec: JobSpec, shape: ModelShape, prompt_tokens: int | None, response_tokens: int, *, as_json: bool
) -> None:
    sequence_tokens = (prompt_tokens or spec.dataset.max_prompt_tokens) + response_tokens
    estimated = estimate_on_cpus(spec, shape, sequence_tokens)
    room = Room(memory=memory_here(), disk=shutil.disk_usage(".").free)
    problems = cpu_faults(spec, shape, room, sequence_tokens)
    if prompt_tokens is None and not cpu_faults(spec, shape, room, 1 + response_tokens):  # short prompts would fit
        warn([f"{problem}, unless its prompts are shorter than their limit (--prompt-tokens)" for problem in problems])
        problems = []
    remarks = list(tables.unmeasured_remarks(spec, shape))
    if as_json:
        typer.echo(json.dumps({**tables.cpu_object(shape, estimated, room, problems), "remarks": remarks}))
    else:
        console = new_console()
        policy = f"The policy ({shape.architecture}) has {shape.num_parameters:,} parameters."
        for line in (f"The job requests no GPUs, so it runs on CPUs. {policy}", *remarks):
            console.print(line, soft_wrap=False)
        print_table(console, "peak memory", tables.cpu_table(estimated.memory, {"this machine's total": room.memory}))
        print_table(console, "disk space", tables.cpu_table(estimated.disk, {"free in this folder": room.disk}))
        console.print(
            f"These are estimates for sequences of {sequence_tokens:,} tokens. Shorter ones need less memory; give "
            "their lengths with --prompt-tokens and --response-tokens. Not counted: the data, saved samples, the "
            "model's download. Time on CPUs is not estimated.",
            soft_wrap=False,
        )
    if problems:
        raise ValueError("\n".join(problems))


def memory_here() -> int:
    """Bytes of this machine's memory, or of a container's limit if that is lower."""
    file = Path("/sys/fs/cgroup/memory.max")
    limit = file.read_text().strip() if file.is_file() else "max"
    total = psutil.virtual_memory().total
    return min(total, int(limit)) if limit.isdecimal() else total


def _check_lengths(spec: JobSpec, prompt_tokens: int | None, response_tokens: int | None) -> None:
    for option, tokens, field, most in (
        ("--prompt-tokens", prompt_tokens, "dataset.maxPromptTokens", spec.dataset.max_prompt_tokens),
        ("--response-tokens", response_tokens, "rollout.maxResponseTokens", spec.rollout.max_response_tokens),
    ):
        if tokens is not None and tokens > most:
            raise ValueError(f"{option} {tokens} is more than {field} allows ({most}); lower it, or raise the field")
