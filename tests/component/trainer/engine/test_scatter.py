"""Sequences are scattered to ranks without overlap, and their results return in the original order."""

import pickle
from collections.abc import Sequence
from dataclasses import replace
from typing import cast

import numpy as np
import pytest
import torch
from drawn_samples import allowed_of, named, rollout_of

from gvm_tasks.datatypes.samples import TokenSequence, TrainingSample
from gvm_trainer.engine.gang import Gang, _pickle
from gvm_trainer.engine.measurements import ScoringBatch, collate_scoring
from gvm_trainer.engine.scatter import Shard, scatter
from gvm_trainer.losses.batching import collate

SEQUENCES = [TokenSequence(prompt_token_ids=(i,), response_token_ids=np.full(i, i, np.int32)) for i in range(1, 6)]
COEFFICIENTS = np.arange(10.0).reshape(5, 2)


class Ranks:
    """Three ranks, one at a time: the leader leaves the parts, the others find theirs."""

    size, rank = 3, 0

    def __init__(self) -> None:
        self.parts: Sequence[object] = ()

    @property
    def is_leader(self) -> bool:
        return self.rank == 0

    def scatter(self, parts: Sequence[object] | None) -> object:
        self.parts = parts or self.parts
        return pickle.loads(_pickle(self.parts[self.rank]))


def shards(sequences: list[TokenSequence], max_tokens: int) -> list[Shard[ScoringBatch]]:
    ranks, rank_shards = Ranks(), []
    for rank in range(ranks.size):
        ranks.rank = rank
        rank_shards.append(
            scatter(
                cast(Gang, ranks),
                sequences if ranks.is_leader else [],
                collate_scoring,
                COEFFICIENTS.take(range(len(sequences)), 0, mode="wrap"),
                max_tokens=max_tokens,
                width=64,
                shares_prefixes=True,
            )
        )
    return rank_shards


def test_every_sequence_goes_to_one_rank_with_its_coefficient() -> None:
    leader, *others = shards(SEQUENCES, max_tokens=7)
    assert {len(shard) for shard in (leader, *others)} == {1}
    rows = [batch for shard in (leader, *others) for batch in shard]
    ids = torch.cat([batch.input_ids[batch.positions == 0] for batch in rows])
    assert leader.in_order(ids.tolist()) == [1, 2, 3, 4, 5]
    assert leader.in_order(torch.cat([batch.coefficients for batch in rows]).tolist()) == COEFFICIENTS.tolist()
    assert [shard.order for shard in others] == [(), ()], "the leader alone knows"


def test_ranks_without_a_sequence_get_a_filler_that_leaves_no_trace() -> None:
    leader, *others = shards(SEQUENCES[:1], max_tokens=7)
    assert [[len(batch.targets) for batch in shard] for shard in (leader, *others)] == [[1], [0], [0]]
    assert leader.in_order(["own", "filler", "filler"]) == ["own"]
    assert shards([], max_tokens=7)[0].in_order(["filler"] * 3) == []


def test_a_training_sample_travels_as_its_token_ids_and_log_probabilities() -> None:
    rollout = rollout_of("accepted", token_ids=range(10_000), logprobs=[-0.5] * 10_000)
    rollout = replace(rollout, loss_mask=np.broadcast_to(True, 10_000))
    sample = TrainingSample.of(named("a"), rollout, advantage=0.1, weight=1.0)
    sent = _pickle(sample)
    assert len(sent) < 8.1 * 10_000
    for name, tensor in vars(collate([pickle.loads(sent)])).items():
        expected = getattr(collate([sample]), name)
        assert torch.equal(tensor, expected) if isinstance(tensor, torch.Tensor) else tensor == expected, name


@pytest.mark.parametrize("max_tokens", [50, 1000])
def test_the_counted_tokens_are_those_that_the_ranks_compute(max_tokens: int) -> None:
    sequences = [replace(s, prompt_token_ids=(*range(100), at % 3)) for at, s in enumerate(2 * SEQUENCES)]
    sequences[-1] = replace(sequences[-1], starts=(2,), loss_mask=np.array([1, 1, 0, 1, 1], bool))
    ranks = shards(sequences, max_tokens)
    computed = sum(len(batch.computed(batch.input_ids)) for shard in ranks for batch in shard if len(batch.targets))
    assert sum(ranks[0].num_computed) == computed
    assert computed // 100 == (10 if max_tokens == 50 else 3), "each micro-batch has the template once"


def test_each_rank_gets_the_allowed_tokens_of_its_own_sequences() -> None:
    """Sequence i has a forced token, and then a choice between i and 0 at each of the others."""
    constrained = [
        replace(each, allowed=allowed_of([(i,), *[(0, i)] * (i - 1)], num_vocab=8))
        for i, each in enumerate(SEQUENCES, start=1)
    ]
    batches = [batch for shard in shards(constrained, max_tokens=7) for batch in shard if len(batch.targets)]
    assert sum(len(batch.targets) for batch in batches) == 10
    for batch in batches:
        allowed = [(~row).nonzero()[:, 0].tolist() for row in batch.masks.excludes(torch.arange(8))]
        assert allowed == [[0, target] for target in batch.targets.tolist()]
