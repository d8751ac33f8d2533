"""A faster sampler for a pretrained model with an adapter: it computes each prefix once."""

from collections.abc import Iterable, Sequence
from itertools import islice
from typing import Any

import numpy as np
import torch
from benchmarks.lab.sampler import Row, Sampler, drawn
from benchmarks.sampler_app import Response
from torch import Tensor
from torch.nn.functional import scaled_dot_product_attention
from torch.nn.utils.rnn import pad_sequence
from transformers import AttentionInterface
from transformers.integrations.sdpa_attention import sdpa_attention_forward

Prefix = tuple[int, ...]
_AT_A_TIME = 64
"""Tokens whose keys and values are gathered together, and sequences that are scored together."""


class _Tree:
    """The keys and values of all prefixes so far, for up to `capacity` tokens."""

    def __init__(self, model: Any, capacity: int) -> None:
        self._model, self._capacity = model, capacity
        self._paths: dict[Prefix, list[int]] = {(): []}
        self._hidden = torch.empty(capacity, model.config.hidden_size)
        self._cache: dict[int, Tensor] = {}

    def logits(self, prefixes: Sequence[Prefix]) -> tuple[Tensor, list[int]]:
        """The logits after the distinct prefixes, and the row of each prefix in them."""
        new, first = [], len(self._paths) - 1
        for prefix in prefixes:
            known = next(end for end in range(len(prefix), -1, -1) if prefix[:end] in self._paths)
            for end in range(known + 1, len(prefix) + 1):
                self._paths[prefix[:end]] = [*self._paths[prefix[: end - 1]], len(self._paths) - 1]
                new.append(prefix[:end])
        if new:
            paths = [torch.tensor(self._paths[prefix]) for prefix in new]
            self._new = slice(first, first + len(new))
            self._contexts = [
                pad_sequence(paths[at : at + _AT_A_TIME], True, -1) for at in range(0, len(new), _AT_A_TIME)
            ]
            ids, positions = torch.tensor([(prefix[-1], len(prefix) - 1) for prefix in new]).T[:, None]
            output = self._model.model(ids, position_ids=positions, use_cache=False, tree=self)
            self._hidden[self._new] = output.last_hidden_state[0]
        nodes, rows = np.unique([self._paths[prefix][-1] for prefix in prefixes], return_inverse=True)
        return self._model.lm_head(self._hidden[nodes]), rows.tolist()

    def attend(self, layer: int, query: Tensor, key: Tensor, value: Tensor, scale: float) -> Tensor:
        """Each new token attends to its own path. From [1, heads, tokens, d] to [1, tokens, heads, d]."""
        _, num_kv_heads, _, head_dim = key.shape
        if layer not in self._cache:
            self._cache[layer] = torch.empty(self._capacity, 2, num_kv_heads, head_dim)
        cache, outputs = self._cache[layer], []
        cache[self._new] = torch.cat([key, value]).permute(2, 0, 1, 3)
        grouped = torch.unflatten(query[0].transpose(0, 1), 1, (num_kv_heads, -1))
        for queries, nodes in zip(torch.split(grouped, _AT_A_TIME), self._contexts, strict=True):
            gathered = cache.index_select(0, nodes.clamp(min=0).flatten()).view(*nodes.shape, *cache.shape[1:])
            keys, values = gathered.permute(2, 0, 3, 1, 4)
            outputs.append(scaled_dot_product_attention(queries, keys, values, nodes[:, None, None] >= 0, scale=scale))
        return torch.cat(outputs).flatten(1, 2)[None]


def _attention(module: Any, *tensors: Any, tree: _Tree | None = None, **options: Any) -> tuple[Tensor, None]:
    if tree is None:
        return sdpa_attention_forward(module, *tensors, **options)
    query, key, value, _ = tensors
    return tree.attend(module.layer_idx, query, key, value, options["scaling"]), None


class _Linear(torch.nn.Module):
    """A frozen layer in oneDNN's layout, which is up to twice as fast for few tokens, and its adapter."""

    def __init__(self, layer: torch.nn.Linear) -> None:
        super().__init__()
        self._packed, self._bias = torch.ops.mkldnn._reorder_linear_weight(layer.weight.data, 32), layer.bias
        self.adapter: dict[str, Tensor] = {}

    def forward(self, x: Tensor) -> Tensor:
        """x (W + B A)ᵀ + b"""
        rows = x.flatten(0, -2)
        product: Tensor = torch.ops.mkldnn._linear_pointwise(rows, self._packed, self._bias, "none", [], "")
        if self.adapter:
            product.addmm_(rows @ self.adapter["lora_A"].T, self.adapter["lora_B"].T)
        return product.view(*x.shape[:-1], -1)


class TreeSampler(Sampler):
    """Samples from a model with full attention and an adapter, until one of the tokens `ends`."""

    def __init__(self, path: str, ends: set[int]) -> None:
        super().__init__(path, end=min(ends))
        self._ends = ends
        AttentionInterface.register("lab_tree", _attention)
        self.model.set_attn_implementation("lab_tree")
        for name, module in list(self.model.named_modules()):
            if isinstance(module, torch.nn.Linear):
                self.model.set_submodule(name, _Linear(module))

    def load(self, weights: Iterable[tuple[str, Tensor]], version: int) -> int:
        """Take the matrices of an adapter as policy `version`. Returns their size in bytes."""
        matrices = dict(weights)
        for name, matrix in matrices.items():
            layer, _, kind = name.rpartition(".")
            self.model.get_submodule(layer).adapter[kind] = matrix
        self.version = version
        return sum(matrix.nbytes for matrix in matrices.values())

    @torch.inference_mode()
    def draw(self, rows: Sequence[Row], *, max_tokens: int, temperature: float) -> list[Response]:
        """See `Sampler.draw`."""
        numbers = torch.from_numpy(np.stack([np.random.default_rng(row.seed).random(max_tokens) for row in rows]))
        responses = [Response([], [], is_finished=False) for _ in rows]
        tree, going = _Tree(self.model, sum(len(row.prompt) + max_tokens for row in rows)), list(range(len(rows)))
        for step in range(max_tokens):
            logits, places = tree.logits([(*rows[at].prompt, *responses[at].token_ids) for at in going])
            logprobs = (logits / (temperature or 1.0)).log_softmax(-1)
            for at, place in zip(going, places, strict=True):
                token = int(drawn(logits[place, None], temperature, numbers[at, step, None]))
                responses[at].token_ids.append(token)
                responses[at].logprobs.append(float(logprobs[place, token]))
                responses[at] = responses[at]._replace(is_finished=token in self._ends)
            if not (going := [at for at in going if not responses[at].is_finished]):
                break
        return responses

    @torch.inference_mode()
    def probabilities(self, pairs: Sequence[tuple[Prefix, Prefix]]) -> list[float]:
        """For each prompt and response, the probability at temperature 1 of that response and then any end token."""
        results: list[float] = []
        ends = sorted(self._ends)
        for start in range(0, len(pairs), _AT_A_TIME):
            part = pairs[start : start + _AT_A_TIME]
            tree = _Tree(self.model, sum(len(p + r) for p, r in part))
            logits, places = tree.logits([p + r[:end] for p, r in part for end in range(len(r) + 1)])
            logprobs, rows = logits.log_softmax(-1), iter(places)
            for _, response in part:
                *before_tokens, before_end = islice(rows, len(response) + 1)
                total = logprobs[before_tokens, list(response)].sum() + logprobs[before_end, ends].logsumexp(0)
                results.append(float(total.exp()))
        return results
