"""Groups the runs from the command line by their label, or by the settings in which they differ."""

import glob
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from gvm_cli.compare import settings
from gvm_cli.records.location import open_location
from gvm_cli.records.run import Run, read_run

_LABEL = re.compile(r"[A-Za-z0-9][A-Za-z0-9 ._+:-]{0,39}")


@dataclass(frozen=True, kw_only=True, slots=True)
class Group:
    """Runs to be averaged, with the same settings or label."""

    label: str
    runs: tuple[Run, ...]

    @property
    def seeds(self) -> tuple[int, ...]:
        """Seeds of the runs, in their order."""
        return tuple(run.job.spec.algorithm.seed for run in self.runs)


def runs_of(groups: Sequence[Group]) -> list[Run]:
    """The runs of all groups, in their order."""
    return [run for group in groups for run in group.runs]


def read_groups(arguments: Sequence[str], namespace: str | None = None) -> tuple[Group, ...]:
    """Group the runs named on the command line, in that order. Each argument is RUN_DIR or LABEL=RUN_DIR.

    Runs without a label are grouped by their settings. Files are ignored, because a shell's pattern can match a job
    file next to a run. Patterns after a label are resolved here, because the shell does not do that. With a
    namespace, the names of its jobs take the place of directories.

    Raises:
        ValueError: a label is invalid, or a run does not exist.
    """
    read = [_read_runs(text) if namespace is None else _read_job(text, namespace) for text in arguments]
    named = iter(_names([run for label, runs in read if not label for run in runs]))
    members: dict[str, list[Run]] = {}
    for label, runs in read:
        for run in runs:
            members.setdefault(label or next(named), []).append(run)
    return tuple(Group(label=label, runs=tuple(runs)) for label, runs in members.items())


def _names(runs: Sequence[Run]) -> list[str]:
    """The name of each run's group. Length and machines only count if runs would otherwise share a seed."""
    names = _names_by(settings.experiment, runs)
    seeds = {(name, run.job.spec.algorithm.seed) for name, run in zip(names, runs, strict=True)}
    return names if len(seeds) == len(runs) else _names_by(settings.all_but_seed, runs)


def _names_by(read: Callable[[Run], settings.Settings], runs: Sequence[Run]) -> list[str]:
    by_run = [read(run) for run in runs]
    distinct = {settings.identity(values): values for values in by_run}
    names = dict(zip(distinct, settings.names(list(distinct.values())), strict=True))
    return [names[settings.identity(values)] for values in by_run]


def _read_job(text: str, namespace: str) -> tuple[str, list[Run]]:
    label, equals, name = text.rpartition("=")
    if equals:
        _check_label(label, text)
    with open_location(Path(name), namespace) as location:
        return label, [location.read()]


def _check_label(label: str, text: str) -> None:
    if not _LABEL.fullmatch(label):
        raise ValueError(f"{text}: {label!r} is not a label; write letters, digits and ._+:- (40 at most) before the =")


def _read_runs(text: str) -> tuple[str, list[Run]]:
    """The label, empty if there is none, and the runs in the directories that an argument names."""
    path = Path(text)
    if path.is_file():
        return "", []
    label, equals, rest = text.partition("=")
    if path.exists() or not equals:
        return "", [read_run(path)]
    _check_label(label, text)
    if Path(rest).is_dir():
        return label, [read_run(Path(rest))]
    # Path.glob does not accept absolute patterns.
    directories = [Path(match) for match in sorted(glob.glob(rest)) if Path(match).is_dir()]  # noqa: PTH207
    if not directories:
        raise ValueError(f"{text}: directory {rest} does not exist; give a run directory")
    return label, list(map(read_run, directories))
