"""Compares a server's weights with the learner's, exactly, by their fingerprints.

This finds what log-probabilities cannot: a few updates move those by less than bfloat16 rounds them. With an adapter
the server computes its own weights, so the learner compares their inputs, and then the results with what vLLM holds.

Weights that vLLM converts or renames cannot be compared like that. For those, the server reports what has become of the
original ones from its files.
"""

import logging
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from torch import Tensor

from gvm_trainer.engine.fingerprint import Fingerprint, combined, fingerprints_of
from gvm_trainer.weight_sync.contract import Weights, WeightShape
from gvm_trainer.weight_sync.weight_names import common_name, expert_name, layer_of, of_all_experts, sources_of

logger = logging.getLogger(__name__)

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
    is_whole: bool
    """Whether the sources fill the weight. If not, a reload may leave anything in its padding."""


@dataclass(frozen=True, slots=True)
class Fingerprinted:
    """`Weights` that record a fingerprint of each weight as it is read."""

    weights: Weights
    fingerprints: Fingerprints

    def declared(self) -> list[WeightShape]:
        """See `Weights.declared`."""
        return self.weights.declared()

    async def read[T](self, use: Callable[[Iterator[tuple[str, Tensor]]], T], *, trained_only: bool = False) -> T:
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
    _comparable: defaultdict[int, set[_Kind]] = field(default_factory=lambda: defaultdict(set))
    """For each of a server's copies of the model. With data parallelism, only the first has gpt-oss's output bias."""

    def learn_layout(self, workers: Sequence[Worker], copy: int = 0) -> None:
        """Find out from a first sync which kinds of weights can be compared: those that agree in most layers.

        vLLM converts or repeats the others, for example if there are more workers than heads for keys. A kind that
        agreed before the sync is not converted, so a fault in all layers does not pass as a conversion.
        """
        comparisons = list(self._compare(workers))
        self._comparable[copy] |= _agreeing_kinds(comparisons)
        self._comparable[copy] |= _agreeing_kinds([each for each in self._compare_original(workers) if each.is_whole])
        num_served = len({name for worker in workers for name in _held(worker)})
        num_comparable = sum(comparison.kind in self._comparable[copy] for comparison in comparisons)
        logger.info("%d of a server's %d unquantised weights are compared after each sync", num_comparable, num_served)

    @property
    def can_compare(self) -> bool:
        """Whether the servers keep any weights as the learner does."""
        return any(self._comparable.values())

    def fault(self, workers: Sequence[Worker], copy: int = 0) -> str:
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
                    f"{wrong[0]} (if the model has changed on the hub, restart the servers)"
                )
        compared = {each.name: each.agrees for each in self._compare(workers) if each.kind in self._comparable[copy]}
        if wrong := [name for name, agrees in compared.items() if not agrees]:
            return f"{len(wrong)} of {len(compared)} weights are not the learner's, first {wrong[0]}"
        if lost := self._lost_weights(workers):
            return f"{len(lost)} weights that were not zero in the model's files are zero, first {lost[0]}"
        if changed := self._changed_without_cause(workers, copy):
            return (
                f"{len(changed)} weights are no longer those of the model's files, although the learner's still are, "
                f"first {changed[0]}"
            )
        return ""

    def _lost_weights(self, workers: Sequence[Worker]) -> list[str]:
        """The weights that have become zero, although the learner has sent no zeros that can explain it."""
        zeroed = {name for worker in workers for name in worker.get("zeroed", ())}
        if not zeroed:
            return []
        loaded, shards = self._loaded(workers), defaultdict(list)
        for worker in workers:
            for name, shard in _held(worker).items():
                shards[of_all_experts(name)].append(shard)
        sources = sources_of(shards, loaded)
        unmatched = loaded.keys() - {source for names in sources.values() for source in names}

        def may_be_zero(name: str) -> bool:
            if sources.get(name):
                return not any(loaded[source].bits for source in sources[name])
            return any(not loaded[other].bits for other in unmatched if layer_of(other) == layer_of(name))

        # With dummy weights at the start, a worker's share of a padded weight can become zero for good reasons.
        return sorted(name for name in zeroed if not (any(shard.bits for shard in shards[name]) or may_be_zero(name)))

    def _changed_without_cause(self, workers: Sequence[Worker], copy: int) -> list[str]:
        """The weights that have changed, although the learner has sent the very model that the server started with."""
        changed = {name for worker in workers for name in worker.get("changed", ())}
        if not changed or any(sent.bits for name, sent in self.sent.items() if name.endswith(".lora_B")):
            return []
        before = list(self._compare_original(workers))
        agreements = [each.agrees for each in before if each.kind in self._comparable[copy]]
        if not (agreements and all(agreements)):
            return []
        return sorted(changed - {of_all_experts(each.name) for each in before if not each.is_whole})

    def _other_base_weights(self, served: Fingerprints) -> list[str]:
        candidates = defaultdict(set)  # several if the files also have a draft model
        for name, (dtype, size, bits) in _with_fused_experts(served).items():
            candidates[common_name(name), dtype, size].add(bits)
        return [
            name
            for name, (dtype, size, bits) in self.base.items()
            if bits not in candidates.get((common_name(name), dtype, size), {bits})
        ]

    def _loaded(self, workers: Sequence[Worker]) -> Fingerprints:
        """What the last sync has given vLLM's loader."""
        return workers[0]["base"] | workers[0]["merged"] if self.base else self.sent

    def _compare(self, workers: Sequence[Worker]) -> Iterator[_Comparison]:
        return _comparisons(map(_held, workers), self._loaded(workers))

    def _compare_original(self, workers: Sequence[Worker]) -> Iterator[_Comparison]:
        without_adapter = workers[0]["base"] if self.base else self.sent
        return _comparisons((worker.get("original", {}) for worker in workers), without_adapter)


