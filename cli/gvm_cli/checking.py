"""A job's checks at the terminal: `gvm_checks` finds the problems, and this module shows what it has tried."""

from functools import partial
from typing import Annotated

import typer

from gvm_checks import job_checks
from gvm_cli.terminal import progress, tell

Static = Annotated[
    bool,
    typer.Option(
        "--static",
        help="Skip the dry run: run none of the job's code, and download no tokenizer. "
        f"So does {job_checks.STATIC_CHECKS}=1.",
    ),
]


check_job = partial(job_checks.check_job, show=tell, progress=progress)
