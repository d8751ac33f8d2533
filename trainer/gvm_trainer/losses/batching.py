"""Converts the sequences of a micro-batch to tensors.

Ranks make collective calls once per micro-batch, so a rank without samples trains on a batch without responses.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any, Self

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor

from gvm_tasks.datatypes.constraint import join_allowed
from gvm_tasks.datatypes.samples import TokenSequence, TrainingSample
from gvm_tasks.images.placement import PlacedImage, placed_in
from gvm_trainer.losses.prefixes import PrefixTree, select_rows
from gvm_trainer.losses.token_masks import TokenMasks
from gvm_trainer.losses.transfer import send

_NO_SEQUENCE = TokenSequence(prompt_token_ids=(0,), response_token_ids=np.empty(0, np.int32))
"""Stands in for a batch without sequences, because models need at least one token."""


@dataclass(frozen=True, kw_only=True)
class TokenBatch:
    """B sequences, one after the other in a single row of N tokens. R of them are in the loss mask.

    Lengths stay on the CPU, because shapes depend on them. Everything else is on one device.

    Example: prompts (1, 2) and (5,) with responses (3, 4) and (6,) have
        input_ids 1 2 3 4 5 6, positions 0 1 2 3 0 1, boundaries 0 4 6, contexts 1 2 4, targets 3 4 6, rows 0 0 1
    """

    input_ids: Tensor
    """[N] int64"""
    contexts: Tensor
    """[R] int64: the loss mask, as the position in the row of the token that predicts each token in it."""
    lengths: Tensor
    """[B] int64: tokens of prompt and response."""
    part_lengths: Tensor
    """[P] int64: the same, unless a sequence has parts that do not attend to each other (`TokenSequence.starts`)."""
    scored_lengths: Tensor
    """[B] int64: tokens in the loss mask."""
    images: tuple[PlacedImage, ...] = ()
    """The images of all prompts, with their places in the row."""
    prefixes: PrefixTree | None = None
    """The tokens that the model computes, if shared prefixes are computed once. Without it, that is the whole row."""
    masks: TokenMasks | None = None
    """What constraints allowed at the R tokens; None is everything."""

    def to(self, device: torch.device | str) -> Self:
        """The same batch on another device."""
        values = {name: getattr(self, name) for name in self.__dataclass_fields__ if not name.endswith("lengths")}
        moved: dict[str, Any] = {name: send(v, device) for name, v in values.items() if isinstance(v, Tensor)}
        prefixes, masks = self.prefixes and self.prefixes.to(device), self.masks and self.masks.to(device)
        return replace(self, **moved, prefixes=prefixes, masks=masks)

    def computed(self, values: Tensor) -> Tensor:
        """From a value for each of the N tokens, the values of the tokens that the model computes."""
        return values if self.prefixes is None else values[self.prefixes.computed]

    def at_contexts(self, hidden: Tensor) -> Tensor:
        """From the hidden states of the computed tokens, the R states that predict the tokens in the loss mask."""
        if self.prefixes is None:
            return hidden.index_select(0, self.contexts)
        return select_rows(hidden, self.prefixes.nodes[self.contexts])

    @cached_property
    def positions(self) -> Tensor:
        """[N] position of each token in its part."""
        starts = (self.part_lengths.cumsum(0) - self.part_lengths).repeat_interleave(self.part_lengths)
        return send(torch.arange(len(starts)) - starts, self.input_ids.device)

    @cached_property
    def boundaries(self) -> Tensor:
        """[P+1] int32: where each part begins, and where the last one ends."""
        ends = self.part_lengths.cumsum(0)
        return send(torch.cat([ends.new_zeros(1), ends]).int(), self.input_ids.device)

    @cached_property
    def targets(self) -> Tensor:
        """[R] the tokens in the loss mask."""
        return self.input_ids[self.contexts + 1]

    @cached_property
    def sequences(self) -> Tensor:
        """[N] the sequence that each token belongs to."""
        return send(torch.arange(len(self.lengths)).repeat_interleave(self.lengths), self.input_ids.device)

    @cached_property
    def rows(self) -> Tensor:
        """[R] the sequence that each token in the loss mask belongs to."""
        return self.sequences[self.contexts]

    @cached_property
    def mask(self) -> Tensor:
        """[P, L] bool: which positions hold tokens if the parts are padded on the right."""
        return (torch.arange(int(self.part_lengths.max())) < self.part_lengths[:, None]).to(self.input_ids.device)


@dataclass(frozen=True, kw_only=True)
class TrainingBatch(TokenBatch):
    """Training samples as tensors. Each token in the loss mask has its advantage and its sample's weight."""

    old_logprobs: Tensor
    """[R] float32"""
    rollout_logprobs: Tensor
    """[R], the same for the servers that sampled the responses."""
    advantages: Tensor
    """[R] float32"""
    weights: Tensor
    """[R] float32"""
    is_replayed: Tensor = field(default_factory=lambda: torch.zeros(1, dtype=torch.bool))
    """[B] bool, or [1] for all."""
    teacher_logprobs: Tensor = field(default_factory=lambda: torch.zeros(0))
    """[R] float32, or empty without a teacher on a server."""


