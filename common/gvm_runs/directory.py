"""The run directory: where its files are, how one is replaced, and how its records are read.

docs/run-directory.md describes the formats. What the files mean is left to those who write them.
"""

import contextlib
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from gvm_api.iteration import IterationRecord, read_record
from gvm_api.load import load_job
from gvm_api.spec import GVMTrainingJob
from gvm_runs.migrations import job_as_it_ran


@dataclass(frozen=True, kw_only=True, slots=True)
class Metrics:
    """The content of metrics.jsonl."""

    lines: list[tuple[str, IterationRecord]]
    """Each record with its text, in the order of the file."""

    num_unreadable: int
    """Lines that are damaged, or still being written."""

    @property
    def records(self) -> list[IterationRecord]:
        """The records without their texts."""
        return [record for _, record in self.lines]


class RunDirectory:
    """The paths in one run's directory, whether they exist or not."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.job = path / "job.yaml"
        self.metrics = path / "metrics.jsonl"
        self.plans = path / "plans"
        self.samples = path / "samples"
        self.previews = path / "previews"
        self.latest_samples = path / "latest_samples.json"
        self.evaluations = path / "evaluations"
        self.images = path / "images"
        self.training_prompts = path / "training_prompts.bin"
        self.training_rows = path / "training_rows.npz"
        self.checkpoints = path / "checkpoints"
        self.final_model = self.checkpoints / "final"
        self.best_model = self.checkpoints / "best"
        self.abandoned = path / "abandoned"
        self.database = path / "allocator.sqlite"
        self.tensorboard = path / "tensorboard"
        self.report = path / "report.html"
        self.logs = path / "logs"
        # Only `gvm run` writes the rest. In a cluster, Kubernetes has the status.
        self.status = path / "status.json"
        self.next_job = path / "next_job.yaml"
        self.pending_job = path / "pending_job.yaml"
        self.termination_log = self.logs / "termination-log"
        self.processes = path / "processes.json"
        self.targets = path / "targets.json"
        self.lock = path / ".lock"

    def plan_file(self, iteration: int) -> Path:
        """How many samples each prompt got in an iteration, and why."""
        return self.plans / f"{iteration:06}.json"

    def sample_file(self, iteration: int) -> Path:
        """All samples of an iteration."""
        return self.samples / f"{iteration:06}.parquet"

    def evaluation_file(self, iteration: int) -> Path:
        """All responses of the evaluation after an iteration, with the columns of samples."""
        return self.evaluations / f"{iteration:06}.parquet"

    def evaluation_results(self, iteration: int) -> Path:
        """Each prompt's accuracy in the evaluation after an iteration, and a few responses."""
        return self.evaluations / f"{iteration:06}.json"

    def replaced_evaluation(self, file: Path, number: int) -> Path:
        """Where a file of an evaluation is kept once the model is evaluated again. They are numbered from 1."""
        return self.evaluations / f"{file.stem}.replaced-{number}{file.suffix}"

    def preview_file(self, iteration: int) -> Path:
        """Some samples of an iteration, as in latest_samples.json. The live page's server cannot read Parquet."""
        return self.previews / f"{iteration:06}.json"

    def checkpoint(self, iteration: int) -> Path:
        """The state after an iteration."""
        return self.checkpoints / f"iteration-{iteration:06}"

    def log(self, process: str) -> Path:
        """The output of a process, e.g. of learner-0."""
        return self.logs / f"{process}.log"

    def find_plans(self) -> dict[int, Path]:
        """The plan files that exist, by ascending iteration."""
        return _paths_by_number(self.plans, r"([0-9]+)\.json")

    def find_samples(self) -> dict[int, Path]:
        """The sample files that exist, by ascending iteration."""
        return _paths_by_number(self.samples, r"([0-9]+)\.parquet")

    def find_evaluations(self) -> dict[int, Path]:
        """The files with evaluations' responses that exist, by ascending iteration."""
        return _paths_by_number(self.evaluations, r"([0-9]+)\.parquet")

    def find_evaluation_results(self) -> dict[int, Path]:
        """The files with evaluations' results that exist, by ascending iteration."""
        return _paths_by_number(self.evaluations, r"([0-9]+)\.json")

    def find_previews(self) -> dict[int, Path]:
        """The preview files that exist, by ascending iteration."""
        return _paths_by_number(self.previews, r"([0-9]+)\.json")

    def find_checkpoints(self) -> dict[int, Path]:
        """The committed checkpoints, by ascending iteration."""
        return _paths_by_number(self.checkpoints, r"iteration-([0-9]{6})")

    def read_job(self) -> GVMTrainingJob:
        """The job with the settings that the run used, whichever release recorded it.

        Raises:
            InvalidJobError: there is no job file, or it is invalid.
        """
        return job_as_it_ran(load_job(self.job, is_recorded=True), self.job, self.find_checkpoints().values())

    def resumption(self) -> str:
        """What the run does when it is started again, as a phrase that follows "will" or "to"."""
        return resumption_after(max(self.find_checkpoints(), default=None))

    def read_metrics(self, *, needs_newline: bool = False) -> Metrics:
        """The records so far, or none without a file. With `needs_newline`, a last line without one is left out."""
        try:
            # The last line may be cut off within a character.
            texts = self.metrics.read_text(encoding="utf-8-sig", errors="replace").split("\n")
        except FileNotFoundError:
            texts = []
        parsed = [(text, read_record(text)) for text in (texts[:-1] if needs_newline else texts) if text.strip()]
        lines = [(text, record) for text, record in parsed if record is not None]
        return Metrics(lines=lines, num_unreadable=len(parsed) - len(lines))


def resumption_after(iteration: int | None) -> str:
    """`RunDirectory.resumption`, given the iteration of the newest checkpoint, or None if there is none."""
    if iteration == 0:
        return "resume after the last saved step of SFT"
    return "start from the beginning" if iteration is None else f"resume after iteration {iteration}"


def _paths_by_number(folder: Path, pattern: str) -> dict[int, Path]:
    try:
        matches = [re.fullmatch(pattern, path.name) for path in folder.iterdir()]
    except FileNotFoundError, NotADirectoryError:
        return {}
    return dict(sorted((int(match[1]), folder / match[0]) for match in matches if match))


@contextlib.contextmanager
def replacing(path: Path, *, is_shared: bool = False) -> Iterator[Path]:
    """A temporary file to write in the block, which then replaces `path` atomically.

    Readers, and whoever comes after a crash, find either the old or the new content.

    Args:
        path: the file, in a directory that exists.
        is_shared: whether other processes may write it at the same time. Otherwise the temporary file always has the
            same name, so that crashes cannot leave more than one behind.

    Raises:
        OSError: it cannot be written. The old content is kept.
    """
    writer = f".{os.getpid()}" if is_shared else ""
    temporary = path.with_name(f".{path.name}{writer}.writing")
    try:
        yield temporary
        flush(temporary)
        temporary.replace(path)
    except BaseException:
        with contextlib.suppress(OSError):  # the directory itself may be the problem
            temporary.unlink()
        raise


def replace_file(path: Path, content: str | bytes, *, is_shared: bool = False) -> None:
    """Replace a file's content atomically, see `replacing`. Text is written as UTF-8."""
    with replacing(path, is_shared=is_shared) as temporary:
        temporary.write_bytes(content.encode() if isinstance(content, str) else content)


def flush(path: Path) -> None:
    """Flush the content of a file, or the entries of a directory, to disk."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
