"""Draws responses with transformers: one batch with a key-value cache, from which finished responses are removed.

A response depends on its prompt, its seed and the weights. The rest of the batch only changes the last bits of logits.
"""

from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

import numpy as np
import torch
from tests.support.lab.sampler_app import Response
from torch import Tensor
from transformers import AutoModelForCausalLM


class Row(NamedTuple):
    """One response to draw."""

    prompt: Sequence[int]
    seed: int


class Sampler:
    """A copy of the policy for sampling.

    Args:
        path: directory or hub ID of a Hugging Face causal language model.
        end: ID of the token that ends a response.
    """

    def __init__(self, path: str, end: int) -> None:
        self.model: Any = AutoModelForCausalLM.from_pretrained(path, dtype=torch.float32)
        self.model.eval()  # type: ignore[no-untyped-call]  # transformers leaves it untyped
        self.end = end
        self.version = 0
        self._base: dict[str, Tensor] = {}

    @torch.inference_mode()
    def load(self, weights: Iterable[tuple[str, Tensor]], version: int) -> int:
        """Load weights, or merge the matrices of an adapter, as policy `version`. Returns their size in bytes."""
        tensors = dict(weights)
        for name, tensor in tensors.items():
            layer, _, kind = name.rpartition(".")
            if kind == "lora_A":
                weight = self.model.get_parameter(f"{layer}.weight").data
                if layer not in self._base:
                    self._base[layer] = weight.clone()
                torch.addmm(self._base[layer], tensors[f"{layer}.lora_B"], tensor, out=weight)
            elif kind != "lora_B":
                self.model.get_parameter(name).copy_(tensor)
        self.version = version
        return sum(tensor.nbytes for tensor in tensors.values())

    @torch.inference_mode()
    def score(self, token_ids: Sequence[int]) -> list[float]:
        """log π(token t | tokens before t) for t = 1 … len − 1, nats."""
        ids = torch.tensor([list(token_ids)])
        logprobs = self.model(input_ids=ids).logits[0, :-1].float().log_softmax(-1)
        scores: list[float] = logprobs.gather(1, ids[0, 1:, None])[:, 0].tolist()
        return scores

    @torch.inference_mode()
    def draw(self, rows: Sequence[Row], *, max_tokens: int, temperature: float) -> list[Response]:
        """One response for each row. Temperature 0 is greedy."""
        width = max(len(row.prompt) for row in rows)
        ids = torch.tensor([[0] * (width - len(row.prompt)) + list(row.prompt) for row in rows])
        mask = torch.tensor([[0] * (width - len(row.prompt)) + [1] * len(row.prompt) for row in rows])
        positions = (mask.cumsum(1) - 1).clamp(min=0)
        # Each row has its own random numbers, whatever the other rows are.
        numbers = torch.from_numpy(np.stack([np.random.default_rng(row.seed).random(max_tokens) for row in rows]))
        responses = [Response([], [], is_finished=False) for _ in rows]
        going, cache = torch.arange(len(rows)), None
        for step in range(max_tokens):
            output = self.model(
                input_ids=ids,
                attention_mask=mask,
                position_ids=positions,
                past_key_values=cache,
                use_cache=True,
                logits_to_keep=1,
            )
            cache = output.past_key_values
            logits = output.logits[:, -1].float()
            tokens = drawn(logits, temperature, numbers[going, step])
            logprobs = (logits / (temperature or 1.0)).log_softmax(-1).gather(1, tokens[:, None])[:, 0]
            for at, token, logprob in zip(going.tolist(), tokens.tolist(), logprobs.tolist(), strict=True):
                responses[at].token_ids.append(token)
                responses[at].logprobs.append(logprob)
            kept = (tokens != self.end).nonzero()[:, 0]
            for at in going[tokens == self.end].tolist():
                responses[at] = responses[at]._replace(is_finished=True)
            if not len(kept):
                break
            if len(kept) < len(going):
                cache.batch_select_indices(kept)
                going, tokens, mask, positions = going[kept], tokens[kept], mask[kept], positions[kept]
            ids = tokens[:, None]
            mask = torch.cat([mask, mask.new_ones(len(going), 1)], dim=1)
            positions = positions[:, -1:] + 1
        return responses


def drawn(logits: Tensor, temperature: float, numbers: Tensor) -> Tensor:
    """The token at which the cumulative distribution reaches the row's random number."""
    if temperature == 0:
        return logits.argmax(-1)
    cumulated = (logits.double() / temperature).softmax(-1).cumsum(-1)
    tokens = torch.searchsorted(cumulated, numbers[:, None] * cumulated[:, -1:], right=True)[:, 0]
    return tokens.clamp(max=logits.shape[1] - 1)
