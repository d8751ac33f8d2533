"""`gvm validate`: check a job file."""

import sys
from typing import Annotated

import typer

from gvm_api.job_file.changes import as_in_job
from gvm_api.spec import JobSpec, defaults
from gvm_cli.checks.job_advice import efficiency_advice
from gvm_cli.checks.job_checks import STATIC_CHECKS, Static, check_job, is_static, warn
from gvm_cli.job_argument import JobFile, Overrides, read_here
from gvm_cli.plan.volume import volume_warnings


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
    warn([*warnings, *check_job(job, runs_here=False, static=static, calls_services=call_services)])
    warn(volume_warnings(job.spec))
    if static or (is_static(static) and sys.stderr.isatty()):  # a script that sets the variable needs no reminder
        cause = "--static" if static else STATIC_CHECKS
        typer.echo(f"not tried: the prompts, rewards and tools, because {cause} skips the dry run", err=True)
    typer.echo(_derived(job.spec), nl=False)
    typer.echo(f"{file}: OK ({job.metadata.name})")
    asks_hub = not is_static(static)
    for advice in efficiency_advice(job.spec, asks_hub=asks_hub):
        typer.echo(f"gvm: advice: {advice}", err=True)


def _derived(spec: JobSpec) -> str:
    """The defaults that follow from the job, as it could write them. One line for each section."""
    written = spec.model_dump(mode="json", exclude_none=True)
    written["evaluation"]["datasets"] = [{"name": data.name} for data in spec.evaluation.datasets]
    if spec.allocation.tokens_per_prompt is None:  # also if the job gives its budget per prompt
        batch = spec.algorithm.prompts_per_iteration * spec.allocation.samples_per_prompt
        written["algorithm"].setdefault("samplesPerIteration", round(batch))
    sections: dict[str, list[str]] = {}
    for section, name in (path.split(".") for path in defaults.unset(spec)):
        if name in written[section]:
            sections.setdefault(section, []).append(f"{name}: {as_in_job(written[section][name], quotes=False)}")
    return "".join(f"defaults of {section}: {', '.join(values)}\n" for section, values in sections.items())
