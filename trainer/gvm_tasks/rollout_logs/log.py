"""A log as results per prompt and visit, and how they are collected. It knows no file format."""

import hashlib
import unicodedata
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Literal

import numpy as np
from numpy.typing import NDArray

Kind = Literal["verl", "TRL", "gvm", "table"]

VISIT = np.dtype([("key", "u8"), ("step", "i8"), ("samples", "i4"), ("accepted", "i4")])
"""The judged samples of one prompt in one step."""

_MERGE_ABOVE = 2**21
"""Visits that are collected before the earlier ones of each prompt are dropped, 48 MiB."""

_MAX_OPEN = 2**16


def key_of(name: str) -> int:
    """A hash of a prompt's text or ID, so that neither has to be kept. Spellings that look alike get the same key."""
    name = name if name.isascii() else unicodedata.normalize("NFC", name).replace("\xa0", " ")
    return int.from_bytes(hashlib.blake2b(name.encode(errors="surrogatepass"), digest_size=8).digest())


@dataclass(frozen=True, kw_only=True)
class RolloutLog:
    """The results of a recorded run."""

    kind: Kind
    visits: NDArray[Any]
    """Each prompt's latest visits: an array of the type VISIT, ordered by prompt and then by step."""

    notes: tuple[str, ...]
    """How the log was read, e.g. what counts as accepted."""

    warnings: tuple[str, ...]
    ambiguous: frozenset[int] = frozenset()
    """Keys of the prompts whose text the log also has with another answer."""

    @cached_property
    def starts(self) -> NDArray[np.int64]:
        """Index of each prompt's first visit."""
        return _starts(self.visits["key"])

    @property
    def keys(self) -> NDArray[np.uint64]:
        """`key_of` each prompt, ascending."""
        keys: NDArray[np.uint64] = self.visits["key"][self.starts]
        return keys

    @property
    def results(self) -> NDArray[np.float64]:
        """Accepted and all samples of each prompt, shape (prompts, 2)."""
        counts = np.column_stack([self.visits["accepted"], self.visits["samples"]])
        return np.add.reduceat(counts, self.starts, dtype=np.float64)


class Tally:
    """Collects visits from rows in any order.

    Args:
        latest: keep only each prompt's latest visits, until they have this many samples.
        on_prompt: gets the key and the text of prompts, each at least once.
    """

    def __init__(self, *, latest: int, on_prompt: Callable[[int, str], None] | None) -> None:
        self._latest, self._on_prompt = latest, on_prompt
        self._open: dict[tuple[int, int], list[int]] = {}
        self._parts: list[NDArray[Any]] = []
        self._limit = _MERGE_ABOVE
        self.num_samples = 0
        self.notes: list[str] = []
        self.warnings: list[str] = []
        self.ambiguous: set[int] = set()

    def add(self, key: int, step: int, samples: int, accepted: int, text: str = "") -> None:
        """Add results to a prompt's visit."""
        self.num_samples += samples
        if (visit := self._open.get((key, step))) is not None:
            visit[0] += samples
            visit[1] += accepted
            return
        if self._on_prompt and text:
            self._on_prompt(key, text)
        self._open[key, step] = [samples, accepted]
        if len(self._open) >= _MAX_OPEN:
            self._close()

    def has_recent(self, key: int, step: int) -> bool:
        """Whether this visit is among the last ones that were added."""
        return (key, step) in self._open

    def log(self, kind: Kind) -> RolloutLog:
        """The log of everything that has been added."""
        self._close()
        return RolloutLog(
            kind=kind,
            visits=self._merge_visits(),
            notes=tuple(self.notes),
            warnings=tuple(self.warnings),
            ambiguous=frozenset(self.ambiguous),
        )

    def _close(self) -> None:
        self._parts.append(np.array([(*at, *sums) for at, sums in self._open.items()], dtype=VISIT))
        self._open.clear()
        if sum(map(len, self._parts)) > self._limit:
            self._parts = [self._merge_visits()]
            self._limit = max(_MERGE_ABOVE, len(self._parts[0]) * 5 // 4)

    def _merge_visits(self) -> NDArray[Any]:
        rows: NDArray[Any] = np.concatenate(self._parts)
        self._parts = []
        if not rows.size:
            return rows
        rows = rows[np.lexsort((rows["step"], rows["key"]))]
        starts = _starts(rows["key"], rows["step"])
        visits: NDArray[Any] = rows[starts]
        for column in ("samples", "accepted"):
            visits[column] = np.add.reduceat(rows[column], starts)
        return _latest_visits(visits, self._latest)


def _latest_visits(visits: NDArray[Any], num_samples: int) -> NDArray[Any]:
    """Each prompt's latest visits, just enough to reach `num_samples` samples, or all. `visits` must be ordered."""
    starts, so_far = _starts(visits["key"]), np.cumsum(visits["samples"], dtype=np.int64)
    counts = np.diff(starts, append=visits.size)
    later = np.repeat(so_far[starts + counts - 1], counts) - so_far
    latest: NDArray[Any] = visits[later < num_samples]
    return latest


def _starts(*columns: NDArray[Any]) -> NDArray[np.int64]:
    """The indices at which a new run of equal rows begins."""
    return np.flatnonzero(np.r_[True, np.any([column[1:] != column[:-1] for column in columns], axis=0)])
