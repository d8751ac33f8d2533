"""`gvm validate`: check a job file."""

import sys
from collections.abc import Sequence
from typing import Annotated

import typer

from gvm_api.job_file.changes import as_in_job
from gvm_api.job_file.small_data import fitted
from gvm_api.spec import JobSpec, defaults
from gvm_checks.data_size import training_sizes
from gvm_checks.job_checks import STATIC_CHECKS, is_static
from gvm_checks.plan.volume import volume_warnings
from gvm_cli.checking import Static, check_job
from gvm_cli.job_argument import JobFile, Overrides, read_here
from gvm_cli.terminal import warn


def validate(
    file: JobFile,
    overrides: Overrides = None,
    static: Static = False,
    call_services: Annotated[
        bool, typer.Option("--call-services", help="Also send made-up responses to the rewards of type http.")
    ] = False,
) -> None:
    """Check a job file.

    Prints OK, or one line per problem with the field, its value and how to fix it.
    A dry run shows a prompt as the model will read it, loads the tools, resets an
    environment, and has the rewards judge made-up responses to a few rows. It
    downloads no weights, and says what it could not try on this machine.
    Old spellings, and fields that have no effect in this job, get a warning. The
    defaults that follow from the job, such as its batch and learning rate, are shown.

    Example: gvm validate arithmetic.yaml
    """
    job, warnings = read_here(file, overrides)
    warnings = [*warnings, *check_job(job, runs_here=False, static=static, calls_services=call_services)]
    warn([*warnings, *volume_warnings(job.spec)])
    if static or (is_static(static) and sys.stderr.isatty()):  # a script that sets the variable needs no reminder
        cause = "--static" if static else STATIC_CHECKS
        typer.echo(f"not tried: the prompts, rewards and tools, because {cause} skips the dry run", err=True)
    sizes = training_sizes(job.spec, asks_hub=not is_static(static))
    typer.echo(_derived(job.spec, sizes), nl=False)
    typer.echo(f"{file}: OK ({job.metadata.name})")
    rollout, learner = job.spec.rollout, job.spec.learner
    has_own_gpus = rollout.resources.num_gpus and learner.resources.num_gpus and not rollout.colocate
    if has_own_gpus and not job.spec.algorithm.max_staleness:
        fix = "algorithm.maxStaleness: 1 overlaps them"
        if job.spec.allocation.has_two_stages:
            fix = "gvm_paper cannot overlap them, but rollout.colocate lets both use all GPUs of a node"
        advice = f"the GPUs of servers and learner take turns, so one side is always idle; {fix}"
        typer.echo(f"gvm: advice: {advice}", err=True)


def _derived(stated: JobSpec, sizes: Sequence[int | None]) -> str:
    """The defaults that follow from the job and the sizes of its training sets. One line for each section."""
    from gvm_tasks.prompts.mixture import largest_draw  # the help should not wait for its imports

    spec = fitted(stated, largest_draw(stated, list(filter(None, sizes)))) if all(sizes) else stated
    written = spec.model_dump(mode="json", exclude_none=True)
    written["evaluation"]["datasets"] = [{"name": data.name} for data in spec.evaluation.datasets]
    written["algorithm"].setdefault("samplesPerIteration", round(spec.batch_size))  # also with a budget per prompt
    sections: dict[str, list[str]] = {}
    for section, name in (path.split(".") for path in defaults.unset(stated)):
        if name in written[section]:
            sections.setdefault(section, []).append(f"{name}: {as_in_job(written[section][name], quotes=False)}")
    return "".join(f"defaults of {section}: {', '.join(values)}\n" for section, values in sections.items())
