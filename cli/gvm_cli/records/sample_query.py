"""Which samples to read: files, columns, filters and order."""

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal

from gvm_cli.records.run import open_run

Row = dict[str, Any]
Outcome = Literal["accepted", "rejected", "scored", "timeout", "error"]
Stage = Literal["pilot", "main"]
SortKey = Literal["n_i", "tokens", "p", "G", "reward"]

COLUMNS = (
    "iteration",
    "prompt_id",
    "prompt",
    "answer",
    "stage",
    "index",
    "completion",
    "num_tokens",
    "reward",
    "outcome",
    "finish_reason",
    "policy_version",
    "accept_rate",
    "grad_norm",
    "sample_size",
)
"""The columns of every sample, except token_ids, which are long and already contained in completion."""

ALL_COLUMNS = (*COLUMNS, "token_ids")
OPTIONAL_COLUMNS = (
    "error",
    "source",
    "reward_parts",
    "reward_metrics",
    "messages",
    "conversations",
    "traceback",
    "images",
)
"""Only samples of jobs with these features have them."""
_RANGE = re.compile(r"(\d+)(?:-(\d+))?")


@dataclass(frozen=True, kw_only=True, slots=True)
class Query:
    """Filters for samples. None or an empty value means no filter."""

    prompt_id: str | None = None
    source: str | None = None
    outcome: Outcome | None = None
    """`error` includes the samples that count as wrong because of one."""

    stage: Stage | None = None
    min_accept_rate: float | None = None
    """Lower limit for the prompt's estimated acceptance rate p at planning time, inclusive."""

    max_accept_rate: float | None = None
    search: str = ""
    """Text that is shown of a sample, or its completion, ignoring case. Or the ID of its prompt."""

    sort: SortKey | None = None
    """The column to sort by. If None, samples stay in the order in which they were drawn."""

    is_ascending: bool = False
    limit: int = 0
    """0 means no limit."""


def sample_files(run_dir: Path) -> dict[int, Path]:
    """The sample files by iteration, ascending.

    Raises:
        ValueError: `run_dir` does not contain a run, or the run has no samples.
    """
    directory = open_run(run_dir)
    if files := directory.find_samples():
        return files
    if not directory.read_job().spec.storage.save_samples:
        raise ValueError(
            f"{run_dir}: has no samples, because spec.storage.saveSamples is false; set it to true and run the job "
            "again"
        )
    raise ValueError(f"{run_dir}: has no samples; they are written after each iteration, and may have been deleted")


def choose(files: Mapping[int, Path], asked: str | None, *, what: str = "samples") -> dict[int, Path]:
    """The requested files: one iteration, a range such as 3-5, or `all`. None means the last one.

    Raises:
        ValueError: the request has another format, or these iterations do not exist.
    """
    available = f"{what} exist for {_format_iterations(files)}"
    if asked is None:
        return dict([list(files.items())[-1]])
    if asked == "all":
        return dict(files)
    match = _RANGE.fullmatch(asked)
    if match is None:
        raise ValueError(f"--iteration {asked!r} is not an iteration; write one such as 7, a range such as 3-5, or all")
    first, last = int(match[1]), int(match[2] or match[1])
    chosen = {iteration: path for iteration, path in files.items() if first <= iteration <= last}
    if not chosen:
        raise ValueError(f"--iteration {asked}: {available}; choose from these, or all")
    return chosen


def _format_iterations(iterations: Collection[int]) -> str:
    """Iterations in readable form, e.g. iterations 1-3, 5, 8-9."""
    firsts = [iteration for iteration in iterations if iteration - 1 not in iterations]
    lasts = [iteration for iteration in iterations if iteration + 1 not in iterations]
    spans = (str(first) if first == last else f"{first}-{last}" for first, last in zip(firsts, lasts, strict=True))
    return f"iteration{'' if len(iterations) == 1 else 's'} {', '.join(spans)}"
