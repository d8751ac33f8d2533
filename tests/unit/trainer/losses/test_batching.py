"""Micro-batches: bounds, coverage, equal counts and balance; tensors: places and alignment in a row."""

from dataclasses import replace

import numpy as np
import pytest
import torch
from drawn_samples import training_sample
from hypothesis import given
from hypothesis import strategies as st
from token_batches import collate_tokens

from gvm_tasks.datatypes.samples import TrainingSample
from gvm_trainer.engine.packing import micro_batches
from gvm_trainer.losses.batching import collate

WIDTH = 4
"""So narrow that attention counts: a sequence of 48 tokens costs twice its length."""


def work(batch: list[int], lengths: list[int]) -> float:
    return sum(lengths[i] + lengths[i] ** 2 / (12 * WIDTH) for i in batch)


def test_four_sequences_on_two_ranks() -> None:
    assert micro_batches([3, 9, 4, 8], max_tokens=13, num_ranks=2, width=64) == [[[1, 0]], [[3, 2]]]


def test_a_sequence_longer_than_the_bound_is_alone() -> None:
    assert micro_batches([50, 5, 5], max_tokens=10, num_ranks=1, width=64) == [[[0], [1, 2]]]


def test_sequences_too_long_to_pair_get_one_micro_batch_each() -> None:
    (batches,) = micro_batches([6] * 1000, max_tokens=10, num_ranks=1, width=64)
    assert sorted(batches) == [[i] for i in range(1000)]


def test_fewer_sequences_than_ranks_leave_empty_micro_batches() -> None:
    assert sorted(micro_batches([4, 6], max_tokens=100, num_ranks=4, width=64)) == [[[]], [[]], [[0]], [[1]]]


def test_no_sequences_give_no_micro_batches() -> None:
    assert micro_batches([], max_tokens=10, num_ranks=2, width=64) == [[], []]


def test_one_long_sequence_outweighs_as_many_tokens_in_short_ones() -> None:
    """Attention grows with the square: 96 tokens in one cost 288, in twelve 112."""
    first, second = micro_batches([96] + [8] * 24, max_tokens=1000, num_ranks=2, width=WIDTH)
    assert first == [[0]] or second == [[0]]


@given(st.lists(st.integers(1, 60), max_size=60), st.integers(1, 200), st.integers(1, 5))
def test_micro_batches_cover_each_sequence_once_and_are_bounded_and_balanced(
    lengths: list[int], max_tokens: int, num_ranks: int
) -> None:
    ranks = micro_batches(lengths, max_tokens, num_ranks, width=WIDTH)
    batches = [batch for rank in ranks for batch in rank]
    assert sorted(i for batch in batches for i in batch) == list(range(len(lengths)))
    assert all(sum(lengths[i] for i in batch) <= max_tokens or len(batch) == 1 for batch in batches)
    assert len({len(rank) for rank in ranks}) == 1
    assert len(ranks) == num_ranks
    loads = [sum(work(batch, lengths) for batch in rank) for rank in ranks]
    assert max(loads) - min(loads) <= max((work(batch, lengths) for batch in batches), default=0) + 1e-6


@given(st.lists(st.integers(1, 60), min_size=1, max_size=60), st.integers(1, 200), st.integers(1, 5))
def test_micro_batches_are_few_and_empty_only_if_sequences_run_out(
    lengths: list[int], max_tokens: int, num_ranks: int
) -> None:
    ranks = micro_batches(lengths, max_tokens, num_ranks, width=WIDTH)
    batches = [batch for rank in ranks for batch in rank]
    num_empty = sum(not batch for batch in batches)
    assert num_empty < num_ranks
    if num_empty:
        assert all(len(batch) <= 1 for batch in batches)
    # No two would fit into one, or else there are as few as ranks allow; so they are half full on average.
    assert len(batches) <= 2 * sum(min(length, max_tokens) for length in lengths) / max_tokens + num_ranks


@given(st.lists(st.integers(1, 60), max_size=60), st.integers(1, 200), st.integers(1, 5))
def test_padding_counts_where_the_model_needs_it(lengths: list[int], max_tokens: int, num_ranks: int) -> None:
    ranks = micro_batches(lengths, max_tokens, num_ranks, width=WIDTH, is_padded=True)
    batches = [batch for rank in ranks for batch in rank]
    assert sorted(i for batch in batches for i in batch) == list(range(len(lengths)))
    assert all(len(batch) * max(lengths[i] for i in batch) <= max_tokens for batch in batches if len(batch) > 1)
    assert len({len(rank) for rank in ranks}) == 1
    assert len(ranks) == num_ranks


