"""The command `gvm upload`."""

from typing import Annotated

import typer

from gvm_api.load import load_with_warnings
from gvm_cli.job_argument import JobFile, Overrides
from gvm_cli.records.cluster_session import exit_on_transfer_errors
from gvm_cli.terminal import tell
from gvm_cli.upload.copying import upload_code
from gvm_operator.children.unknown_keys import refuse_unknown_keys


def upload(
    file: JobFile,
    namespace: Annotated[
        str | None, typer.Option("--namespace", "-n", help="Namespace. Default: the job's, or the context's.")
    ] = None,
    size: Annotated[
        str | None, typer.Option(help="Size of a new claim, e.g. 50Gi. Default: twice that of the folder.")
    ] = None,
    delete: Annotated[bool, typer.Option("--delete", help="Delete files that only the claim has.")] = False,
    overrides: Overrides = None,
) -> None:
    """Upload a job's folder of code and data to a cluster.

    Copies spec.code.path to the claim in spec.code.volume, which is created if it
    does not exist. Hidden and unchanged files are skipped, so an interrupted
    upload continues when it is repeated.

    Example: gvm upload job.yaml -n research
    """
    job, _ = load_with_warnings(file, overrides or ())
    refuse_unknown_keys(job)
    with exit_on_transfer_errors():
        summary, remark = upload_code(job, namespace, size=size, deletes=delete)
    typer.echo(summary)
    if remark:
        tell(f"gvm: {remark}; --delete removes them")
