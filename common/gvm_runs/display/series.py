"""The terms in which `gvm_runs.display.charts` describes a chart.

The report reads a description with `gvm_runs.display.curves`, and the live page with its series.js.
"""

from dataclasses import KW_ONLY, dataclass
from typing import Literal

from gvm_api.spec import AllocationSpec

Section = Literal["convergence", "task", "health", "allocation", "cost", "time", "stages"]
Scale = Literal["free", "from zero", "count", "percent", "share", "whole", "ratio"]
"""The y-axis. free: depends on the values. count: whole numbers, from zero. percent: free, in percent. share: percent,
from zero. whole: percent, 0 to 100. ratio: logarithmic, with a level at 1."""
GREY = -1
"""The colour that follows the palette."""
Trait = Literal["skips_prompts", "varies_sizes", "has_pilot"]
"""skips_prompts: a considered prompt may get no sample.
varies_sizes: sampled prompts may get different numbers of samples.
has_pilot: it plans in two stages, and measures the gradient's variance."""


def policy_traits(allocation: AllocationSpec) -> tuple[Trait, ...]:
    """The traits of a job's policy. A user's own policy may skip prompts and vary sizes."""
    traits: dict[Trait, bool] = {
        "skips_prompts": not allocation.samples_every_prompt,
        "varies_sizes": allocation.has_two_stages or allocation.is_installed,
        "has_pilot": allocation.has_two_stages,
    }
    return tuple(trait for trait, is_present in traits.items() if is_present)


@dataclass(frozen=True, slots=True)
class Series:
    """One line of a chart. It is left out if it has no value in any iteration."""

    key: str
    """A field of `IterationRecord`, a path into one, or a path into `Derived` that begins with `derived`. A * stands
    for each name there, and gives a line for each."""

    label: str
    """Each {} is replaced by the name for a *."""

    _: KW_ONLY
    needs_nonzero: bool = False
    """Whether it is also left out if all its values are 0."""

    remark: str = ""
    """Added to the caption if the line is drawn."""

    interval: str = ""
    """Path to the two ends of a band around the line, with the same stars as `key`."""

    style: Literal["solid", "dotted"] = "solid"
    colour: int | None = None
    """Index into the palette. By default, lines take the colours in order."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Chart:
    """Series with the same unit, by iteration."""

    section: Section
    on_page: str
    """Its ID on the live page."""

    in_report: str
    """Base name of its picture in the report."""

    title: str
    caption: str
    unit: str
    scale: Scale = "from zero"
    reference: str = ""
    """What the level at 1 stands for, on the scale `ratio`."""

    by: Literal["iteration", "generated tokens"] = "iteration"
    """The x-axis in the report. On the live page, the reader chooses it."""

    is_stacked: bool = False
    """Whether the series are parts of a whole. On the scale `whole` they are divided by their sum."""

    needs: Trait | None = None
    """It is only shown for policies with this trait."""

    only_if: str = ""
    """It is only shown if the number at this path is not always 0."""

    series: tuple[Series, ...]

    @property
    def is_of_evaluations(self) -> bool:
        """Whether it has a point for each evaluation instead of each training iteration.

        Scores that cannot be compared with their set's latest are left out.
        """
        return self.series[0].key.startswith("eval.")

    @property
    def is_of_rewards(self) -> bool:
        """Whether its values depend on the reward's code, so that it begins anew when that changes."""
        return self.series[0].key.startswith(("reward_", "eval.")) or self.series[0].key.endswith("accept_rate")


@dataclass(frozen=True, kw_only=True, slots=True)
class SnapshotChart:
    """A chart of a single iteration's prompts or responses."""

    on_page: str
    title: str
    caption: str
    x: str
    y: str
