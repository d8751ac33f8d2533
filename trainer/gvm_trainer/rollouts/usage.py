"""Estimates how long full servers would have needed for the samples that they drew. Pure.

A decoding step has a fixed part, mostly reading the weights, and a part that grows with its samples. A server that is
a quarter full pays the fixed part four times as often as a full one, and that excess is unused time. A server is full
if its cache is, or if it has `concurrency` samples, so a cache that is larger than needed does not count as unused.
"""

from collections import defaultdict
from dataclasses import dataclass

import numpy as np

_WEIGHT_IF_FULL = 0.03
"""Weight of a full server's steps in the regression. It is small, because samples wait there and steps are missed."""


@dataclass(slots=True)
class _Load:
    """The load of one server at its last event."""

    time: float = 0.0
    step: float = 0.0
    """A lower bound of its decoding steps: a sample of n tokens ends at least n steps after it was sent."""
    num_samples: int = 0
    held_at_zero: float = 0.0
    """Its samples hold `held_at_zero + num_samples * step` tokens of the cache."""


@dataclass(frozen=True, kw_only=True, slots=True)
class SentCall:
    """The server that a call was sent to, and its decoding step at that time."""

    load: _Load
    step: float


class Usage:
    """Follows the servers' steps from the times and lengths of their samples. Times are seconds of any clock."""

    def __init__(self, *, concurrency: int) -> None:
        self.concurrency = concurrency
        self._loads: defaultdict[str, _Load] = defaultdict(_Load)
        self.cache_tokens: int | None = None
        """Size of a server's cache. None if it is unknown."""
        self.restart(now=0.0)

    def restart(self, *, now: float) -> None:
        """Reset the counters. Of samples that are being drawn, only the time from now on counts."""
        self._begun = now
        self._busy_seconds = self._free_steps = 0.0
        self._seconds, self._steps = np.zeros(2), np.zeros(3)
        """Sums of time and of steps, weighted by the free share, times the powers 0, 1, … of the tokens held."""

    def record_call(self, url: str, prompt_lengths: list[int], *, now: float) -> SentCall:
        """Record a call. Each of its samples must later be passed to `record_sample` or `record_loss`."""
        load = self._loads[url]
        if not load.num_samples:
            load.time = now
        load.num_samples += len(prompt_lengths)
        load.held_at_zero += sum(length / 2 - load.step for length in prompt_lengths)  # halves, as in `CacheRoom`
        return SentCall(load=load, step=load.step)

    def record_sample(self, sent: SentCall, *, num_prompt: int, num_response: int, now: float) -> None:
        """Record a finished sample, and the server's time since its last one."""
        load = sent.load
        steps = max(0.0, sent.step + num_response - load.step)
        held = load.held_at_zero + load.num_samples * (load.step + steps / 2)
        free = max(0.0, 1 - max(load.num_samples / self.concurrency, held / (self.cache_tokens or np.inf)))
        weights = (free + _WEIGHT_IF_FULL) * np.array((1.0, held, held**2))
        counted = now - max(load.time, self._begun)
        self._free_steps += free * steps * (counted / (now - load.time) if load.time < self._begun else 1)
        self._busy_seconds += counted
        self._seconds += (now - load.time) * weights[:2]
        self._steps += steps * weights
        load.step += steps
        self.record_loss(sent, num_prompt=num_prompt, now=now)

    def record_loss(self, sent: SentCall, *, num_prompt: int, now: float) -> None:
        """Remove a sample. The server's time since its last finished one is not counted as used."""
        sent.load.time = now
        sent.load.num_samples -= 1
        sent.load.held_at_zero -= num_prompt / 2 - sent.step

    def unused_share(self, *, seconds: float, num_servers: int) -> float:
        """Share of the servers' time since `restart`, which was `seconds` ago, that full ones would not have needed."""
        needed = 1 - self._free_steps * self._fixed_seconds() / max(self._busy_seconds, 1e-9)
        drawing = [load for load in self._loads.values() if load.num_samples]  # as well used as the rest, we assume
        used = needed * (self._busy_seconds + sum(seconds - max(load.time - self._begun, 0) for load in drawing))
        return float(np.clip(1 - used / max(seconds * num_servers, 1e-9), 0, 1))

    def _fixed_seconds(self) -> float:
        """The time of an empty step, from a regression of the steps' times on the tokens that they held."""
        if not self._steps[1]:
            return 0.0
        (seconds, product), (held, square) = self._seconds / self._steps[0], self._steps[1:] / self._steps[0]
        # If the load has hardly varied, the slope is unknown. It shrinks to 0, which counts the most as unused.
        slope = max(0.0, product - held * seconds) / (square - 0.99 * held**2)
        return max(0.0, float(seconds - slope * held))
