"""Decides how strongly gvm_auto favours the prompts that are worth most.

If a prompt's accepted responses vary a lot, each is mostly noise, and the best prompts repay many visits. If they are
nearly alike, a second one teaches little, and a sharp choice trains worse than a random one. Their entropy measures
this without a second sample. It is about 9 nats on a task where the sharp choice loses, with r = 0.5. Reasoning in
words has several times as much.
"""

from collections.abc import Sequence
from pathlib import Path

import numpy as np

from gvm_api.iteration import Decision
from gvm_tasks.datatypes.samples import Group
from gvm_trainer.allocation.saved_arrays import FloatArray, add_arrays, load_arrays

_ALIKE, _VARIED = 10.0, 40.0
"""Entropies in nats, between which the focus rises from 0 to 1."""
_FEW_RESPONSES = 16
_DISCOUNT = 0.9
"""Discount factor applied to the measurements at each iteration."""
_FILE = "sampled.safetensors"


class Focus:
    """Measures the entropy of a run's accepted responses, and chooses the focus by it."""

    def __init__(self) -> None:
        self._entropy: FloatArray = np.zeros(2)
        """Discounted sum of −log π of accepted responses, and their number."""

    @property
    def value(self) -> float:
        """The next iteration's focus, from 0 to 1. It is 1 until there is a decision."""
        return 1.0 if (decision := self.decide()) is None else float(decision.value or 0.0)

    def decide(self) -> Decision | None:
        """The focus with its reason, for the records. None until a response has been accepted."""
        entropy, num_accepted = self._entropy.tolist()
        return choose_focus(entropy / num_accepted, num_responses=num_accepted) if num_accepted else None

    def observe(self, groups: Sequence[Group]) -> None:
        """Measure an iteration's judged rollouts."""
        entropies = [-r.logprobs.sum(dtype=np.float64) for g in groups for r in g.better_rollouts]
        finite = list(filter(np.isfinite, entropies))
        self._entropy = _DISCOUNT * self._entropy + (sum(finite), len(finite))

    def save(self, directory: Path) -> None:
        """See `Part.save`."""
        add_arrays(directory / _FILE, entropy=self._entropy)

    def load(self, directory: Path) -> None:
        """See `Part.load`."""
        self._entropy = load_arrays(directory / _FILE, "entropy").get("entropy", self._entropy)


def choose_focus(entropy: float, *, num_responses: float) -> Decision:
    """The focus for `entropy`, the mean of −log π over `num_responses` accepted responses."""
    focus = round(min(max((entropy - _ALIKE) / (_VARIED - _ALIKE), 0.0), 1.0), 2)
    if num_responses < _FEW_RESPONSES:
        reason = "a first guess, until the run has collected more responses with a high reward"
    elif focus < 0.5:
        reason = "high-reward responses are short or alike, so a new prompt teaches more than a repeated one"
    else:
        reason = "high-reward responses are long and varied, so a repeated prompt still teaches something new"
    return Decision(value=focus, reason=reason, measured={"entropy": entropy})
