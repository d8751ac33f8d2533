"""A faster sampler for tiny models. All rows advance by one position per pass, and equal prefixes are computed once.

Prompts are read in the same passes, so nothing is padded. That only pays if they are short. The passes
bypass transformers' modules, whose overhead is more than half of the time at this size.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np
import torch
from benchmarks.lab.sampler import Row, Sampler, drawn
from benchmarks.sampler_app import Response
from torch import Tensor
from torch.nn.functional import linear, silu


class _Prefixes:
    """The keys and values of distinct prefixes of one length, in the first slots of a cache."""

    def __init__(self, config: Any, *, num_slots: int, num_positions: int) -> None:
        size = config.hidden_size // config.num_attention_heads
        self._cache = torch.empty(
            config.num_hidden_layers, 2, num_slots, config.num_key_value_heads, num_positions, size
        )
        self.length = 0

    def extend(self, parents: np.ndarray) -> np.ndarray:
        """The slots of the next prefixes, each of which goes on from the one in a slot of `parents` (ascending)."""
        stays = (np.diff(parents, prepend=-1) > 0) & (parents < len(parents))
        slots = parents.copy()
        slots[~stays] = np.setdiff1d(np.arange(len(parents)), parents[stays])
        if self.length and not stays.all():
            filled = self._cache[..., : self.length, :]
            filled[:, :, slots[~stays]] = filled[:, :, parents[~stays]]
        self.length += 1
        return slots

    def attend(self, layer: int, query: Tensor, key: Tensor, value: Tensor) -> Tensor:
        """The last token of each prefix attends to all of it. From [n, heads, d] to [n, heads · d]."""
        keys, values = self._cache[layer, :, : len(query), :, : self.length]
        keys[:, :, -1], values[:, :, -1] = key, value
        grouped = query.reshape(*key.shape[:2], -1, key.shape[2]) * key.shape[2] ** -0.5
        attended: Tensor = (grouped @ keys.mT).softmax(-1) @ values
        return attended.flatten(1)


class _Decoder:
    """One step of a Qwen2 model, with each norm's weight folded into the merged matrices that follow it."""

    def __init__(self, model: Any, num_positions: int) -> None:
        self._model, self._config, self._layers = model, model.config, []
        for layer in model.model.layers:
            attention, mlp = layer.self_attn, layer.mlp
            inputs = (attention.q_proj, attention.k_proj, attention.v_proj)
            qkv = torch.cat([each.weight for each in inputs]) * layer.input_layernorm.weight
            gate_up = torch.cat([mlp.gate_proj.weight, mlp.up_proj.weight]) * layer.post_attention_layernorm.weight
            bias = torch.cat([each.bias for each in inputs])
            self._layers.append((qkv, bias, attention.o_proj.weight.T, gate_up, mlp.down_proj.weight.T))
        self._cos, self._sin = model.model.rotary_emb(torch.empty(0), torch.arange(num_positions)[None])

    def logits(self, prefixes: _Prefixes, last_tokens: np.ndarray) -> Tensor:
        """The logits after each prefix, by slot."""
        num_heads, num_kv_heads = self._config.num_attention_heads, self._config.num_key_value_heads
        cos, sin = self._cos[0, prefixes.length - 1], self._sin[0, prefixes.length - 1]
        half = len(cos) // 2
        signed_sin = torch.cat([-sin[:half], sin[half:]])
        hidden = self._model.model.embed_tokens.weight[last_tokens]
        for number, (qkv, bias, output, gate_up, down) in enumerate(self._layers):
            heads = linear(self._normed(hidden), qkv, bias).view(len(hidden), -1, len(cos))
            rotated = torch.addcmul(heads * cos, heads.roll(half, -1), signed_sin)
            query, key, _ = torch.split(rotated, [num_heads, num_kv_heads, num_kv_heads], dim=1)
            hidden.addmm_(prefixes.attend(number, query, key, heads[:, -num_kv_heads:]), output)
            gate, up = linear(self._normed(hidden), gate_up).chunk(2, dim=1)
            hidden.addmm_(silu(gate) * up, down)
        return linear(self._normed(hidden) * self._model.model.norm.weight, self._model.lm_head.weight)

    def _normed(self, hidden: Tensor) -> Tensor:
        return hidden * (hidden.square().mean(1, keepdim=True) + float(self._config.rms_norm_eps)).rsqrt()


class LockstepSampler(Sampler):
    """Draws what `Sampler` draws, from a Qwen2 model with full attention."""

    @torch.inference_mode()
    def draw(self, rows: Sequence[Row], *, max_tokens: int, temperature: float) -> list[Response]:
        """See `Sampler.draw`."""
        starts = np.array([len(row.prompt) for row in rows])
        shape, vocabulary = (len(rows), int(starts.max()) + max_tokens), self.model.config.vocab_size
        tokens, numbers, logprobs = np.zeros(shape, np.int64), np.zeros(shape), np.zeros(shape, np.float32)
        for at, (row, start) in enumerate(zip(rows, starts, strict=True)):
            tokens[at, :start] = row.prompt
            numbers[at, start : start + max_tokens] = np.random.default_rng(row.seed).random(max_tokens)
        prefixes = _Prefixes(self.model.config, num_slots=shape[0], num_positions=shape[1])
        decoder = _Decoder(self.model, num_positions=shape[1])
        going, slots, ends = np.arange(len(rows)), np.zeros(len(rows), np.int64), starts + max_tokens
        while going.size:
            branches, of_row = np.unique(slots * vocabulary + tokens[going, prefixes.length], return_inverse=True)
            branch_slots = prefixes.extend(branches // vocabulary)
            slots, position = branch_slots[of_row], prefixes.length
            logits = decoder.logits(prefixes, (branches % vocabulary)[branch_slots.argsort()])
            is_answering = starts[going] <= position
            answering, logits = going[is_answering], logits[slots[is_answering]]
            new = drawn(logits, temperature, torch.from_numpy(numbers[answering, position]))
            tokens[answering, position] = new.numpy()
            logprobs[answering, position] = (
                (logits / (temperature or 1.0)).log_softmax(-1).gather(1, new[:, None])[:, 0].numpy()
            )
            ends[answering[new.numpy() == self.end]] = position + 1
            goes_on = ends[going] > position + 1
            going, slots = going[goes_on], slots[goes_on]
        return [
            Response(
                tokens[at, start:end].tolist(),
                logprobs[at, start:end].tolist(),
                is_finished=bool(tokens[at, end - 1] == self.end),
            )
            for at, (start, end) in enumerate(zip(starts, ends, strict=True))
        ]

    @torch.inference_mode()
    def probabilities(self, pairs: Sequence[tuple[Sequence[int], Sequence[int]]]) -> list[float]:
        """For each prompt and response, the probability at temperature 1 of that response and then the end token."""
        by_lengths: dict[tuple[int, int], list[int]] = {}
        for at, (prompt, response) in enumerate(pairs):
            by_lengths.setdefault((len(prompt), len(response)), []).append(at)
        results = torch.empty(len(pairs))
        for (start, length), members in by_lengths.items():
            ids = torch.tensor([[*pairs[at][0], *pairs[at][1], self.end] for at in members])
            logits = self.model(input_ids=ids[:, :-1], use_cache=False, logits_to_keep=length + 1).logits
            results[members] = logits.log_softmax(-1).gather(2, ids[:, start:, None]).sum((1, 2)).exp()
        return results.tolist()
