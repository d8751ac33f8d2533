"""The run that a command's argument names: a directory, or a job in a cluster, whose files are copied as needed."""

import shlex
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from gvm_api import names
from gvm_cli.records.local_runs import write_status
from gvm_cli.records.run import Run, read_run
from gvm_runs import history as run_history
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import RunInputs

if TYPE_CHECKING:
    from gvm_cli.records.job_files import JobFiles

RunArgument = Annotated[
    Path, typer.Argument(help="Run directory, e.g. runs/arithmetic, or the name of a job in a cluster.")
]
NAMESPACE_HELP = "Namespace of a job in a cluster. Default: that of the kubeconfig's context."


@dataclass(frozen=True, kw_only=True, slots=True)
class Location:
    """Where a run's files are."""

    name: Path
    """The directory or the job's name, as the user gave it."""
    directory: Path
    """The local directory. For a job in a cluster it is temporary, with job.yaml and what has been fetched."""
    files: JobFiles | None = None

    @property
    def arguments(self) -> str:
        """How to name the run in another command."""
        namespace = ["--namespace", self.files.job.metadata.namespace] if self.files else []
        return shlex.join([str(self.name), *namespace])

    def fetch(self, paths: Sequence[Path]) -> None:
        """Make sure that these files and folders of `directory` are there, if the run has them."""
        if self.files is not None and paths:
            self.files.download(self.directory, [str(path.relative_to(self.directory)) for path in paths])

    def fetch_history(self) -> None:
        """Fetch what `History` is read from."""
        if self.files is not None:
            paths = map(Path, self.files.find([run_history.HISTORY, RunDirectory(self.directory).checkpoints.name]))
            self.fetch([self.directory / path for path in paths if path.name in run_history.FILES])

    def list_samples(self, *, of_evaluations: bool = False) -> None:
        """Make all sample files appear in `directory`. Those of a job are empty until they are fetched."""
        if self.files is not None:
            run = RunDirectory(self.directory)
            folder = run.evaluations if of_evaluations else run.samples
            folder.mkdir(exist_ok=True)
            for path in self.files.find([folder.name]):
                (folder / Path(path).name).touch()

    def read(self) -> Run:
        """See `read_run`."""
        run = RunDirectory(self.directory)
        self.fetch([run.metrics, run.path / RunInputs.FILE])
        if self.files is not None and self.files.status.phase == "Failed" and not run.read_metrics().records:
            raise ValueError(f"{self.name}: has no iteration; {self.files.state}")
        self.fetch_history()
        return replace(read_run(self.directory), directory=self.name)


@contextmanager
def open_location(name: Path, namespace: str | None = None) -> Iterator[Location]:
    """A run directory of this name, or else a job. With a namespace it is always a job.

    Raises:
        ValueError: there is no such job, or its files cannot be read.
    """
    if namespace is None and (RunDirectory(name).job.exists() or not _is_job_name(name)):
        yield Location(name=name, directory=name)
        return
    if not _is_job_name(name):
        raise ValueError(f"{name}: is not the name of a job; give one from gvm status, or remove --namespace")
    from gvm_cli.records.cluster_session import ClusterFilesError  # slow to load
    from gvm_cli.records.job_files import JobFiles  # slow to load

    is_found = namespace is not None
    with tempfile.TemporaryDirectory(prefix="gvm-job-") as folder:
        try:
            with JobFiles(str(name), namespace) as files:
                is_found, run = True, RunDirectory(Path(folder))
                if not files.download(run.path, [run.job.name]):
                    raise ValueError(f"{name}: has not written anything; {files.state}; {files.see_status}")
                write_status(run.path, files.status)
                yield Location(name=name, directory=run.path, files=files)
        except ClusterFilesError as error:
            neither = f"{name}: is not a run directory (it has no job.yaml), and was not found in a cluster: "
            raise ValueError(f"{'' if is_found else neither}{error}") from error
        except ValueError as error:
            raise ValueError(str(error).replace(folder, str(name))) from error


def _is_job_name(name: Path) -> bool:
    try:
        names.check_job_name(str(name))
    except ValueError:
        return False
    return True
