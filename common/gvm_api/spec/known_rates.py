"""What is known about the prompts before the run: `allocation.knownRates`."""

from typing import Annotated

from pydantic import Field

from gvm_api.base import SpecPart
from gvm_api.spec.rules.allocation import KNOWN_RATES
from gvm_api.spec.values import Location, Name


class KnownRatesSpec(SpecPart):
    """Acceptance rates to start from, in a column of the data set or in the log of an earlier run."""

    rules = KNOWN_RATES

    column: Annotated[Name, Field(min_length=1)] | None = None
    """Column with a rate (0.25 or 25%), or with counts of accepted and all samples (2/8). Empty cells are unknown."""

    path: Location | None = None
    """A gvm run directory, verl's rollout_data_dir, TRL's completions folder, or a table with the columns prompt,
    samples and accepted. Prompts of verl and TRL are matched by their text, the others by their ID."""

    samples: Annotated[int, Field(ge=1, le=4096)] = 8
    """Number of results that a rate without counts is worth; the default is a usual group. From a log, each prompt's
    latest visits are used until they have this many."""
