"""The command `gvm download`."""

from pathlib import Path
from typing import Annotated

import typer

from gvm_api import names
from gvm_cli.cluster_choice import Namespace
from gvm_cli.download.copying import download_whole, resolve
from gvm_cli.records.cluster_session import exit_on_transfer_errors
from gvm_cli.records.job_files import JobFiles
from gvm_cli.terminal import progress


def download(
    name: Annotated[str, typer.Argument(metavar="JOB", help="Name of a job in a cluster.")],
    destination: Annotated[Path, typer.Argument(help="Where to put the copy. It must not exist.")],
    path: Annotated[
        str | None, typer.Option(help="File or folder in the run directory; . for all of it. Default: the model.")
    ] = None,
    namespace: Namespace = None,
    claim: Annotated[str | None, typer.Option(help="The storage.existingClaim of a job that was deleted.")] = None,
) -> None:
    """Download a job's trained model, or other files, from a cluster.

    The job may be running or finished, or deleted if its claim was retained.
    The default is the model that gvm export takes: the best good one.
    checkpoints/final is refused if the run has since been trained further.

    Example: gvm download arithmetic model -n research
    """
    with exit_on_transfer_errors():
        names.check_job_name(name)
        with JobFiles(name, namespace, claim=claim) as files, progress("downloading") as on_progress:
            source, named = resolve(path, files.models)
            if not download_whole(
                source, destination, lambda inside, folder: files.download(folder, [inside], on_progress)
            ):
                kept = sorted({"/".join(Path(file).parts[:2]) for file in files.find(["checkpoints"])})
                others = f"; --path can be {', '.join(kept)}" if kept else f"; {files.see_status}"
                raise ValueError(f"job {name} has no {path or source} ({files.state}){others}")
    typer.echo(f"downloaded {named} to {destination}")
