"""Attention of tokens in a tree to their ancestors. It reads the cache in place, which torch's kernels cannot do."""

import numba  # type: ignore[import-untyped]  # has no type hints
import numpy as np


@numba.njit(fastmath=True, cache=True)  # type: ignore[untyped-decorator]  # numba
def attend_to_ancestors(queries: np.ndarray, cache: np.ndarray, parents: np.ndarray, first: int) -> np.ndarray:
    """The outputs [tokens, heads, d] for the scaled queries of the nodes from `first` on.

    `cache` is [nodes, key and value, shared heads, d]. A root's parent is -1.
    """
    num_tokens, num_heads, width = queries.shape
    group = num_heads // cache.shape[2]
    outputs = np.zeros_like(queries)
    for token in range(num_tokens):
        path = [first + token]
        while parents[path[-1]] >= 0:
            path.append(parents[path[-1]])
        weights = np.empty((num_heads, len(path)), np.float32)
        for position, node in enumerate(path):
            for head in range(num_heads):
                query, key, score = queries[token, head], cache[node, 0, head // group], np.float32(0)
                for at in range(width):
                    score += query[at] * key[at]
                weights[head, position] = score
        for row in weights:
            row[:] = np.exp(row - row.max())
            row /= row.sum()
        for position, node in enumerate(path):
            for head in range(num_heads):
                output, value, weight = outputs[token, head], cache[node, 1, head // group], weights[head, position]
                for at in range(width):
                    output[at] += weight * value[at]
    return outputs
