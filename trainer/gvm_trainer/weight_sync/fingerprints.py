"""Compares a server's weights with the learner's, exactly, by their fingerprints.

This finds what log-probabilities cannot: a few updates move those by less than bfloat16 rounds them. With an adapter
the server computes its own weights, so the learner compares their inputs, and then the results with what vLLM holds.
"""

import logging
import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, TypeVar

from torch import Tensor

from gvm_trainer.engine.fingerprint import Fingerprint, combined, fingerprints_of
from gvm_trainer.weight_sync.contract import Weights, WeightShape
from gvm_trainer.weight_sync.weight_names import common_name, expert_name, of_all_experts, sources_of

logger = logging.getLogger(__name__)

T = TypeVar("T")
Fingerprints = dict[str, Fingerprint]
Worker = Mapping[str, Fingerprints]
"""What one of a server's workers reports; see `gvm_vllm.fingerprints_endpoint.of_worker`."""
_Kind = tuple[str, int, int]
"""Weights that vLLM treats alike: their name without numbers, their size in the server, and that of their sources."""


class _Comparison(NamedTuple):
    """A served weight, and the learner's weights that it is made of."""

    name: str
    kind: _Kind
    served: Fingerprint
    expected: Fingerprint
    agrees: bool


@dataclass(frozen=True, slots=True)
class Fingerprinted:
    """`Weights` that record a fingerprint of each weight as it is read."""

    weights: Weights
    fingerprints: Fingerprints

    def declared(self) -> list[WeightShape]:
        """See `Weights.declared`."""
        return self.weights.declared()

    async def read(self, use: Callable[[Iterator[tuple[str, Tensor]]], T], *, trained_only: bool = False) -> T:
        """See `Weights.read`."""
        return await self.weights.read(lambda tensors: use(self._record(tensors)), trained_only=trained_only)

    def _record(self, weights: Iterator[tuple[str, Tensor]]) -> Iterator[tuple[str, Tensor]]:
        for name, tensor in weights:
            self.fingerprints.update(fingerprints_of(name, tensor))
            yield name, tensor


@dataclass(slots=True)
class ExpectedWeights:
    """The weights that servers must have."""

    sent: Fingerprints = field(default_factory=dict)
    base: Fingerprints = field(default_factory=dict)
    """The learner's frozen weights, if it only sends an adapter."""
    is_merged: bool = False
    """Whether the servers add that adapter to their weights."""
    _comparable: set[_Kind] = field(default_factory=set)

    def learn_layout(self, workers: Sequence[Worker]) -> None:
        """Find out from a first sync which kinds of weights can be compared: those that agree in most layers.

        vLLM converts or repeats the others, for example if there are more workers than heads for keys.
        """
        votes: defaultdict[_Kind, int] = defaultdict(int)
        comparisons = list(self._compare(workers))
        experts = {(of_all_experts(name), served.bits) for name, _, served, _, _ in comparisons if ".experts." in name}
        for name, kind, served, expected, agrees in comparisons:
            # Zeros agree in any layout. A weight that is smaller than its sources only shares a name with some of them.
            if expected.bits and served.size >= expected.size:
                # Experts in the wrong order are a fault, even if all layers have them so.
                votes[kind] += 1 if agrees or (of_all_experts(name), expected.bits) in experts else -1
        self._comparable |= {kind for kind, margin in votes.items() if margin > 0}
        num_served = len({name for worker in workers for name in worker["parameters"]})
        num_comparable = sum(comparison.kind in self._comparable for comparison in comparisons)
        logger.info("%d of a server's %d unquantised weights are compared after each sync", num_comparable, num_served)

    @property
    def can_compare(self) -> bool:
        """Whether the servers keep any weights as the learner does."""
        return bool(self._comparable)

    def fault(self, workers: Sequence[Worker]) -> str:
        """How one copy of the model differs from the learner's. Empty if it does not."""
        for worker in workers if self.base else ():
            if wrong := [name for name, sent in self.sent.items() if worker["adapter"].get(name) != sent]:
                return (
                    f"{len(wrong)} of its adapter's {len(self.sent)} matrices are not the learner's, first {wrong[0]}"
                )
            if self.is_merged and 2 * len(worker["merged"]) != len(self.sent):
                return f"it has added the adapter to {len(worker['merged'])} weights instead of {len(self.sent) // 2}"
            if wrong := self._other_base_weights(worker["base"]):
                return (
                    f"it has another base model, in which {len(wrong)} of {len(self.base)} weights differ, first "
                    f"{wrong[0]} (if the model has changed on the hub, set model.revision to the learner's commit)"
                )
        compared = {name: agrees for name, kind, _, _, agrees in self._compare(workers) if kind in self._comparable}
        if wrong := [name for name, agrees in compared.items() if not agrees]:
            return f"{len(wrong)} of {len(compared)} weights are not the learner's, first {wrong[0]}"
        return ""

    def _other_base_weights(self, served: Fingerprints) -> list[str]:
        candidates = defaultdict(set)  # several if the files also have a draft model
        for name, (dtype, size, bits) in _with_fused_experts(served).items():
            candidates[common_name(name), dtype, size].add(bits)
        return [
            name
            for name, (dtype, size, bits) in self.base.items()
            if bits not in candidates.get((common_name(name), dtype, size), {bits})
        ]

    def _compare(self, workers: Sequence[Worker]) -> Iterator[_Comparison]:
        loaded = workers[0]["base"] | workers[0]["merged"] if self.base else self.sent
        shards = defaultdict(list)
        for worker in workers:
            for name, shard in worker["parameters"].items():
                shards[name].append(shard)
        for name, sources in sources_of(shards, loaded).items():
            served, expected = combined(shards[name]), combined([loaded[source] for source in sources])
            if served.dtype == expected.dtype:
                # Workers either divide a weight, or each has all of it.
                agrees = served.bits == expected.bits or set(shards[name]) == {expected}
                kind = re.sub(r"\.\d+\.", ".", name), served.size, expected.size
                yield _Comparison(name, kind, served, expected, agrees)


def _with_fused_experts(weights: Fingerprints) -> Fingerprints:
    """Most files have an expert's two input matrices apart, which the learner has in one."""
    parts = defaultdict(list)
    for name, weight in weights.items():
        parts[expert_name(name)].append(weight)
    return {name: combined(weights_of_name) for name, weights_of_name in parts.items()}
