"""Prefix trees against a set of all prefixes; packing that keeps groups together, within bounds and balanced."""

import numpy as np
from hypothesis import given
from hypothesis import strategies as st

from gvm_tasks.datatypes.samples import TokenSequence
from gvm_tasks.images.image import Image
from gvm_tasks.images.placement import PlacedImage, TokensWithImages
from gvm_trainer.engine.packing import micro_batches
from gvm_trainer.engine.prefix_packing import pack_groups
from gvm_trainer.losses.batching import collate_sequences
from gvm_trainer.losses.prefixes import PrefixTree


def sequence(prompt, response):
    prompt = prompt if isinstance(prompt, TokensWithImages) else tuple(prompt)
    return TokenSequence(prompt_token_ids=prompt, response_token_ids=np.array(response, np.int32))


def groups(num_groups, size, *, prompt, response, system=0):
    generator = np.random.default_rng(0)
    start = generator.integers(50_000, size=system).tolist()
    prompts = [start + generator.integers(50_000, size=prompt).tolist() for _ in range(num_groups)]
    return [sequence(p, generator.integers(50_000, size=response)) for p in prompts for _ in range(size)]


def packed(sequences, max_tokens, num_ranks=1):
    separate = micro_batches([sum(s.part_lengths) for s in sequences], max_tokens, num_ranks, width=1024)
    return pack_groups(sequences, separate, max_tokens=max_tokens, width=1024)


def num_computed(sequences, batch):
    return len(PrefixTree.of([sequences[i] for i in batch]).computed) if batch else 0


def test_the_tree_of_two_responses_to_one_prompt():
    tree = PrefixTree.of([sequence([1, 2], [3, 4]), sequence([1, 2], [5, 6])])
    assert tree.computed.tolist() == [0, 1, 2, 6]
    assert tree.nodes.tolist() == [0, 1, 2, -1, 0, 1, 3, -1]
    assert (tree.paths.tolist(), tree.branch_lengths, tree.path_lengths) == ([0, 1, 2, 0, 1, 3], [3, 1], [3, 3])


TOKENS = st.lists(st.sampled_from([1, 2, 256, 257]), min_size=1, max_size=6)
SEQUENCES = st.lists(st.builds(sequence, TOKENS, TOKENS), min_size=1, max_size=12)


@given(SEQUENCES)
def test_tokens_have_the_same_node_if_and_only_if_they_end_the_same_prefix(sequences):
    tree, batch = PrefixTree.of(sequences), collate_sequences(sequences)
    parts = [ids.tolist() for ids in batch.input_ids.split(batch.part_lengths.tolist())]
    prefixes = [tuple(part[: end + 1]) if end < len(part) - 1 else None for part in parts for end in range(len(part))]
    of_nodes = [prefixes[position] for position in tree.computed.tolist()]
    assert len(set(of_nodes)) == len(of_nodes)
    assert [of_nodes[node] if node >= 0 else None for node in tree.nodes.tolist()] == prefixes


def test_equal_placeholders_are_only_shared_for_equal_images():
    def with_image(digest):
        return TokensWithImages((1, 9, 9, 2), (PlacedImage(Image(digest, (8, 8), b""), 1, 3),))

    sequences = [sequence(prompt, [3]) for prompt in (with_image("a"), with_image("b"), with_image("a"), (1, 9, 9, 2))]
    assert len(PrefixTree.of(sequences).computed) == 1 + 3 * 3


def test_groups_stay_together_although_their_sequences_would_not_fit_separately():
    sequences = groups(8, 4, prompt=1000, response=100)
    ranks = packed(sequences, max_tokens=2048, num_ranks=2)
    assert [len(rank) for rank in ranks] == [4, 4]
    assert sorted(sorted(batch) for rank in ranks for batch in rank) == np.arange(32).reshape(8, 4).tolist()


def test_a_system_prompt_counts_once_in_each_micro_batch():
    sequences = groups(16, 4, system=30, prompt=5, response=5)
    assert [len(batch) for batch in packed(sequences, max_tokens=1024)[0]] == [64]


def test_a_group_is_divided_rather_than_leave_ranks_waiting():
    sequences = groups(3, 8, prompt=300, response=300)
    loads = [sum(num_computed(sequences, batch) for batch in rank) for rank in packed(sequences, 16_384, num_ranks=2)]
    assert max(loads) < 1.1 * min(loads)
    assert [len(rank[0]) for rank in packed(groups(1, 8, prompt=1000, response=300), 16_384, num_ranks=4)] == [2] * 4


def test_one_long_response_does_not_split_the_rest_of_its_group():
    sequences = groups(8, 16, prompt=2000, response=50)
    sequences[::16] = [sequence(first.prompt_token_ids, range(2200)) for first in sequences[::16]]
    assert len(packed(sequences, max_tokens=4400)[0]) <= 8 * 3


def test_groups_are_divided_among_more_ranks_than_there_are_groups():
    sequences = groups(3, 8, prompt=2000, response=100)
    ranks = packed(sequences, max_tokens=16_384, num_ranks=6)
    assert [[num_computed(sequences, batch) for batch in rank] for rank in ranks] == [[2000 + 4 * 99]] * 6


def test_a_batch_that_would_save_under_a_tenth_is_not_shared():
    assert packed(groups(8, 4, prompt=100, response=900), max_tokens=16_384) is None  # 7.5 %
    assert packed(groups(8, 4, prompt=200, response=800), max_tokens=16_384) is not None  # 15 %
    assert packed(groups(8, 1, prompt=1000, response=10), max_tokens=16_384) is None
    assert packed([], max_tokens=16_384) is None


@given(
    st.lists(st.builds(sequence, TOKENS.map(lambda ids: [7] * 9 + ids[:2]), TOKENS), max_size=30),
    st.integers(1, 60),
    st.integers(1, 4),
)
def test_every_sequence_is_packed_once_and_no_batch_computes_or_scores_too_much(sequences, max_tokens, num_ranks):
    ranks = packed(sequences, max_tokens, num_ranks) or [[[i] for i in range(len(sequences))]]
    assert len({len(rank) for rank in ranks}) == 1
    assert sorted(i for rank in ranks for batch in rank for i in batch) == list(range(len(sequences)))
    for batch in (batch for rank in ranks for batch in rank if len(batch) > 1):
        assert num_computed(sequences, batch) <= max_tokens
        assert sum(len(sequences[i].response_token_ids) for i in batch) <= max_tokens
