"""Finds the prefixes that sequences have in common, so that the model computes each of them once.

A causal model's state at a token depends only on the tokens up to it. Sequences that begin alike, with a system prompt,
a group's prompt or an episode's history, therefore form a tree whose nodes are tokens.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import accumulate, pairwise
from typing import Self

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor

from gvm_tasks.datatypes.samples import TokenIds, TokenSequence
from gvm_tasks.images.image import Image
from gvm_tasks.images.placement import ModelInput, placed_in
from gvm_trainer.losses.transfer import send


@dataclass(frozen=True, kw_only=True)
class PrefixTree:
    """The M tokens that the model must compute for a row of N tokens, see `TokenBatch`.

    A part of a sequence contributes a *branch*: its tokens after those that another part has already, without its last
    token, which predicts nothing. The branches lie one after the other. Each attends to its whole path from the root.

    Example: the row 1 2 3 4 | 1 2 5 6 has the branches 1 2 3 and 5:
        computed 0 1 2 6, nodes 0 1 2 -1 0 1 3 -1, paths 0 1 2 0 1 3, branch_lengths 3 1, path_lengths 3 3
    """

    computed: Tensor
    """[M] int64: the position of each node in the row."""
    nodes: Tensor
    """[N] int64: the node that stands for each token of the row; -1 for the last token of a part."""
    paths: Tensor
    """[sum of path_lengths] int64: for each branch, the nodes from the root to its end."""
    branch_lengths: list[int]
    path_lengths: list[int]

    @classmethod
    def of(cls, sequences: Sequence[TokenSequence]) -> Self:
        """The tree of at least one sequence."""
        parts = [part for sequence_parts in comparable_parts(sequences) for part in sequence_parts]
        inputs = list(map(_inputs, parts))
        starts = [0, *accumulate(map(len, parts))]
        nodes = np.full(starts[-1], -1)
        computed, paths, path, num_nodes = [], [], nodes[:0], 0
        for index, num_shared in shared_lengths(inputs):
            start, length = starts[index], len(inputs[index])
            path = np.concatenate([path[:num_shared], num_nodes + np.arange(length - num_shared)])
            nodes[start : start + length] = path
            if num_shared < length:
                computed.append(np.arange(start + num_shared, start + length))
                paths.append(path)
                num_nodes += length - num_shared
        return cls(
            computed=torch.from_numpy(np.concatenate(computed)),
            nodes=torch.from_numpy(nodes),
            paths=torch.from_numpy(np.concatenate(paths)),
            branch_lengths=list(map(len, computed)),
            path_lengths=list(map(len, paths)),
        )

    def to(self, device: torch.device | str) -> Self:
        """The same tree on another device."""
        return replace(
            self, computed=send(self.computed, device), nodes=send(self.nodes, device), paths=send(self.paths, device)
        )


def computed_lengths(sequences: Sequence[TokenSequence]) -> list[int]:
    """How many nodes each sequence adds to their `PrefixTree`."""
    owned = [(owner, _inputs(part)) for owner, parts in enumerate(comparable_parts(sequences)) for part in parts]
    lengths = [0] * len(sequences)
    for index, num_shared in shared_lengths([inputs for _, inputs in owned]):
        owner, inputs = owned[index]
        lengths[owner] += len(inputs) - num_shared
    return lengths


def _inputs(part: TokenIds) -> TokenIds:
    return part[: max(len(part) - 1, 1)]


def expected_shared(prompts: Sequence[ModelInput], *, num_drawn: float) -> NDArray[np.float64]:
    """How many of each prompt's tokens another prompt has as well, on average, in a random batch of about `num_drawn`.

    So a template counts in full, and a document that two prompts in a thousand ask about hardly at all. Rounded.
    """
    sequences = [TokenSequence(prompt_token_ids=p, response_token_ids=np.empty(0, np.int32)) for p in prompts]
    in_order = shared_lengths([part for (part,) in comparable_parts(sequences)])
    p_absent, shared = max(1.0 - num_drawn / max(len(prompts), 1), 0.0), np.zeros(len(prompts))
    # The prompts with a prefix are neighbours in that order. The stack has each open prefix's length and first prompt.
    stack = [(0, 0)]
    for end, (_, common) in enumerate([*in_order[1:], (0, 0)], start=1):
        start = end - 1
        while stack[-1][0] > common:
            length, start = stack.pop()
            shared[start:end] += (length - max(common, stack[-1][0])) * (1.0 - p_absent ** (end - start - 1))
        if common > stack[-1][0]:
            stack.append((common, start))
    return shared[np.argsort([index for index, _ in in_order])].round()


def comparable_parts(sequences: Sequence[TokenSequence]) -> list[list[TokenIds]]:
    """The tokens of each sequence's parts, in which equal prefixes are equal inputs of the model.

    Different images can have the same placeholders, so the first is replaced by a negative number for the image.
    """
    numbers: dict[Image, int] = {}
    prompts: dict[int, TokenIds] = {}  # by identity: the samples of a group have one prompt, which is slow to convert
    parts = []
    for sequence in sequences:
        prompt = () if 0 in sequence.starts else sequence.prompt_token_ids
        if id(prompt) not in prompts:
            prompts[id(prompt)] = np.fromiter(prompt, np.int32, len(prompt))
            for image, start, _ in placed_in(prompt):
                prompts[id(prompt)][start] = -1 - numbers.setdefault(image, len(numbers))
        tokens = np.concatenate([prompts[id(prompt)], sequence.response_token_ids], dtype=np.int32)
        parts.append([tokens[start:end] for start, end in pairwise([0, *accumulate(sequence.part_lengths)])])
    return parts


def shared_lengths(parts: Sequence[TokenIds]) -> list[tuple[int, int]]:
    """The index of each part in sorted order, and how many of its first tokens any earlier part has too.

    In that order, no part has more in common with a part than its predecessor has.

    Example:
        shared_lengths([[1, 2, 5], [7], [1, 2, 3]]) == [(2, 0), (0, 2), (1, 0)]
    """
    order = sorted(range(len(parts)), key=lambda index: parts[index].tobytes())
    shared = [0, *(common_length(parts[before], parts[index]) for before, index in pairwise(order))]
    return list(zip(order, shared, strict=False))


def common_length(first: NDArray[np.int32], second: NDArray[np.int32]) -> int:
    """The length of the longest common prefix."""
    length = min(len(first), len(second))
    differences = (first[:length] != second[:length]).nonzero()[0]
    return int(differences[0]) if len(differences) else length


def select_rows(values: Tensor, rows: Tensor) -> Tensor:
    """`values[rows]`. The gradients of a repeated row are added in at least float32, because there may be hundreds."""
    return values.to(torch.promote_types(values.dtype, torch.float32)).index_select(0, rows).to(values.dtype)
