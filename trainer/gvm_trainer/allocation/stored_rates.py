"""Keeps `allocation.knownRates` in every checkpoint, so that a resumed run does not need their source."""

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Self

import numpy as np

from gvm_api.errors import SpecProblem
from gvm_api.load import load_job
from gvm_api.spec import JobSpec
from gvm_tasks.prompts.problems import Problems
from gvm_trainer.allocation.known_rates import FIELD, KnownRates, load_known_rates
from gvm_trainer.allocation.saved_arrays import load_arrays, save_arrays

_RATES = "known_rates.safetensors"
_CHECKSUM = "known_rates.sha256"
"""A stored run may have only this file, and not the rates."""
_OTHER_RATES = f"{FIELD}: these are not the rates with which this run started"


@dataclass(frozen=True, slots=True)
class StoredRates:
    """A part of every checkpoint, see `parts.Part`."""

    rates: KnownRates

    @classmethod
    def of(cls, spec: JobSpec, checkpoint: Path | None, sets: Sequence[Problems] = ()) -> Self | None:
        """The rates of a run that begins, or resumes from this checkpoint. None if the job has none.

        Raises:
            ValueError: see `load_known_rates`. Or the job now names other rates than the run started with.
        """
        if checkpoint is not None and _has_rates_for(spec, checkpoint):
            return cls(_read(checkpoint))
        if checkpoint is not None and (checkpoint / _CHECKSUM).exists() and spec.allocation.known_rates:
            return cls(_reload_from_source(spec, sets, (checkpoint / _CHECKSUM).read_text()))
        if (rates := load_known_rates(spec, sets=sets)) is None:
            return None
        if checkpoint is None or ((checkpoint / _RATES).exists() and _checksum(rates) == _checksum(_read(checkpoint))):
            return cls(rates)
        raise ValueError(
            f"{_OTHER_RATES}; change it back, or start anew with gvm run FILE --new, or as a job with another name"
        )

    def save(self, directory: Path) -> None:
        """Write the rates."""
        save_arrays(directory / _RATES, keys=self.rates.keys, results=self.rates.results)

    def load(self, directory: Path) -> None:
        """Does nothing, because `of` has read them."""


def _has_rates_for(spec: JobSpec, checkpoint: Path) -> bool:
    """Whether the checkpoint contains rates, and the job still names the source that they came from."""
    if not (checkpoint / _RATES).exists():
        return False
    recorded = load_job(checkpoint / "job.yaml", is_recorded=True, skips_unknown=True).spec
    return recorded.allocation.known_rates == spec.allocation.known_rates


def _read(checkpoint: Path) -> KnownRates:
    arrays = load_arrays(checkpoint / _RATES, "keys", "results")
    summary = f"the known rates are those in {checkpoint.name}"
    return KnownRates(keys=arrays["keys"], results=arrays["results"], summary=summary, warnings=())


def _reload_from_source(spec: JobSpec, sets: Sequence[Problems], checksum: str) -> KnownRates:
    """Reload rates of which a run has only the checksum. Parsing may differ, so only a missing source fails."""
    source = spec.allocation.known_rates
    try:
        rates = load_known_rates(spec, sets=sets)
    except ValueError as error:
        if source is None or source.path is None or not Path(source.path).expanduser().exists():
            raise
        summary, keys = "the run continues without known rates", np.zeros(1, np.uint64)
        return KnownRates(
            keys=keys, results=np.zeros((1, 2)), summary=summary, warnings=(SpecProblem("", str(error), summary),)
        )
    assert rates is not None
    if _checksum(rates) == checksum:
        return rates
    warning = SpecProblem(
        "", f"{_OTHER_RATES}, and its release did not store them", "it continues with the rates as they are read now"
    )
    return replace(rates, warnings=(*rates.warnings, warning))


def _checksum(rates: KnownRates) -> str:
    return hashlib.sha256(rates.keys.astype("<u8").tobytes() + rates.results.astype("<f8").tobytes()).hexdigest()
