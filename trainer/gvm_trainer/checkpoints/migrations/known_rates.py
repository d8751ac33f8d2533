"""Checkpoints before release 0.6.0 have only the checksum of `allocation.knownRates`."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np

from gvm_api.errors import SpecProblem
from gvm_api.spec import JobSpec
from gvm_tasks.prompts.problems import Problems
from gvm_trainer.allocation.known_rates import OTHER_RATES, KnownRates, load_known_rates


def reloaded_rates(spec: JobSpec, checkpoint: Path, sets: Sequence[Problems]) -> KnownRates | None:
    """The rates of such a checkpoint, from their source. Parsing may differ, so only a missing source fails."""
    file, source = checkpoint / "known_rates.sha256", spec.allocation.known_rates
    if source is None or not file.exists():
        return None
    try:
        rates = load_known_rates(spec, sets=sets)
    except ValueError as error:
        if source.path is None or not Path(source.path).expanduser().exists():
            raise
        summary = "the run continues without known rates"
        warning = SpecProblem("", str(error), summary)
        return KnownRates(keys=np.zeros(1, np.uint64), results=np.zeros((1, 2)), summary=summary, warnings=(warning,))
    if rates is None or rates.checksum == file.read_text():
        return rates
    reason = f"{OTHER_RATES}, and its release did not store them"
    warning = SpecProblem("", reason, "it continues with the rates as they are read now")
    return replace(rates, warnings=(*rates.warnings, warning))