def collate_sequences(sequences: Sequence[TokenSequence]) -> TokenBatch:
    """Sequences as a batch. Without sequences it has one token and no response.

    Raises:
        ValueError: a prompt is empty, so nothing predicts the response's first token.
    """
    return TokenBatch(**token_tensors(sequences))


def collate(samples: Sequence[TrainingSample]) -> TrainingBatch:
    """Training samples as a batch. Without samples it has one token and no response."""
    is_scored = _concatenate((s.is_scored for s in samples), np.bool_)
    columns: dict[str, Iterable[NDArray[Any]]] = {
        "old_logprobs": (s.old_logprobs for s in samples),
        "rollout_logprobs": (s.rollout_logprobs for s in samples),
        "advantages": (s.advantages for s in samples),
        "weights": (np.broadcast_to(s.weight, len(s.response_token_ids)) for s in samples),
    }
    if scored := [s.teacher_logprobs for s in samples if s.teacher_logprobs is not None]:
        columns["teacher_logprobs"] = scored
    floats: dict[str, Any] = {
        name: torch.from_numpy(_concatenate(c, np.float32)[is_scored]) for name, c in columns.items()
    }
    return TrainingBatch(
        **token_tensors(samples),
        **floats,
        is_replayed=torch.tensor([s.is_replayed for s in samples] or [False]),
    )


def token_tensors(sequences: Sequence[TokenSequence]) -> dict[str, Any]:
    """The fields of a `TokenBatch`, see `collate_sequences`."""
    tokens, in_mask, part_lengths, scored_lengths = [], [], [], []
    lengths: list[int] = []
    images: list[PlacedImage] = []
    for i, sequence in enumerate(sequences or [_NO_SEQUENCE]):
        prompt, is_scored = sequence.prompt_token_ids, sequence.is_scored
        if not prompt:
            raise ValueError(f"sequences[{i}] has an empty prompt: give it at least one token, as a BOS")
        if 0 in sequence.starts:
            prompt = ()
        images += [
            PlacedImage(image, sum(lengths) + start, sum(lengths) + end) for image, start, end in placed_in(prompt)
        ]
        part_lengths += sequence.part_lengths
        tokens += [np.asarray(tuple(prompt)), sequence.response_token_ids]
        in_mask += [np.zeros(len(prompt), np.bool_), is_scored]
        lengths.append(len(prompt) + len(is_scored))
        scored_lengths.append(np.count_nonzero(is_scored))
    return {
        "input_ids": torch.from_numpy(_concatenate(tokens, np.int64)),
        "contexts": torch.from_numpy(np.flatnonzero(_concatenate(in_mask, np.bool_)) - 1),
        "lengths": torch.tensor(lengths),
        "part_lengths": torch.tensor(part_lengths),
        "scored_lengths": torch.tensor(scored_lengths),
        "images": tuple(images),
        "masks": _masks(sequences),
    }


def _masks(sequences: Sequence[TokenSequence]) -> TokenMasks | None:
    allowed = join_allowed((len(sequence.response_token_ids), sequence.allowed) for sequence in sequences)
    if allowed is None:
        return None
    is_scored = _concatenate((sequence.is_scored for sequence in sequences), np.bool_)
    return TokenMasks.of(allowed[is_scored])


def _concatenate(arrays: Iterable[NDArray[Any]], dtype: type[np.generic]) -> NDArray[Any]:
    return np.concatenate([np.empty(0, dtype), *arrays], dtype=dtype, casting="unsafe")
