"""Summarises simulated iterations, per run and over seeds."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from statistics import fmean, stdev
from types import MappingProxyType

import numpy as np

from gvm_allocator.allocation.arrays import BoolArray, FloatArray, IntArray
from gvm_cli.simulate.run import Outcome
from gvm_metrics.family import DIFFICULTIES, DIFFICULTY_BOUNDS

_NOTHING = 1e-9
"""Errors of an iteration below this value, in units of ‖δ‖², have no ratio: every prompt is solved, or none can be."""

Run = Sequence[Outcome]
"""The iterations of one run."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Policy:
    """The runs of one policy, one for each seed."""

    label: str
    runs: tuple[Run, ...]

    def over_seeds(self, figure: Callable[[Run], float | None]) -> "Spread | None":
        """Mean and spread of a figure. None if no run has it."""
        values = [value for run in self.runs if (value := figure(run)) is not None]
        return Spread.from_values(values) if values else None


@dataclass(frozen=True, kw_only=True, slots=True)
class Spread:
    """A figure over seeds."""

    mean: float
    deviation: float | None
    """Standard deviation between seeds; None for a single one."""

    values: tuple[float, ...]

    @classmethod
    def from_values(cls, values: Sequence[float]) -> "Spread":
        """Summarise one value per seed."""
        return cls(
            mean=fmean(values), deviation=stdev(values) if len(values) > 1 else None, values=tuple(map(float, values))
        )


def num_samples(run: Run) -> float:
    """Number of samples, over all iterations."""
    return float(sum(int(outcome.sizes.sum()) for outcome in run))


def num_tokens(run: Run) -> float:
    """Number of response tokens, over all iterations."""
    return float(sum(outcome.num_tokens for outcome in run))


def accept_rate(run: Run) -> float:
    """Share of accepted samples."""
    return float(sum(int(outcome.accepted.sum()) for outcome in run)) / max(num_samples(run), 1.0)


def num_sampled(run: Run) -> float:
    """Prompts with at least one sample, per iteration."""
    return fmean(float((outcome.sizes > 0).sum()) for outcome in run)


def solved_share(run: Run) -> float:
    """Share of the samples in groups of at least two, of which more than 80 % were accepted."""
    return _share(run, lambda n, k: (n > 1) & (k > 0.8 * n))


def hopeless_share(run: Run) -> float:
    """Share of the samples in groups without an accepted sample."""
    return _share(run, lambda _, k: k == 0)


def error(run: Run) -> float:
    """E‖ĝ − g‖² of an iteration's gradient, in units of ‖δ‖², per iteration."""
    return fmean(outcome.error for outcome in run)


def effective_prompts(run: Run) -> float:
    """Number of exact prompt gradients that would show an iteration's direction as well as its samples do."""
    return fmean(outcome.effective_prompts for outcome in run)


def effective_prompts_per_kilotoken(run: Run) -> float:
    """Effective prompts per thousand response tokens, which makes prompt batches of different sizes comparable."""
    return 1e3 * effective_prompts(run) * len(run) / max(num_tokens(run), 1.0)


def error_ratio(run: Run) -> float | None:
    """The error relative to equal numbers of samples for every prompt of the same batches, at the same tokens."""
    uniform = sum(outcome.error_uniform for outcome in run)
    return sum(outcome.error for outcome in run) / uniform if uniform > _NOTHING * len(run) else None


def mean_rate(run: Run) -> float | None:
    """Mean p of all prompts at the end. None if the model does not learn."""
    return run[-1].mean_rate


FIGURES: Mapping[str, Callable[[Run], float | None]] = MappingProxyType(
    {
        "num_samples": num_samples,
        "num_tokens": num_tokens,
        "accept_rate": accept_rate,
        "num_sampled": num_sampled,
        "solved_share": solved_share,
        "hopeless_share": hopeless_share,
        "error": error,
        "error_ratio": error_ratio,
        "effective_prompts": effective_prompts,
        "effective_prompts_per_kilotoken": effective_prompts_per_kilotoken,
        "mean_rate": mean_rate,
    }
)
"""All figures by their names in JSON."""


def samples_by_difficulty(run: Run) -> FloatArray:
    """Share of the samples by class of the true p, see `DIFFICULTIES`, shape (5,)."""
    total = sum(_by_class(outcome.rates, outcome.sizes.astype(float)) for outcome in run)
    return np.asarray(total / max(num_samples(run), 1.0))


def prompts_by_difficulty(run: Run) -> FloatArray:
    """Share of the considered prompts by class of the true p, shape (5,)."""
    total = sum(_by_class(outcome.rates, np.ones(outcome.rates.size)) for outcome in run)
    return np.asarray(total / np.sum(total))


def _by_class(rates: FloatArray, amounts: FloatArray) -> FloatArray:
    classes = np.digitize(rates, DIFFICULTY_BOUNDS)
    return np.bincount(classes, weights=amounts, minlength=len(DIFFICULTIES)).astype(float)


def _share(run: Run, chosen: Callable[[IntArray, IntArray], BoolArray]) -> float:
    num_chosen = sum(
        int(outcome.sizes[chosen(outcome.sizes, outcome.accepted) & (outcome.sizes > 0)].sum()) for outcome in run
    )
    return num_chosen / max(num_samples(run), 1.0)
