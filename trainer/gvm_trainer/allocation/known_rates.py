"""What `allocation.knownRates` says about each prompt. How far to trust it is left to the allocator."""

import hashlib
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import JobSpec
from gvm_tasks.prompts.job_problems import read_problems
from gvm_tasks.prompts.problems import Problems
from gvm_tasks.prompts.rate_cells import as_results
from gvm_tasks.rollout_logs import LoggedAcceptance, key_of, read_log
from gvm_tasks.rollout_logs.matching import LogMatcher
from gvm_trainer.allocation.saved_arrays import FloatArray, save_arrays

FIELD = "spec.allocation.knownRates"
OTHER_RATES = f"{FIELD}: these are not the rates with which this run started"
RATES_FILE = "known_rates.safetensors"

Progress = Callable[[int, int], None]


@dataclass(frozen=True, kw_only=True, slots=True)
class KnownRates:
    """Results by prompt ID. They are a part of every checkpoint, see `parts.Part`."""

    keys: NDArray[np.uint64]
    """`key_of` the IDs, ascending."""

    results: FloatArray
    """Accepted and all samples, shape (prompts, 2)."""

    summary: str
    """Where the rates come from, and how many prompts have one."""

    warnings: tuple[SpecProblem, ...]
    """Warnings to show once: prompts without a match, and doubts about the log."""

    @property
    def checksum(self) -> str:
        """SHA-256 of keys and results."""
        return hashlib.sha256(self.keys.astype("<u8").tobytes() + self.results.astype("<f8").tobytes()).hexdigest()

    def results_for(self, ids: Sequence[str]) -> tuple[FloatArray, FloatArray]:
        """Accepted and all samples of each prompt. Both are 0 if nothing is known."""
        accepted, samples = _look_up(self.keys, self.results, map(key_of, ids)).T
        return accepted, samples

    def save(self, directory: Path) -> None:
        """Write the rates."""
        save_arrays(directory / RATES_FILE, keys=self.keys, results=self.results)

    def load(self, directory: Path) -> None:
        """Does nothing, because `stored_rates` has read them."""


def load_known_rates(
    spec: JobSpec, on_progress: Progress = lambda _, __: None, *, sets: Sequence[Problems] = ()
) -> KnownRates | None:
    """Read the job's known rates, if it has any. `on_progress` is that of `read_log`.

    `sets` are the job's training sets, if they have been read.

    Raises:
        ValueError: the data set, a cell or the log is faulty, or no prompt has a rate. The message names the field.
    """
    if (rates_spec := spec.allocation.known_rates) is None:
        return None
    # An evaluation set is read only if it holds out rows from the training sets.
    sets = sets or read_problems(spec, is_wanted=lambda data: getattr(data, "hold_out", None) is not None).training
    keys = np.fromiter((key_of(problem.id) for problems in sets for problem in problems), np.uint64)
    field = f"{FIELD}.{'path' if rates_spec.column is None else 'column'}"
    doubts: list[str] = []
    try:
        if rates_spec.column is not None:
            results = _results_from_column(sets, rates_spec.column, rates_spec.samples)
            source = f"the column {rates_spec.column!r}"
        else:
            results, source, doubts = _results_from_log(spec, sets, on_progress)
    except ValueError as error:
        raise SpecError.wrapping(error, field=field) from error
    if not (num_known := np.count_nonzero(results[:, 1])):
        raise SpecError(field, f"none of the {keys.size:,} prompts has a rate in {source}", "correct or remove it")
    if num_known < keys.size:
        doubts.append(f"{keys.size - num_known:,} of {keys.size:,} prompts have no rate in {source}, and start unknown")
    order = np.argsort(keys)
    return KnownRates(
        keys=keys[order],
        results=results[order],
        summary=f"{num_known:,} of {keys.size:,} prompts start from {source}",
        warnings=tuple(SpecProblem(field, doubt) for doubt in doubts),
    )


def check_known_rates(spec: JobSpec, on_progress: Progress) -> Sequence[SpecProblem]:
    """The warnings of `load_known_rates`, and its errors. Data sets on the hub are not downloaded for this."""
    held_out = [dataset for dataset in spec.evaluation.datasets if dataset.hold_out is not None]
    if all(Path(dataset.path).expanduser().exists() for dataset in (*spec.dataset.sets, *held_out)):
        loaded = load_known_rates(spec, on_progress)
        return loaded.warnings if loaded else ()
    if (rates_spec := spec.allocation.known_rates) is None or rates_spec.path is None:
        return []
    try:
        path, acceptance = Path(rates_spec.path).expanduser(), LoggedAcceptance.of(spec.reward)
        log = read_log(path, acceptance, latest=rates_spec.samples, on_progress=on_progress)
    except ValueError as error:
        raise SpecError.wrapping(error, field=f"{FIELD}.path") from error
    unmatched = "its prompts were not matched, because the data set is not on this machine"
    return [SpecProblem(f"{FIELD}.path", warning) for warning in (*log.warnings, unmatched)]


def _look_up(keys: NDArray[np.uint64], results: FloatArray, wanted: Iterable[int | None]) -> FloatArray:
    """The rows of `results` for the wanted keys, and zeros for those that are not among the ascending `keys`."""
    asked = np.fromiter((key or 0 for key in wanted), np.uint64)
    places = np.minimum(np.searchsorted(keys, asked), keys.size - 1)
    return np.where((keys[places] == asked)[:, None], results[places], 0.0)


def _results_from_column(sets: Sequence[Problems], column: str, worth: int) -> FloatArray:
    """Each problem's results from a column. Sources without the column have no known rates."""
    has_column = [problems.rows.has(column) for problems in sets]
    if not any(has_column):
        rows = sets[0].rows
        raise ValueError(f"{column!r} is not a column of {rows.source}; it has: {', '.join(rows.columns)[:1000]}")
    parse_cell = partial(as_results, worth=worth)
    results = (
        problems.rows.cell(problem.number, column, parse_cell) if has else (0.0, 0.0)
        for problems, has in zip(sets, has_column, strict=True)
        for problem in problems
    )
    return np.fromiter(results, np.dtype((np.float64, 2)))


def _results_from_log(
    spec: JobSpec, sets: Sequence[Problems], on_progress: Progress
) -> tuple[FloatArray, str, list[str]]:
    """Each problem's results, where they are from in words, and warnings."""
    rates_spec, matcher = spec.allocation.known_rates, LogMatcher(sets)
    assert rates_spec is not None
    assert rates_spec.path is not None
    path, acceptance = Path(rates_spec.path).expanduser(), LoggedAcceptance.of(spec.reward)
    log = read_log(path, acceptance, latest=rates_spec.samples, on_prompt=matcher.add, on_progress=on_progress)
    results = _look_up(log.keys, log.results, matcher.keys(log))
    used = f"each one's latest visits until they have {rates_spec.samples} results"
    details = "; ".join([f"{log.keys.size:,} prompts, matched by {matcher.matched_by}", used, *log.notes])
    return results, f"{rates_spec.path} ({details})", [*log.warnings, *matcher.warnings]
