"""Paths such as job://first/best, which name the model of another job in a cluster, and where its copy is kept.

The operator copies that model into the run directory of the job that names it. All pods then read the copy.
"""

import re
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Self

SCHEME = "job://"
URI = r"^job://([a-z][-a-z0-9]*)(/(best|final|[0-9]+))?/?$"
COPIES = "source_models"
"""The folder of a run directory with the copies."""
RUN_DIR = "/gvm/run"
"""Where pods mount the volume with the run directories."""

_DEFAULT = "default"
_COPY = re.compile(rf"{RUN_DIR}/(?P<run>[^/]+)/(?P<inside>{COPIES}/(?P<job>[^/]+)/(?P<checkpoint>[^/]+))")


@dataclass(frozen=True, slots=True)
class JobModel:
    """A model of a job in the same namespace."""

    job: str
    checkpoint: str | None = None
    """best, final or an iteration. None: the model that `gvm export` chooses."""

    @classmethod
    def named_by(cls, path: str) -> Self | None:
        """The model that a path such as job://first/best names. None for any other path."""
        match = re.fullmatch(URI, path)
        return None if match is None else cls(match[1], match[3])

    @classmethod
    def copied_to(cls, path: str, *, run: str | None = None) -> Self | None:
        """The model whose `copy_in` is this path, in any run or in the given one. None for any other path."""
        match = _COPY.fullmatch(path)
        if match is None or run not in (None, match["run"]):
            return None
        return cls(match["job"], None if match["checkpoint"] == _DEFAULT else match["checkpoint"])

    @property
    def uri(self) -> str:
        """The path by which a job names the model."""
        return f"{SCHEME}{self.job}/{self.checkpoint}" if self.checkpoint else f"{SCHEME}{self.job}"

    @property
    def folder(self) -> PurePosixPath:
        """The folder of the copy, relative to a run directory."""
        return PurePosixPath(COPIES, self.job, self.checkpoint or _DEFAULT)

    @property
    def base(self) -> JobModel:
        """The model that belongs to this one if it is an adapter, unless that model is on the hub."""
        return JobModel(self.job, f"{self.checkpoint or _DEFAULT}-base")

    def copy_in(self, run: str) -> str:
        """The folder of the copy in the pods of the job `run`."""
        return f"{RUN_DIR}/{run}/{self.folder}"


def as_written(path: str) -> str:
    """The path in a job file, given the one that its run has recorded."""
    return path if (model := JobModel.copied_to(path)) is None else model.uri