def test_where_sequences_are_padded_similar_ones_are_together_and_no_rank_is_idle() -> None:
    lengths = [100, 1, 99, 2, 1, 98, 1, 97]
    (batches,) = micro_batches(lengths, max_tokens=400, num_ranks=1, width=64, is_padded=True)
    assert [sorted(batch) for batch in batches] == [[0, 2, 5, 7], [1, 3, 4, 6]]
    ranks = micro_batches([10] * 8, max_tokens=400, num_ranks=4, width=64, is_padded=True)
    assert [[len(batch) for batch in rank] for rank in ranks] == [[2]] * 4


@pytest.mark.parametrize(("max_tokens", "num_ranks"), [(0, 1), (10, 0)])
def test_bounds_below_one_are_refused(max_tokens: int, num_ranks: int) -> None:
    with pytest.raises(ValueError, match="must be 1 or more"):
        micro_batches([1], max_tokens, num_ranks, width=64)


def test_sequences_are_concatenated_with_positions_and_boundaries() -> None:
    batch = collate_tokens([((1, 2), (3, 4)), ((7,), ()), ((5,), (6,))])
    assert batch.input_ids.tolist() == [1, 2, 3, 4, 7, 5, 6]
    assert batch.positions.tolist() == [0, 1, 2, 3, 0, 0, 1]
    assert batch.sequences.tolist() == [0, 0, 0, 0, 1, 2, 2]
    assert batch.boundaries.tolist() == [0, 4, 5, 7]
    assert batch.boundaries.dtype == torch.int32
    assert batch.mask.int().tolist() == [[1, 1, 1, 1], [1, 0, 0, 0], [1, 1, 0, 0]]


def test_response_token_is_predicted_from_the_previous_position() -> None:
    batch = collate_tokens([((1, 2), (3, 4)), ((7,), ()), ((5,), (6,))])
    assert batch.contexts.tolist() == [1, 2, 5]
    assert batch.targets.tolist() == [3, 4, 6]
    assert batch.rows.tolist() == [0, 0, 2]


def test_each_response_token_has_its_logprobs_and_its_samples_weight() -> None:
    batch = collate([sample((1, 2), (3, 4), 0.5), sample((5,), (6,), 0.25)])
    assert batch.old_logprobs.tolist() == [-1.0, -2.0, -1.0]
    assert batch.rollout_logprobs.tolist() == [-1.5, -2.5, -1.5]
    assert batch.weights.tolist() == [0.5, 0.5, 0.25]
    assert batch.advantages.tolist() == [1.0, 1.0, 1.0]


def test_tokens_outside_the_loss_mask_are_context_only() -> None:
    masked = replace(
        sample((1, 2), (3, 4, 5, 6), 0.5),
        loss_mask=np.array([True, False, False, True]),
        advantages=np.array([1.0, 9.0, 9.0, -2.0]),
    )
    batch = collate([masked, sample((7,), (8,), 0.25)])
    assert batch.input_ids.tolist() == [1, 2, 3, 4, 5, 6, 7, 8]
    assert (batch.contexts.tolist(), batch.targets.tolist(), batch.rows.tolist()) == ([1, 4, 6], [3, 6, 8], [0, 0, 1])
    assert (batch.lengths.tolist(), batch.scored_lengths.tolist()) == ([6, 2], [2, 1])
    assert batch.old_logprobs.tolist() == [-1.0, -4.0, -1.0]
    assert batch.advantages.tolist() == [1.0, -2.0, 1.0]
    assert batch.weights.tolist() == [0.5, 0.5, 0.25]


def test_no_samples_give_one_token_and_no_response() -> None:
    batch = collate([])
    assert batch.input_ids.shape == (1,)
    assert [len(t) for t in (batch.targets, batch.rows, batch.old_logprobs, batch.weights)] == [0, 0, 0, 0]


def test_an_empty_prompt_is_refused() -> None:
    with pytest.raises(ValueError, match=r"sequences\[1\] has an empty prompt"):
        collate_tokens([((1,), (2,)), ((), (3,))])


def test_moving_a_batch_moves_all_tensors_except_lengths() -> None:
    moved = collate([sample((1, 2), (3,), 0.5)]).to("meta")
    places = (moved.positions, moved.boundaries, moved.contexts, moved.sequences)
    values = (moved.input_ids, moved.old_logprobs, moved.rollout_logprobs, moved.advantages, moved.weights)
    assert all(tensor.is_meta for tensor in (*places, *values))
    assert moved.lengths.tolist() == [3]


def sample(prompt: tuple[int, ...], response: tuple[int, ...], weight: float) -> TrainingSample:
    return training_sample(
        key=("p", "main", 0),
        prompt_token_ids=prompt,
        response_token_ids=response,
        old_logprobs=tuple(-1.0 - t for t in range(len(response))),
        rollout_logprobs=tuple(-1.5 - t for t in range(len(response))),
        advantage=1.0,
        weight=weight,
    )
