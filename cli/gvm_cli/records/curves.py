"""Reads points off accuracy curves. Pure, and quick to import."""

import numpy as np
from numpy.typing import NDArray

FloatArray = NDArray[np.float64]


def first_reach(x: FloatArray, curves: FloatArray, target: FloatArray) -> FloatArray:
    """Where each curve first reaches its target, interpolated between grid points. NaN if it never does.

    Args:
        x: grid, shape (G,), or one for each curve, shape (n, G).
        curves: shape (n, G).
        target: shape (n,).
    """
    is_there = curves >= target[:, None]
    after = is_there.argmax(axis=1)
    before, rows = np.maximum(after - 1, 0), np.arange(len(curves))
    rise = curves[rows, after] - curves[rows, before]
    part = np.divide(target - curves[rows, before], rise, out=np.ones(len(curves)), where=rise > 0)
    x = np.broadcast_to(x, curves.shape)
    place = x[rows, before] + part * (x[rows, after] - x[rows, before])
    return np.where(is_there.any(axis=1), place, np.nan)
