"""Groups the runs from the command line by policy or label."""

import glob
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from gvm_cli.records.location import located
from gvm_cli.records.run import Run, read_run

_LABEL = re.compile(r"[A-Za-z0-9][A-Za-z0-9 ._+:-]{0,39}")


@dataclass(frozen=True, kw_only=True, slots=True)
class Group:
    """Runs to be averaged, with the same policy or label."""

    label: str
    runs: tuple[Run, ...]

    @property
    def seeds(self) -> tuple[int, ...]:
        """Seeds of the runs, in their order."""
        return tuple(run.job.spec.algorithm.seed for run in self.runs)

    @property
    def directories(self) -> str:
        """Where the runs are, for error messages."""
        return ", ".join(str(run.directory) for run in self.runs)


def read_groups(given: Sequence[str], namespace: str | None = None) -> tuple[Group, ...]:
    """Group the runs named on the command line, in that order. Each argument is RUN_DIR or LABEL=RUN_DIR.

    Runs without a label are grouped by allocation policy. Files are ignored, because a shell's pattern can match a job
    file next to a run. Patterns after a label are resolved here, because the shell does not do that. With a
    namespace, the names of its jobs take the place of directories.

    Raises:
        ValueError: a label is invalid, or a run does not exist.
    """
    members: dict[str, list[Run]] = {}
    for text in given:
        label, runs = _read_directories(text) if namespace is None else _read_job(text, namespace)
        for run in runs:
            members.setdefault(label or run.job.spec.allocation.policy, []).append(run)
    return tuple(Group(label=label, runs=tuple(runs)) for label, runs in members.items())


def _read_directories(text: str) -> tuple[str, list[Run]]:
    label, directories = _parse(text)
    return label, [read_run(directory) for directory in directories]


def _read_job(text: str, namespace: str) -> tuple[str, list[Run]]:
    label, equals, name = text.rpartition("=")
    if equals:
        _check_label(label, text)
    with located(Path(name), namespace) as location:
        return label, [location.read(with_plans=False)]


def _check_label(label: str, text: str) -> None:
    if not _LABEL.fullmatch(label):
        raise ValueError(f"{text}: {label!r} is not a label; write letters, digits and ._+:- (40 at most) before the =")


def _parse(text: str) -> tuple[str, list[Path]]:
    """The label, empty if there is none, and the run directories."""
    path = Path(text)
    if path.is_file():
        return "", []
    label, equals, rest = text.partition("=")
    if path.exists() or not equals:
        return "", [path]
    _check_label(label, text)
    if Path(rest).is_dir():
        return label, [Path(rest)]
    # Path.glob does not accept absolute patterns.
    found = [Path(each) for each in sorted(glob.glob(rest)) if Path(each).is_dir()]  # noqa: PTH207
    if not found:
        raise ValueError(f"{text}: directory {rest} does not exist; give a run directory")
    return label, found
