"""The job file argument of commands."""

from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer

from gvm_allocator.allocation.policies import check_policy
from gvm_api.errors import SpecProblem
from gvm_api.load import InvalidJobError, load_with_warnings
from gvm_api.spec import GVMTrainingJob
from gvm_host.user_code import declare_code
from gvm_operator.children.unknown_keys import refuse_unknown_keys

JobFile = Annotated[Path, typer.Argument(help="A job file, e.g. arithmetic.yaml.")]
Overrides = Annotated[
    list[str] | None,
    typer.Option(
        "--set",
        metavar="FIELD=VALUE",
        help="Change a field, e.g. algorithm.maxIterations=40; null unsets it. Repeatable.",
    ),
]


def read_here(
    file: Path,
    overrides: Sequence[str] | None = None,
    *,
    may_have_run: bool = False,
    started: GVMTrainingJob | None = None,
) -> tuple[GVMTrainingJob, list[SpecProblem]]:
    """Read a job and the warnings about its file, and check that its policy is installed on this machine.

    With `may_have_run`, unknown keys in its Kubernetes objects are left to the caller. `started` is as for
    `load_with_warnings`.

    Raises:
        InvalidJobError: the job is invalid.
    """
    job, warnings = load_with_warnings(file, overrides or (), started=started)
    if not may_have_run:
        refuse_unknown_keys(job)
    declare_code(job.spec)
    try:
        check_policy(job.spec.allocation, job.spec.algorithm.family)
    except ValueError as error:
        raise InvalidJobError([SpecProblem("spec.allocation.policy", str(error))]) from error
    return job, warnings
