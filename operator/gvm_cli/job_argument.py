"""The job file argument of commands."""

from pathlib import Path
from typing import Annotated

import typer

from gvm_allocator.allocation.policies import check_policy
from gvm_api.load import InvalidJobError, load_with_warnings
from gvm_api.spec import GVMTrainingJob

JobFile = Annotated[Path, typer.Argument(help="A job file, e.g. arithmetic.yaml.")]


def read_here(file: Path) -> tuple[GVMTrainingJob, list[str]]:
    """Read a job and the warnings about its file, and check that its policy is installed on this machine.

    Raises:
        InvalidJobError: the job is invalid.
    """
    job, warnings = load_with_warnings(file)
    try:
        check_policy(job.spec.allocation, job.spec.algorithm.family)
    except ValueError as error:
        raise InvalidJobError([f"spec.allocation.policy: {error}"]) from error
    return job, warnings
