"""`gvm render`: print the Kubernetes objects of a job."""

from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer
import yaml

from gvm_api import yaml_format
from gvm_api.load import load_with_warnings, one_line
from gvm_api.text import decode
from gvm_checks.queue_checks import workload_of, workload_warnings
from gvm_cli.job_argument import JobFile, Overrides
from gvm_cli.terminal import exit_on_problems, warn
from gvm_operator.children import manifests
from gvm_operator.children.defaults import JobDefaults, config_map
from gvm_operator.children.site import cluster_site
from gvm_operator.children.unknown_keys import refuse_unknown_keys
from gvm_operator.settings import read_job_defaults, read_settings


@exit_on_problems()
def render(
    file: JobFile,
    rollout_image: Annotated[str | None, typer.Option(help="Default container image for the servers.")] = None,
    allocator_image: Annotated[str | None, typer.Option(help="Default container image for the allocator.")] = None,
    learner_image: Annotated[str | None, typer.Option(help="Default container image for the learner.")] = None,
    values: Annotated[
        Path | None, typer.Option(metavar="FILE", help="A file of chart values. Only its jobDefaults are applied.")
    ] = None,
    overrides: Overrides = None,
) -> None:
    """Print the Kubernetes objects of a job.

    Shows what the operator would create, as YAML, using the operator's settings
    from GVM_OPERATOR_* variables. Owner references are omitted, and the token in
    the Secret is a placeholder, because only the cluster knows them.

    Example: gvm render arithmetic.yaml

    Example: gvm render job.yaml --values <(helm get values gvm-operator -n gvm-system)
    """
    job, warnings = load_with_warnings(file, overrides or ())
    refuse_unknown_keys(job)
    warn(warnings)
    settings = read_settings()
    defaults = _defaults_in(values) if values else settings.job_defaults
    images = replace(
        settings.images,
        rollout=rollout_image or settings.rollout_image,
        allocator=allocator_image or settings.allocator_image,
        learner=learner_image or settings.learner_image,
        rollout_cuda=rollout_image or settings.images.rollout_cuda,
        learner_cuda=learner_image or settings.images.learner_cuda,
    )
    site = cluster_site(job, images, sets_user_id=settings.set_user_id)
    children = manifests.children(job, site, token="<generated>", neighbours=settings.neighbours, defaults=defaults)
    if defaults != JobDefaults():
        children.insert(0, config_map(job, defaults))
    if queued := workload_of(job, children):
        warn(workload_warnings(job, queued))
        children.insert(0, queued)
    typer.echo(yaml_format.dump(*children), nl=False)


def _defaults_in(file: Path) -> JobDefaults:
    """The `jobDefaults` in the values of the chart, or in those of a chart that has it as a subchart."""
    try:
        values = yaml.safe_load(decode(file.read_bytes()))
    except (OSError, ValueError, yaml.YAMLError) as error:
        raise ValueError(one_line(f"--values: {file} cannot be read ({error}); give a file of chart values")) from error
    for section in (values, *values.values()) if isinstance(values, dict) else ():
        if isinstance(section, dict) and "jobDefaults" in section:
            if ignored := [key for key in ("images", "imagePullSecrets") if section.get(key)]:
                warn([f"--values: only jobDefaults are applied, not {' and '.join(ignored)}"])
            return read_job_defaults(section["jobDefaults"] or {})
    warn([f"--values: {file} has no jobDefaults"])
    return JobDefaults()
