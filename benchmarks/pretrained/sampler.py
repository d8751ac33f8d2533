"""The lab's sampler for the study: it computes each prefix once, and evaluates without sampling noise."""

from collections.abc import Iterable, Sequence
from itertools import islice
from typing import Any

import numpy as np
import torch
from benchmarks.lab.sampler import Row, Sampler, drawn
from benchmarks.sampler_app import Response
from torch import Tensor
from transformers import DynamicCache

Prefix = tuple[int, ...]
_AT_A_TIME = 34
"""Sequences in one tree. Attention costs the square of its size."""


class _Tree:
    """The keys and values of all prefixes so far, in a single row."""

    def __init__(self, model: Any) -> None:
        self._model, self._cache = model, DynamicCache()
        self._paths: dict[Prefix, list[int]] = {(): []}
        self._hidden = torch.empty(0, model.config.hidden_size)

    def logits(self, prefixes: Sequence[Prefix]) -> tuple[Tensor, list[int]]:
        """The logits after the distinct prefixes, and the row of each prefix in them."""
        new = []
        for prefix in prefixes:
            known = next(end for end in range(len(prefix), -1, -1) if prefix[:end] in self._paths)
            for end in range(known + 1, len(prefix) + 1):
                self._paths[prefix[:end]] = [*self._paths[prefix[: end - 1]], len(self._paths) - 1]
                new.append(prefix[:end])
        mask = torch.zeros(len(new), len(self._paths) - 1, dtype=torch.bool)
        for row, prefix in zip(mask, new, strict=True):
            row[self._paths[prefix]] = True
        if new:
            ids, positions = torch.tensor([(prefix[-1], len(prefix) - 1) for prefix in new]).T[:, None]
            output = self._model.model(ids, mask[None, None], positions, past_key_values=self._cache, use_cache=True)
            self._hidden = torch.cat([self._hidden, output.last_hidden_state[0]])
        nodes, rows = np.unique([self._paths[prefix][-1] for prefix in prefixes], return_inverse=True)
        return self._model.lm_head(self._hidden[nodes]), rows.tolist()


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
        tree, going = _Tree(self.model), list(range(len(rows)))
        for step in range(max_tokens):
            logits, places = tree.logits([(*rows[at].prompt, *responses[at].token_ids) for at in going])
            tokens = drawn(logits[places], temperature, numbers[going, step])
            logprobs = (logits / (temperature or 1.0)).log_softmax(-1)[places, tokens]
            for at, token, logprob in zip(going, tokens.tolist(), logprobs.tolist(), strict=True):
                responses[at].token_ids.append(token)
                responses[at].logprobs.append(logprob)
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
            logits, places = _Tree(self.model).logits([p + r[:end] for p, r in part for end in range(len(r) + 1)])
            logprobs, rows = logits.log_softmax(-1), iter(places)
            for _, response in part:
                *before_tokens, before_end = islice(rows, len(response) + 1)
                total = logprobs[before_tokens, list(response)].sum() + logprobs[before_end, ends].logsumexp(0)
                results.append(float(total.exp()))
        return results
