"""Sketches the gradient of every token's log-probability, as its derivative along a few random directions.

The directions lie in a new adapter, and are scaled so that a squared projection estimates the squared gradient in
Adam's metric, Σ g²/√v. Each costs one forward pass with slightly moved weights. Any estimator that weights tokens can
then be applied to the projections afterwards, which a backward pass would not allow.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np
import torch
from benchmarks.pool.recorded import BIN_WIDTH, NUM_BINS, Projected
from torch import Tensor
from transformers import AutoModelForCausalLM

from gvm_api.spec import LoraSpec
from gvm_trainer.engine.model.adapter import add_adapter
from gvm_trainer.engine.model.prompt_features import projection

Tokens = Sequence[int]
_CHANGE = 0.005
"""How far a step moves the log-probability of a typical token: far above rounding errors, and still linear."""


class Projector:
    """A model with a new adapter, and the scale of its directions."""

    def __init__(self, path: str, revision: str | None) -> None:
        torch.manual_seed(0)
        self._model: Any = AutoModelForCausalLM.from_pretrained(path, revision=revision, dtype=torch.float32)
        add_adapter(self._model, LoraSpec())
        self._model.train(False).requires_grad_(False)
        # The other matrices of a new adapter have no gradient.
        self._moved: list[Tensor] = [each for name, each in self._model.named_parameters() if "lora_B" in name]
        self._scales = [torch.ones_like(each) for each in self._moved]
        self._step = 1e-4

    def calibrate(self, sequences: Sequence[tuple[Tokens, Tokens]]) -> None:
        """Take Adam's second moments from these prompts and responses, one for each row of a matrix."""
        squares = [torch.zeros(len(each), 1) for each in self._moved]
        for each in self._moved:
            each.requires_grad_(True)
        for prompt, response in sequences:
            _, hidden = self._hidden(prompt, [response])
            logprob = -torch.nn.functional.cross_entropy(self._head(hidden), torch.tensor(response), reduction="sum")
            for square, gradient in zip(squares, torch.autograd.grad(logprob, self._moved), strict=True):
                square += gradient.square().mean(1, keepdim=True)
        self._model.requires_grad_(False)
        self._scales = [(square + 1e-20) ** -0.25 for square in squares]
        # The expected squared projection of a token is its share of Σ g²/√v.
        total = sum(
            float(square.sqrt().sum()) * each.shape[1] for square, each in zip(squares, self._moved, strict=True)
        )
        self._step = _CHANGE / (total / sum(len(response) for _, response in sequences)) ** 0.5

    @torch.no_grad()
    def project(
        self, prompt: Tokens, responses: Sequence[Tokens], *, num_directions: int, seed: int
    ) -> tuple[np.ndarray, list[Projected]]:
        """The prompt's features for the predictor, and its responses along the same directions."""
        of_prompt, hidden = self._hidden(prompt, responses)
        generator, changes = torch.Generator().manual_seed(seed), []
        for _ in range(num_directions):
            for each, scale in zip(self._moved, self._scales, strict=True):
                each.copy_(self._step * scale * torch.randn(each.shape, generator=generator))
            changes.append((self._hidden(prompt, responses)[1] - hidden) / self._step)
        for each in self._moved:
            each.zero_()
        features = torch.cat([of_prompt[-1], of_prompt.mean(0)])
        if (reduction := projection(len(features), features.device)) is not None:
            features = features @ reduction
        lengths = [len(response) for response in responses]
        parts = zip(
            responses, torch.split(hidden, lengths), torch.split(torch.stack(changes), lengths, dim=1), strict=True
        )
        return features.numpy(), [self._projected(*part) for part in parts]

    def _head(self, hidden: Tensor) -> Tensor:
        logits: Tensor = self._model.get_output_embeddings()(hidden)
        return logits

    def _hidden(self, prompt: Tokens, responses: Sequence[Tokens]) -> tuple[Tensor, Tensor]:
        """The prompt's hidden states, and those that predict the responses' tokens. The prompt is read only once."""
        ids, positions, branches, predicting = list(prompt), list(range(len(prompt))), [0] * len(prompt), []
        for number, response in enumerate(responses, start=1):
            read = response[:-1]
            predicting += [len(prompt) - 1, *range(len(ids), len(ids) + len(read))]
            ids += read
            positions += range(len(prompt), len(prompt) + len(read))
            branches += [number] * len(read)
        branch = torch.tensor(branches)
        is_seen = ((branch[:, None] == branch) | (branch == 0)).tril()
        hidden = self._model.base_model(
            input_ids=torch.tensor([ids]),
            position_ids=torch.tensor([positions]),
            attention_mask=is_seen[None, None],
            use_cache=False,
        ).last_hidden_state[0]
        return hidden[: len(prompt)], hidden[predicting]

    def _projected(self, response: Tokens, hidden: Tensor, changes: Tensor) -> Projected:
        chosen = torch.tensor(response)[:, None]
        logprobs = self._head(hidden).log_softmax(-1)
        probabilities = logprobs.exp()
        bins = (-logprobs / BIN_WIDTH).long().clamp(max=NUM_BINS - 1)
        scores, by_bin = [], []
        for change in changes:
            logits = self._head(change)
            logits -= (probabilities * logits).sum(-1, keepdim=True)
            scores.append(logits.gather(1, chosen)[:, 0])
            by_bin.append(torch.zeros(len(response), NUM_BINS).scatter_add_(1, bins, probabilities * logits))
        entropies = -(probabilities * logprobs).sum(-1)
        errors = probabilities.scatter_add_(1, chosen, -torch.ones(len(response), 1))
        products = errors @ errors.T
        return Projected(
            logprobs=logprobs.gather(1, chosen)[:, 0].numpy(),
            entropies=entropies.numpy(),
            logit_norms=products.diagonal().numpy(),
            head_norm=(products * (hidden @ hidden.T)).sum().numpy(),
            scores=torch.stack(scores, dim=1).numpy(),
            by_bin=torch.stack(by_bin, dim=1).numpy(),
        )
