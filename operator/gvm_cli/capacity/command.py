"""`gvm plan`: calculates the memory and time of a job from its file and the model's configuration."""

import json
from pathlib import Path
from typing import Annotated

import typer

from gvm_api.load import load_job
from gvm_api.spec import JobSpec, ModelSpec
from gvm_cli.capacity import tables
from gvm_cli.capacity.duration import Assumptions
from gvm_cli.capacity.estimate import check_gpus, estimate
from gvm_cli.capacity.gpus import GPUS, gpu_named
from gvm_cli.capacity.model_shape import model_shape
from gvm_cli.capacity.remedies import faults
from gvm_cli.model_configuration import read_configuration
from gvm_cli.terminal import exit_on_problems, new_console, print_table

_ASSUMED = "Assumptions"


@exit_on_problems()
def plan(
    file: Annotated[Path, typer.Argument(help="A job file, e.g. examples/qwen2.5-math-1.5b.yaml.")],
    gpu: Annotated[str, typer.Option(help=f"GPU of servers and learner: {', '.join(GPUS)}.")] = "A100-80",
    model: Annotated[
        str | None, typer.Option(help="Another model: a hub ID, or a folder with its config.json.")
    ] = None,
    prompt_tokens: Annotated[
        int | None,
        typer.Option(min=1, help="Mean length of prompts. Default: half of maxPromptTokens.", rich_help_panel=_ASSUMED),
    ] = None,
    response_tokens: Annotated[
        int | None,
        typer.Option(
            min=1, help="Mean length of responses. Default: half of maxResponseTokens.", rich_help_panel=_ASSUMED
        ),
    ] = None,
    compute_share: Annotated[
        float,
        typer.Option(min=0.01, max=1, help="Achieved share of the GPU's peak arithmetic.", rich_help_panel=_ASSUMED),
    ] = 0.4,
    bandwidth_share: Annotated[
        float,
        typer.Option(
            min=0.01, max=1, help="Achieved share of the GPU's peak memory bandwidth.", rich_help_panel=_ASSUMED
        ),
    ] = 0.6,
    network: Annotated[
        float,
        typer.Option(min=0.01, help="Bandwidth from the learner to the servers, in Gbit/s.", rich_help_panel=_ASSUMED),
    ] = 10.0,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Check whether a job fits its GPUs, and how long it takes.

    Memory is calculated from the job and the model's config.json. Times are rough
    estimates from the GPU's published peaks and the assumptions below. Nothing is
    started, and no weights are read. If the job does not fit, the command names the
    field that would make it fit, and exits with 2.

    Example: gvm plan examples/qwen2.5-math-1.5b.yaml --gpu H100
    """
    job, chosen = load_job(file), gpu_named(gpu)
    check_gpus(job.spec)
    shape = model_shape(read_configuration(job.spec.model if model is None else ModelSpec(path=model)))
    _check_lengths(job.spec, prompt_tokens, response_tokens)
    spec = job.spec
    assumed = Assumptions(
        prompt_tokens=prompt_tokens or max(1, spec.dataset.max_prompt_tokens // 2),
        response_tokens=response_tokens or max(1, spec.rollout.max_response_tokens // 2),
        compute_share=compute_share,
        bandwidth_share=bandwidth_share,
        network=network * 1e9 / 8,
    )
    found = estimate(job, shape, chosen, assumed)
    problems = faults(job, shape, found, assumed)
    if as_json:
        typer.echo(json.dumps(tables.as_object(shape, found, assumed, problems)))
    else:
        console = new_console()
        for line in tables.facts(shape, found, spec):
            console.print(line, soft_wrap=False)
        print_table(console, f"memory on {chosen}", tables.memory_table(found))
        if not problems:
            print_table(console, "an iteration", tables.time_table(found))
        others = [estimate(job, shape, name, assumed) for name in GPUS]
        print_table(console, "the same job on other GPUs", tables.gpu_table(others, spec.algorithm.max_iterations))
        console.print(tables.assumptions(assumed), soft_wrap=False)
    if problems:
        raise ValueError("\n".join(problems))


def _check_lengths(spec: JobSpec, prompt_tokens: int | None, response_tokens: int | None) -> None:
    for option, tokens, field, most in (
        ("--prompt-tokens", prompt_tokens, "dataset.maxPromptTokens", spec.dataset.max_prompt_tokens),
        ("--response-tokens", response_tokens, "rollout.maxResponseTokens", spec.rollout.max_response_tokens),
    ):
        if tokens is not None and tokens > most:
            raise ValueError(f"{option} {tokens} is more than {field} allows ({most}); lower it, or raise the field")
