"""The branches of a prefix tree in the forms that attention kernels take. All layers of a forward pass share them."""

import math
from collections import defaultdict
from functools import cached_property
from itertools import accumulate
from typing import NamedTuple

import torch
from torch import Tensor

from gvm_trainer.losses.prefixes import PrefixTree
from gvm_trainer.losses.transfer import send

_LENGTH_RATIO = 1.25
"""Lengths within this factor of each other are padded to the same length."""
_SHORT = 16
"""All lengths up to this one are also padded to the same length."""


class PaddedBranches(NamedTuple):
    """Batches of branches with similar lengths, one after the other. Each is padded by repeating its last node."""

    queries: Tensor
    """The node of each query."""
    keys: Tensor
    """The node of each key."""
    outputs: Tensor
    """[M]: the query that gives each node its result."""
    query_shapes: list[tuple[int, int]]
    """For each batch, the number of branches and their length."""
    key_shapes: list[tuple[int, int]]
    query_positions: list[Tensor | None]
    """For each batch, [count, 1, length]: the position of each query in its path. None if they begin at the root."""


class Branches:
    """The branches of `tree`."""

    def __init__(self, tree: PrefixTree) -> None:
        self.tree = tree
        self.longest, self.longest_path = max(tree.branch_lengths), max(tree.path_lengths)
        self.boundaries, self.path_boundaries = (
            send(torch.tensor([0, *accumulate(lengths)], dtype=torch.int32), tree.paths.device)
            for lengths in (tree.branch_lengths, tree.path_lengths)
        )
        self._masks: dict[int | None, list[Tensor | None]] = {}

    @cached_property
    def padded(self) -> PaddedBranches:
        """The branches for kernels that only take batches of one length.

        A branch that is at least half of its path takes all of the path as queries. Causal kernels skip half of the
        products, so that is no more work, and needs no mask.
        """
        tree, device = self.tree, self.tree.paths.device
        batches: defaultdict[tuple[int, int], list[int]] = defaultdict(list)
        for index, (length, path_length) in enumerate(zip(tree.branch_lengths, tree.path_lengths, strict=True)):
            batches[0 if 2 * length >= path_length else _size_class(length), _size_class(path_length)].append(index)
        path_starts = torch.tensor([0, *accumulate(tree.path_lengths)], device=device)
        queries, keys, is_result, query_positions = [], [], [], []
        for (branch_class, _), indices in batches.items():
            ends = torch.tensor([[tree.path_lengths[i]] for i in indices], device=device)
            starts = ends - torch.tensor([[tree.branch_lengths[i]] for i in indices], device=device)
            key_places = torch.arange(max(tree.path_lengths[i] for i in indices), device=device)
            query_places = (
                starts + key_places[: max(tree.branch_lengths[i] for i in indices)] if branch_class else key_places
            )
            queries.append(tree.paths[path_starts[indices, None] + query_places.minimum(ends - 1)])
            keys.append(tree.paths[path_starts[indices, None] + key_places.minimum(ends - 1)])
            is_result.append(((starts <= query_places) & (query_places < ends)).flatten())
            query_positions.append(query_places.minimum(ends - 1)[:, None] if branch_class else None)
        all_queries, results = torch.cat([q.flatten() for q in queries]), torch.cat(is_result).nonzero()[:, 0]
        return PaddedBranches(
            queries=all_queries,
            keys=torch.cat([k.flatten() for k in keys]),
            outputs=results[all_queries[results].argsort()],
            query_shapes=[(len(q), q.shape[1]) for q in queries],
            key_shapes=[(len(k), k.shape[1]) for k in keys],
            query_positions=query_positions,
        )

    def masks(self, window: int | None, dtype: torch.dtype) -> list[Tensor | None]:
        """The mask of each padded batch, or None if causal attention needs none."""
        if window not in self._masks:
            self._masks[window] = []
            for positions, (_, length) in zip(self.padded.query_positions, self.padded.key_shapes, strict=True):
                if positions is None and window is not None and length > window:
                    positions = torch.arange(length, device=self.tree.paths.device)
                self._masks[window].append(None if positions is None else causal_mask(positions, length, window, dtype))
        return self._masks[window]


def causal_mask(positions: Tensor, num_keys: int, window: int | None, dtype: torch.dtype) -> Tensor:
    """[…, num_keys]: 0 where a query at one of `positions` […] sees a key, and −∞ elsewhere."""
    keys, queries = torch.arange(num_keys, device=positions.device), positions[..., None]
    is_hidden = (keys > queries) | (keys <= queries - (window or num_keys))
    return torch.zeros_like(is_hidden, dtype=dtype).masked_fill_(is_hidden, -torch.inf)


def _size_class(length: int) -> int:
    """A number above 0 that is equal for similar lengths."""
    return math.ceil(math.log(max(length, _SHORT), _LENGTH_RATIO))
