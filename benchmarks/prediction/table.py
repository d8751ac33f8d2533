"""What replays have found, with 95 % intervals over the problems."""

from collections.abc import Mapping

import numpy as np
from benchmarks.prediction.record import GROUP_SIZE
from benchmarks.prediction.replay import Predicted, Problems, replay
from tools.markdown import table

from gvm_trainer.allocation.saved_arrays import FloatArray

_COLUMNS = ("variance of results explained", "more mixed groups, as gvm_auto chooses", "in the best eighth")


def gains(problems: Problems, predicted: Predicted) -> FloatArray:
    """Each problem's term of the three `_COLUMNS`, shape (3, n). The means over the problems are the figures."""
    results = problems.num_correct / GROUP_SIZE
    explained = ((results - results.mean()) ** 2 - (results - predicted.rates) ** 2) / results.var()
    is_mixed = (results > 0) & (results < 1)
    excess = is_mixed - is_mixed.mean()
    return np.array([explained, (predicted.weights - 1) * excess, (predicted.best_weights - 1) * excess])


def feature_table(designs: Mapping[str, Problems], *, num_shuffles: int) -> str:
    """A row for each design, in points. The last column compares it with the design before it, on the same problems."""
    terms = np.array([gains(each, replay(each, num_shuffles=num_shuffles)) for each in designs.values()])
    leads = ["", *map(_cell, np.diff(terms[:, 1], axis=0))]
    rows = [[name, *map(_cell, row), lead] for name, row, lead in zip(designs, terms, leads, strict=True)]
    return table(["features", *_COLUMNS, "gvm_auto's lead over the row above"], rows)


def _cell(terms: FloatArray) -> str:
    mean, half = 100 * terms.mean(), 100 * 1.96 * terms.std(ddof=1) / np.sqrt(terms.size)
    return f"{mean:+.1f} ({mean - half:+.1f} to {mean + half:+.1f})"
