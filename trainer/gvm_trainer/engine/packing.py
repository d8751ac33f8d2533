"""Packs sequences into micro-batches of limited size, equally many for every rank."""

from bisect import bisect_left
from collections.abc import Sequence
from heapq import heappush, heapreplace

Packing = list[list[list[int]]]
"""Indices of sequences, by rank and micro-batch."""


def micro_batches(
    lengths: Sequence[int], max_tokens: int, num_ranks: int, *, width: int, is_padded: bool = False
) -> Packing:
    """Indices of sequences by rank and micro-batch: as few micro-batches as possible, equally many and similar for all.

    A micro-batch has at most `max_tokens` tokens, unless it is a single longer sequence. The work of two ranks differs
    by at most the largest micro-batch, and their j-th micro-batches are similar, because ranks wait for one another. If
    there are fewer sequences than ranks, some micro-batches are empty.

    Args:
        width: the model's hidden size, see `sequence_work`.
        is_padded: whether the model pads a micro-batch to its longest sequence. Padding then counts as tokens, and
            sequences of similar lengths are put together.

    Example:
        micro_batches([3, 9, 4, 8], max_tokens=12, num_ranks=2, width=64) == [[[1, 0]], [[3, 2]]]

    Raises:
        ValueError: `max_tokens` or `num_ranks` is below 1.
    """
    if max_tokens < 1 or num_ranks < 1:
        raise ValueError(f"max_tokens {max_tokens} and num_ranks {num_ranks}: both must be 1 or more")
    work = [sequence_work(length, width) for length in lengths]
    if is_padded:
        return _assign_to_ranks(_pack_by_length(lengths, max_tokens, num_ranks), work, num_ranks)
    return balanced(lengths, work, max_tokens, num_ranks)


def balanced(
    lengths: Sequence[int], work: Sequence[float], max_tokens: int, num_ranks: int, *, at_least: int = 0
) -> Packing:
    """Like `micro_batches` without padding, for items whose work is given. Makes `at_least` batches or more."""
    fewest = max(-(-sum(min(length, max_tokens) for length in lengths) // max_tokens), at_least)
    while True:
        count = -(-fewest // num_ranks) * num_ranks
        batches = _pack_by_work(lengths, work, max_tokens, count)
        if len(batches) == count:
            return _assign_to_ranks(batches, work, num_ranks)
        fewest = len(batches)  # some did not fit, so distribute all of them again over more batches


def sequence_work(length: int, width: int) -> float:
    """Cost of a sequence including attention, in tokens without attention.

    In a layer a token costs two operations for each of about 12·width² weights, and 4·width for each token it attends
    to, which is half of the sequence on average.
    """
    return length + length**2 / (12 * width)


def _pack_by_work(lengths: Sequence[int], work: Sequence[float], max_tokens: int, count: int) -> list[list[int]]:
    """Longest first, each into the batch with the least work so far, or into a new one if that is full."""
    batches: list[list[int]] = [[] for _ in range(count)]
    tokens = [0] * count
    least = [(0.0, at) for at in range(count)]  # a heap
    for i in sorted(range(len(lengths)), key=lambda i: (-lengths[i], i)):
        load, at = least[0]
        if tokens[at] and tokens[at] + lengths[i] > max_tokens:
            load, at = 0.0, len(batches)
            batches.append([])
            tokens.append(0)
            heappush(least, (load, at))
        batches[at].append(i)
        tokens[at] += lengths[i]
        heapreplace(least, (load + work[i], at))
    return batches


def _pack_by_length(lengths: Sequence[int], max_tokens: int, num_ranks: int) -> list[list[int]]:
    """Sequences of similar lengths together, within the smallest limit that needs no more micro-batches."""
    order = sorted(range(len(lengths)), key=lambda i: (-lengths[i], i))

    def pack_within(limit: int) -> list[list[int]]:
        batches: list[list[int]] = []
        for i in order:
            if batches and (len(batches[-1]) + 1) * lengths[batches[-1][0]] <= limit:
                batches[-1].append(i)
            else:
                batches.append([i])
        return batches

    most = -(-len(pack_within(max_tokens)) // num_ranks) * num_ranks
    batches = pack_within(bisect_left(range(max_tokens), True, key=lambda limit: len(pack_within(limit)) <= most))
    return batches + [[] for _ in range(most - len(batches))]


def _assign_to_ranks(batches: Sequence[list[int]], work: Sequence[float], num_ranks: int) -> Packing:
    """In rounds of `num_ranks` batches, largest first: a round's largest goes to the rank with least work so far."""
    ranks: Packing = [[] for _ in range(num_ranks)]
    loads = [0.0] * num_ranks
    sized = sorted(((sum(work[i] for i in batch), batch) for batch in batches), key=lambda pair: -pair[0])
    for start in range(0, len(sized), num_ranks):
        by_load = sorted(range(num_ranks), key=lambda rank: loads[rank])
        for rank, (size, batch) in zip(by_load, sized[start : start + num_ranks], strict=True):
            ranks[rank].append(batch)
            loads[rank] += size
    return ranks
