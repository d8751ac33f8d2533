"""Finds the files of a log, recognises their kind by their columns, and reads them in the order of their steps."""

import itertools
import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from gvm_runs.directory import RunDirectory
from gvm_tasks.prompts.cells import Row
from gvm_tasks.rollout_logs import gvm_run, table
from gvm_tasks.rollout_logs.log import Kind, RolloutLog, Tally
from gvm_tasks.rollout_logs.records import FORMS, TABLE_COLUMNS, Records
from gvm_tasks.rollout_logs.responses import TRL_COLUMNS, VERL_COLUMNS, LoggedAcceptance, ResponseReader

_KINDS: dict[Kind, frozenset[str]] = {
    "gvm": gvm_run.COLUMNS,
    "table": TABLE_COLUMNS,
    "verl": VERL_COLUMNS,
    "TRL": TRL_COLUMNS,
}
_DATA = re.compile(r"[^.].*\.(jsonl|json|parquet|csv|tsv)(\.gz)?", re.IGNORECASE)
_STEP_FILE = re.compile(r"(completions_)?[0-9]+\..*")


def read_log(
    path: Path,
    acceptance: LoggedAcceptance,
    *,
    latest: int,
    on_prompt: Callable[[int, str], None] | None = None,
    on_progress: Callable[[int, int], None] = lambda _, __: None,
) -> RolloutLog:
    """Stream a log, whatever its size.

    Args:
        path: a file, or a folder of them. Also a gvm run directory, and TRL's output_dir.
        acceptance: for the rewards of verl and TRL.
        latest: see `Tally`.
        on_prompt: see `Tally`. The text of a table is its column prompt.
        on_progress: gets the bytes that have been read, and those of all files.

    Raises:
        ValueError: the log is missing, damaged, foreign, empty or ambiguous. The message begins with the file and line.
    """
    tally, run = Tally(latest=latest, on_prompt=on_prompt), RunDirectory(path)
    is_run = run.plans.is_dir() or bool(run.find_samples())
    files = list(run.find_samples().values()) if is_run else _files(path, tally.warnings)
    kind, responses = _read_files(files, tally, acceptance, on_progress)
    if is_run:
        gvm_run.read_plans(tally, run)
    if responses is not None:
        if correction := responses.correction():
            corrected, warning = correction
            log = read_log(path, corrected, latest=latest, on_prompt=on_prompt, on_progress=on_progress)
            return replace(log, warnings=(warning, *log.warnings))
        try:
            responses.finish()
        except ValueError as error:
            raise ValueError(f"{path}: {error}") from error
    if not tally.num_samples:
        raise ValueError(f"{path}: has no results; {'give a run with storage.saveSamples' if is_run else FORMS}")
    return tally.log(kind or "gvm")


def _files(path: Path, warnings: list[str]) -> Sequence[Path]:
    if not path.exists():
        raise ValueError(f"{path}: does not exist (looked for {path.absolute()}); {FORMS}")
    if not path.is_dir():
        return [path]
    folder = path / "completions" if (path / "completions").is_dir() else path
    try:
        data_files = sorted((file for file in folder.iterdir() if _DATA.fullmatch(file.name)), key=_numeric_sort_key)
    except OSError as error:
        raise ValueError(f"{folder}: cannot be read ({error.strerror})") from error
    files = [file for file in data_files if _STEP_FILE.fullmatch(file.name)] or data_files
    # gzip -k leaves a file next to its compressed copy.
    names = {file.name for file in files}
    files = [file for file in files if not (file.suffix == ".gz" and file.stem in names)]
    if left_out := sorted(set(data_files) - set(files)):
        more = f" and {len(left_out) - 3} more" if len(left_out) > 3 else ""
        warnings.append(f"files that are left out: {', '.join(file.name for file in left_out[:3])}{more}")
    return files


def _numeric_sort_key(path: Path) -> list[str]:
    """A sort key by which 2.jsonl comes before 10.jsonl."""
    return [part.zfill(20) if part.isdecimal() else part for part in re.split(r"([0-9]+)", path.name)]


def _read_files(
    files: Sequence[Path], tally: Tally, acceptance: LoggedAcceptance, on_progress: Callable[[int, int], None]
) -> tuple[Kind | None, ResponseReader | None]:
    """Add the files to the tally. Returns their kind if they have rows, and the reader of verl's or TRL's."""
    kind, visits, responses = None, None, None
    *starts, total = itertools.accumulate((file.stat().st_size if file.exists() else 0 for file in files), initial=0)
    for file, start in zip(files, starts, strict=True):
        with Records(file, lambda done: on_progress(start + done, total)) as records:  # noqa: B023  # only called here
            rows = records.rows(lambda names: gvm_run.UNUSED_COLUMNS if gvm_run.COLUMNS.issubset(names) else ())
            if (first := next(rows, None)) is not None:
                kind, rows = _kind_of(first, kind), itertools.chain([first], rows)
                if kind == "gvm":
                    gvm_run.read_samples(tally, rows)
                elif kind == "table":
                    visits = visits or table.TableReader(tally, first)
                    visits.read(rows)
                else:
                    responses = responses or ResponseReader(tally, kind, first, acceptance)
                    responses.read(rows, file)
        tally.warnings += [f"{file.name}: {doubt}" for doubt in records.doubts]
    on_progress(total, total)
    return kind, responses


def _kind_of(first: Row, earlier: Kind | None) -> Kind:
    kind = next((kind for kind, columns in _KINDS.items() if columns <= first.keys()), None)
    if kind is None:
        raise ValueError(f"has the columns {', '.join(first)[:200]}, which are not those of a log; {FORMS}")
    if earlier not in (None, kind):
        raise ValueError(f"is in the format of {kind}, unlike the files before it ({earlier}); move it away")
    return kind