def _held(worker: Worker) -> Fingerprints:
    """A worker's weights. One with quantised weights reports no buffers."""
    return worker["parameters"] | worker.get("buffers", {})


def _comparisons(workers: Iterable[Fingerprints], loaded: Fingerprints) -> Iterator[_Comparison]:
    shards = defaultdict(list)
    for worker in workers:
        for name, shard in worker.items():
            shards[name].append(shard)
    for name, sources in sources_of(shards, loaded).items():
        served, expected = combined(shards[name]), combined([loaded[source] for source in sources])
        if served.dtype == expected.dtype:
            # Workers either divide a weight, or each has all of it.
            agrees = served.bits == expected.bits or set(shards[name]) == {expected}
            is_whole = expected.size in (served.size, shards[name][0].size)
            kind = re.sub(r"\.\d+\.", ".", name), served.size, expected.size
            yield _Comparison(name, kind, served, expected, agrees, is_whole)


def _agreeing_kinds(comparisons: Sequence[_Comparison]) -> set[_Kind]:
    votes: defaultdict[_Kind, int] = defaultdict(int)
    experts = {(of_all_experts(each.name), each.served.bits) for each in comparisons if ".experts." in each.name}
    for name, kind, served, expected, agrees, _ in comparisons:
        # Zeros agree in any layout. A weight that is smaller than its sources only shares a name with some of them.
        if expected.bits and served.size >= expected.size:
            # Experts in the wrong order are a fault, even if all layers have them so.
            votes[kind] += 1 if agrees or (of_all_experts(name), expected.bits) in experts else -1
    return {kind for kind, margin in votes.items() if margin > 0}


def _with_fused_experts(weights: Fingerprints) -> Fingerprints:
    """Most files have an expert's two input matrices apart, which the learner has in one."""
    parts = defaultdict(list)
    for name, weight in weights.items():
        parts[expert_name(name)].append(weight)
    return {name: combined(weights_of_name) for name, weights_of_name in parts.items()}
