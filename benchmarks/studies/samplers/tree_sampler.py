"""A faster sampler for a pretrained model. It computes each prefix once, and several tokens per pass if it has drafts.

A draft only says which prefixes to compute ahead. It never changes what is drawn.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, NamedTuple

import numpy as np
import torch
from benchmarks.studies.samplers.tree_attention import attend_to_ancestors
from tests.support.lab.sampler import Row, Sampler, drawn
from tests.support.lab.sampler_app import Response
from torch import Tensor
from torch.utils.hooks import RemovableHandle
from transformers import AttentionInterface
from transformers.integrations.sdpa_attention import sdpa_attention_forward

Prefix = tuple[int, ...]
_CAPACITY = 1 << 17
"""Tokens in a tree, which is cleared when it is full. Memory is only used as it fills."""
_MOST_ROWS = 128
"""More are drawn in parts, or the tree of an evaluation would take 5 GB with a model of 360M."""
_PASS_TOKENS = 384
_LIKELY = 1e-4
"""Only tokens above this probability are stored for a prefix. Drawing another one computes the logits again."""


class _Likely(NamedTuple):
    """The likely tokens after a prefix."""

    tokens: np.ndarray
    logprobs: np.ndarray
    cumulated: np.ndarray
    """The cumulative distribution of the whole vocabulary, at each of these tokens."""

    @classmethod
    def of(cls, logits: Tensor) -> _Likely:
        probabilities = logits.softmax(-1)
        cumulated = probabilities.cumsum(-1, dtype=torch.float64).numpy()
        tokens = np.flatnonzero(probabilities.numpy() > _LIKELY)
        return cls(tokens, np.log(probabilities.numpy()[tokens], dtype=float), cumulated[tokens] / cumulated[-1])

    def find(self, temperature: float, number: float) -> int | None:
        """The position of the token that `drawn` gives, unless it is an unlikely one."""
        if not temperature:
            return int(self.logprobs.argmax()) if len(self.tokens) else None
        at = int(self.cumulated.searchsorted(number, "right"))
        return at if at < len(self.tokens) and self.cumulated[at] - np.exp(self.logprobs[at]) <= number else None


class _Tree:
    """The keys, values and final hidden states of all prefixes so far."""

    def __init__(self, model: Any) -> None:
        self._model, self._hidden = model, torch.empty(_CAPACITY, model.config.hidden_size)
        self._parents = np.empty(_CAPACITY, np.int64)
        self._cache: dict[int, Tensor] = {}
        self.clear()

    def clear(self) -> None:
        """Forget all prefixes."""
        self._nodes: dict[Prefix, int] = {(): -1}

    def add(self, sequences: Sequence[Prefix]) -> None:
        """Compute those of their prefixes that are new."""
        new = self._unknown(sequences)
        if len(self._nodes) + len(new) > _CAPACITY:
            self.clear()
            new = self._unknown(sequences)
        for node, prefix in enumerate(new, len(self._nodes) - 1):
            self._nodes[prefix], self._parents[node] = node, self._nodes[prefix[:-1]]
        for start in range(0, len(new), _PASS_TOKENS):
            self._compute(new[start : start + _PASS_TOKENS])

    def logits(self, prefixes: Sequence[Prefix]) -> Tensor:
        """The logits after each prefix."""
        self.add(prefixes)
        logits: Tensor = self._model.lm_head(self._hidden[[self._nodes[prefix] for prefix in prefixes]])
        return logits

    def _unknown(self, sequences: Sequence[Prefix]) -> list[Prefix]:
        """Their prefixes that have no node, each once, and after its parent."""
        unknown: dict[Prefix, None] = {}
        for sequence in sequences:
            known = next(end for end in range(len(sequence), -1, -1) if sequence[:end] in self._nodes)
            unknown |= dict.fromkeys(sequence[:end] for end in range(known + 1, len(sequence) + 1))
        return list(unknown)

    def _compute(self, prefixes: Sequence[Prefix]) -> None:
        """One pass over the last tokens of prefixes whose nodes are consecutive."""
        self._new = slice(self._nodes[prefixes[0]], self._nodes[prefixes[-1]] + 1)
        ids, positions = torch.tensor([(prefix[-1], len(prefix) - 1) for prefix in prefixes]).T[:, None]
        output = self._model.model(ids, position_ids=positions, use_cache=False, tree=self)
        self._hidden[self._new] = output.last_hidden_state[0]

    def attend(self, layer: int, query: Tensor, key: Tensor, value: Tensor, scale: float) -> Tensor:
        """Each new token attends to its own path. From [1, heads, tokens, d] to [1, tokens, heads, d]."""
        if layer not in self._cache:
            self._cache[layer] = torch.empty(_CAPACITY, 2, key.shape[1], key.shape[3])
        self._cache[layer][self._new] = torch.cat([key, value]).permute(2, 0, 1, 3)
        queries = (scale * query[0].transpose(0, 1)).contiguous()
        outputs = attend_to_ancestors(queries.numpy(), self._cache[layer].numpy(), self._parents, self._new.start)
        return torch.from_numpy(outputs)[None]


def _attention(module: Any, *tensors: Any, tree: _Tree | None = None, **options: Any) -> tuple[Tensor, None]:
    if tree is None:
        return sdpa_attention_forward(module, *tensors, **options)
    query, key, value, _ = tensors
    return tree.attend(module.layer_idx, query, key, value, options["scaling"]), None


def _add_adapter(lora_a: Tensor, lora_b: Tensor, _: Any, inputs: tuple[Tensor], output: Tensor) -> None:
    output.flatten(0, -2).addmm_(inputs[0].flatten(0, -2) @ lora_a.T, lora_b.T)


class TreeSampler(Sampler):
    """Samples from a model with full attention, until one of the tokens `ends`. `draft` guesses the next tokens."""

    def __init__(self, path: str, ends: set[int], draft: Callable[[Prefix], Sequence[int]] = lambda _: ()) -> None:
        super().__init__(path, end=min(ends))
        AttentionInterface.register("lab_tree", _attention)
        self.model.set_attn_implementation("lab_tree")
        self.model.requires_grad_(False)
        self._adapters: dict[str, RemovableHandle] = {}
        self._ends, self._draft, self._tree = ends, draft, _Tree(self.model)
        self._likely: dict[float, dict[Prefix, _Likely]] = {}
        """By temperature and prefix."""

    def load(self, weights: Iterable[tuple[str, Tensor]], version: int) -> int:
        """See `Sampler.load`. An adapter is not merged, because rounding to bfloat16 would lose its small changes."""
        self._tree.clear()
        self._likely.clear()
        tensors = dict(weights)
        num_bytes = sum(tensor.nbytes for tensor in tensors.values())
        for layer in [name.removesuffix(".lora_A") for name in tensors if name.endswith(".lora_A")]:
            if layer in self._adapters:
                self._adapters[layer].remove()
            hook = partial(_add_adapter, tensors.pop(f"{layer}.lora_A"), tensors.pop(f"{layer}.lora_B"))
            self._adapters[layer] = self.model.get_submodule(layer).register_forward_hook(hook)
        super().load(tensors.items(), version)
        return num_bytes

    @torch.inference_mode()
    def draw(self, rows: Sequence[Row], *, max_tokens: int, temperature: float) -> list[Response]:
        """See `Sampler.draw`."""
        responses: list[Response] = []
        for start in range(0, len(rows), _MOST_ROWS):
            if start:
                self._tree.clear()
            responses += self._draw_together(rows[start : start + _MOST_ROWS], max_tokens, temperature)
        return responses

    def _draw_together(self, rows: Sequence[Row], max_tokens: int, temperature: float) -> list[Response]:
        known = self._likely.setdefault(temperature or 1.0, {})
        numbers = [np.random.default_rng(row.seed).random(max_tokens) for row in rows]
        responses = [Response([], [], is_finished=False) for _ in rows]
        while True:
            waiting: dict[Prefix, None] = {}
            for row, row_numbers, (tokens, logprobs, _) in zip(rows, numbers, responses, strict=True):
                while len(tokens) < max_tokens and self._ends.isdisjoint(tokens[-1:]):
                    if (prefix := (*row.prompt, *tokens)) not in known:
                        waiting[prefix] = None
                        break
                    token, logprob = self._next(prefix, known[prefix], temperature, row_numbers[len(tokens)])
                    tokens.append(token)
                    logprobs.append(logprob)
            if not waiting:
                return [r._replace(is_finished=r.token_ids[-1] in self._ends) for r in responses]
            drafted = {prefix: (*prefix, *self._draft(prefix)) for prefix in waiting}
            self._tree.add(list(drafted.values()))
            new = [whole[:end] for prefix, whole in drafted.items() for end in range(len(prefix), len(whole) + 1)]
            for start in range(0, len(new), _PASS_TOKENS):
                logits = self._tree.logits(part := new[start : start + _PASS_TOKENS])
                for prefix, row_logits in zip(part, logits, strict=True):
                    known[prefix] = _Likely.of(row_logits / (temperature or 1.0))

    def _next(self, prefix: Prefix, likely: _Likely, temperature: float, number: float) -> tuple[int, float]:
        """The token that `drawn` gives, and its log-probability."""
        if (at := likely.find(temperature, number)) is not None:
            return int(likely.tokens[at]), float(likely.logprobs[at])
        logits = self._tree.logits([prefix])
        token = int(drawn(logits, temperature, torch.tensor([number])))
        return token, float((logits / (temperature or 1.0)).log_softmax(-1)[0, token])
