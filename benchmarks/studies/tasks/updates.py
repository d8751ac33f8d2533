"""How an iteration that is larger than the tuned batch should be trained on. `benchmarks.studies.updates` reports it.

The rate is tuned for iterations of two small updates. A design such as `32x-8-lead-1` has iterations of 32 such
batches, makes 8 updates from each, and has `maxStaleness: 1`. Its rate grows with the square root of an update's size,
and its warm-up takes as many samples as before, unless its name ends in `-unscaled`.
"""

import math
from collections.abc import Iterable
from dataclasses import replace
from typing import NamedTuple

from benchmarks.studies.study import Design, Study, sampling
from benchmarks.studies.tasks import examples
from benchmarks.studies.tasks.overlap import AS_INIT, DIGITS

_BATCH, _WARMUP_STEPS = 32, 10


class Shape(NamedTuple):
    """An iteration of `size` tuned batches."""

    size: int
    updates: int
    lead: int = 0
    loss: str = "clip"
    is_scaled: bool = True

    @property
    def name(self) -> str:
        """The design's name."""
        suffixes = "-dppo" * (self.loss == "dppo") + "-unscaled" * (not self.is_scaled)
        return f"{self.size}x-{self.updates}-lead-{self.lead}{suffixes}"


SMALL = Shape(2, 2)
_UNSCALED, _UNSCALED_AHEAD = (Shape(8, 2, lead, is_scaled=False) for lead in (0, 1))
_LEADS = ((0, "clip"), (1, "clip"), (2, "dppo"))
_EIGHT = [
    *(Shape(8, updates, *lead) for lead in _LEADS for updates in (2, 8)),
    Shape(8, 8, 1, "dppo"),
    Shape(8, 8, 2, "clip"),
    _UNSCALED,
]
"""The rule was chosen from these, on the digits, which have too few prompts for larger iterations."""
_RULE = [Shape(8, 8), Shape(8, 5, 1), Shape(8, 3, 2, "dppo")]
_MORE_UPDATES = Shape(8, 8, 2, "dppo")
_OTHER_SIZES = [Shape(4, 4, 1), Shape(16, 16), Shape(16, 5, 1), Shape(32, 16), Shape(32, 2), Shape(32, 5, 1)]


def _study(
    name: str, task: Study, shapes: Iterable[Shape], *, rate: float, seeds: range, length: int = 192, tunes: bool = True
) -> Study:
    """A run draws `length` batches. The small iterations have `rate`, which tuning finds again if the study `tunes`."""

    def design(shape: Shape) -> Design:
        growth = shape.size / shape.updates if shape.is_scaled else 1
        settings = sampling("gvm_auto", 0.5, _BATCH * shape.size) | {
            "algorithm.maxStaleness": shape.lead,
            "algorithm.loss": shape.loss,
            "algorithm.updatesPerIteration": shape.updates,
            "algorithm.maxIterations": length // shape.size,
            "evaluation.everyIterations": length // shape.size // 6,
            "learner.warmupSteps": math.ceil(_WARMUP_STEPS / growth),
        }
        scaled = None if shape == SMALL and tunes else float(f"{rate * math.sqrt(growth):.3g}")
        return Design(settings, scaled, ["full_focus", "oldest_weights"])

    return replace(
        task,
        name=f"updates-{name}",
        job=task.job | AS_INIT | {"learner.stopOnCollapse": False},
        designs={shape.name: design(shape) for shape in (SMALL, *shapes)},
        seeds=seeds,
        final={},
        first_rate=rate,
        references=[SMALL.name],
    )


_PRETRAINED = replace(
    examples.FIRST, job=examples.FIRST.job | examples.IN_BFLOAT16, products="bfloat16", tuning_seeds=(100,)
)
_LIST_SEEDS = range(4312, 4314)
"""They have held-out sets, and are not the recipe's."""
STUDIES = [
    _study("digits", DIGITS, _EIGHT, rate=1e-4, seeds=range(9300, 9303)),
    _study(
        "arithmetic",
        examples.ARITHMETIC,
        [*_RULE, _MORE_UPDATES, _UNSCALED, *_OTHER_SIZES],
        rate=5e-5,
        seeds=range(9310, 9312),
    ),
    _study("pretrained", _PRETRAINED, [*_RULE, _MORE_UPDATES, _UNSCALED], rate=4e-4, seeds=_LIST_SEEDS[:1], length=96),
    _study(
        "default-rate",
        _PRETRAINED,
        [*_RULE, _UNSCALED, _UNSCALED_AHEAD],
        rate=1e-4,
        seeds=_LIST_SEEDS,
        length=96,
        tunes=False,
    ),
]
