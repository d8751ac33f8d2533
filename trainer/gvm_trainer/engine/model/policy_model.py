"""The model as a module: token IDs in, one log-probability per response token out.

Sequences lie one after the other in a single row, so there is no padding. The head is applied in parts, so that the
logits of all tokens never exist together. Every parameter is used only inside its own submodule's forward, and a
sharded head is called equally often for every batch, so that ZeRO-3's collective calls match on all ranks.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from functools import partial
from typing import Any, cast

import torch
from torch import Tensor, nn
from transformers import PreTrainedModel

from gvm_trainer.engine.model.branches import Branches
from gvm_trainer.engine.model.head_scores import HeadScores, head_scores, output_gradient, with_gradient
from gvm_trainer.engine.model.logit_transform import LogitTransform
from gvm_trainer.engine.model.packed_attention import use_packed_attention
from gvm_trainer.engine.model.recomputation import Recomputation
from gvm_trainer.engine.model.vision import Vision
from gvm_trainer.engine.sketches import SketchSum
from gvm_trainer.losses.batching import TokenBatch
from gvm_trainer.losses.terms import TokenScores
from gvm_trainer.losses.token_masks import TokenMasks

_FEWEST_CHUNKS = 8
_CHUNK_ELEMENTS = 1 << 28
"""Largest number of logits in a part: 1 GiB in float32. A few such parts exist at the same time."""

Divergence = Callable[[Tensor, int], Tensor]
"""From the log-probabilities [n, V] in a part of the head, and the part's number, to the KL from another model [n]."""


class TokenLogprobs(nn.Module):
    """A Hugging Face causal language model that scores responses.

    Its attention is replaced by `packed_attention` if the architecture allows that. Otherwise sequences are padded, for
    the decoder only.

    The head sees response positions only, in `head_chunks` parts that can be recomputed in the backward pass, so it
    needs only (response tokens / head_chunks) x V floats. With `chunk_tokens`, a batch has only as many parts of that
    size as it needs. A sharded model must not have it, because all ranks must gather the head equally often.
    """

    def __init__(
        self,
        model: PreTrainedModel,
        *,
        head_chunks: int = _FEWEST_CHUNKS,
        chunk_tokens: int | None = None,
        temperature: float = 1.0,
        vision: Vision | None = None,
    ) -> None:
        super().__init__()
        if head_chunks < 1:
            raise ValueError(f"head_chunks is {head_chunks}: give a number of parts, 1 or more")
        self.model = model
        self.head_chunks = head_chunks
        self.chunk_tokens = chunk_tokens
        self.transform = LogitTransform.of(model.config, temperature)
        self.vision = vision
        self.recomputation = Recomputation()
        self.kernel: Callable[[Any], Any] = lambda function: function
        """Gives the form in which a function of `head_scores` runs, see `fusion`."""
        self.takes_rows = not (vision and vision.needs_mask) and use_packed_attention(model)
        if not isinstance(self.head, nn.Linear):
            raise ValueError(f"{type(model).__name__} has no linear head: give a causal language model")

    @property
    def decoder(self) -> nn.Module:
        """The model without its head."""
        base = self.model.base_model
        return cast(nn.Module, self.model.model) if base is self.model else base  # some do not name their decoder

    @property
    def head(self) -> nn.Linear:
        """The output embeddings: [V, d]."""
        return cast(nn.Linear, self.model.get_output_embeddings())  # type: ignore[no-untyped-call]  # transformers

    @property
    def embedding(self) -> nn.Module:
        """The input embeddings: [V, d]."""
        return self.model.get_input_embeddings()

    @property
    def is_tied(self) -> bool:
        """Whether head and input embeddings are the same matrix."""
        return self.embedding.weight is self.head.weight

    def forward(
        self,
        tokens: TokenBatch,
        sketch: SketchSum | None = None,
        *,
        divergence: Divergence | None = None,
        without_head: bool = False,
    ) -> TokenScores | Tensor:
        """Scores of the R response tokens, or the head's inputs at the computed tokens if `without_head`.

        One method does both, because sharding hooks are attached to the root module's forward.

        Args:
            sketch: is given the responses' gradients, one row per sample.
            divergence: also compare with another model at each position.
        """
        hidden = self._hidden(tokens)
        if without_head:
            return hidden
        columns, num_parts = (tokens.at_contexts(hidden), tokens.targets, tokens.rows), self.num_head_parts(tokens)
        cache: dict[int, HeadScores] = {}
        masks = None if tokens.masks is None else tokens.masks.split(num_parts)
        score = partial(self._scores, masks=masks, sketch=sketch, divergence=divergence, cache=cache)
        recomputed = partial(self.recomputation, score)
        # A single part's logits would be recomputed at once. A divergence keeps several times as much.
        keeps_logits = num_parts == 1 and self.chunk_tokens is not None and divergence is None
        parts = [
            (score if keeps_logits else recomputed)(part, *part_columns)
            for part, part_columns in enumerate(zip(*(c.tensor_split(num_parts) for c in columns), strict=True))
        ]
        entropy, logprobs, *kl = (torch.cat(column) for column in zip(*parts, strict=True))
        return TokenScores(logprobs, entropy, divergence=kl[0] if kl else None)

    def num_head_parts(self, tokens: TokenBatch) -> int:
        """The number of parts in which a batch goes through the head."""
        if self.chunk_tokens is None:
            return self.head_chunks
        return max(1, -(-len(tokens.contexts) // self.chunk_tokens))

    def at_temperature(self, temperature: float) -> AbstractContextManager[None]:
        """Score at this temperature inside the block."""
        return self.transformed(replace(self.transform, temperature=temperature))

    @contextmanager
    def transformed(self, transform: LogitTransform) -> Iterator[None]:
        """Score with this transform of the logits inside the block."""
        usual, self.transform = self.transform, transform
        try:
            yield
        finally:
            self.transform = usual

    def enable_recomputation(self, *, offload: bool) -> None:
        """Recompute the layers as far as memory demands. With `offload` all are, from inputs in the host's memory."""
        self.model.gradient_checkpointing_enable({"use_reentrant": False}, offload=offload)
        for module in () if offload else self.model.modules():
            if hasattr(module, "_gradient_checkpointing_func"):
                module._gradient_checkpointing_func = self.recomputation  # type: ignore[assignment]  # not a module

    def pad_sequences(self) -> None:
        """From now on, give the decoder padded sequences instead of one row."""
        self.takes_rows = False
        self.model.set_attn_implementation(self.model.get_correct_attn_implementation(None))

    def in_row(self, values: Tensor, tokens: TokenBatch) -> Tensor:
        """The decoder's values for each token, [N, …], without padding."""
        return values[0] if self.takes_rows else values[tokens.mask]

    def decoder_arguments(self, tokens: TokenBatch) -> dict[str, Any]:
        """What transformers' `forward` needs for these tokens, apart from their images."""
        if not self.takes_rows:
            assert tokens.prefixes is None, "padded sequences share nothing"
            ids = tokens.input_ids.new_zeros(tokens.mask.shape).masked_scatter(tokens.mask, tokens.input_ids)
            return {"use_cache": False, "input_ids": ids, "attention_mask": tokens.mask.long()}
        ids, positions = (tokens.computed(values)[None] for values in (tokens.input_ids, tokens.positions))
        row: dict[str, Any] = {"use_cache": False, "input_ids": ids, "position_ids": positions}
        if tokens.prefixes is None:
            return row | {"cu_seq_lens_q": tokens.boundaries, "max_length_q": int(tokens.part_lengths.max())}
        branches = Branches(tokens.prefixes)
        return row | {"cu_seq_lens_q": branches.boundaries, "max_length_q": branches.longest, "branches": branches}

    def _hidden(self, tokens: TokenBatch) -> Tensor:
        arguments = self.decoder_arguments(tokens)
        if self.vision is None:
            assert not tokens.images, "only jobs with images have such prompts"
            last = self.decoder(**arguments).last_hidden_state
        else:
            last = self.vision.hidden(tokens, arguments, takes_rows=self.takes_rows)
        # Mamba's states are in float32. ZeRO 3 would take `head.weight` for a use of the weight, and keep it gathered.
        hidden = self.in_row(last, tokens).to(next(self.head.parameters()).dtype)
        return hidden if self.transform.scale == 1.0 else hidden * self.transform.scale

    def _scores(
        self,
        part: int,
        inputs: Tensor,
        targets: Tensor,
        rows: Tensor,
        *,
        masks: list[TokenMasks] | None,
        sketch: SketchSum | None,
        divergence: Divergence | None,
        cache: dict[int, HeadScores],
    ) -> tuple[Tensor, ...]:
        """Entropy [n] and log-probabilities [n] of a part's targets, in float32 or wider.

        `cache` keeps them by part, so that the backward pass does not compute them again. The divergence [n] follows
        them if it is wanted. With `masks`, one for each part, all are those of the allowed tokens' distribution.
        """
        outputs, maps, is_first = self.head(inputs), sketch.maps if sketch else None, part not in cache
        restricted = masks[part].applied_to if masks else lambda values: values
        bounds_masks = bool(masks) and self.transform.cap is not None  # the bound would let excluded tokens back in
        if outputs.dtype == torch.bfloat16 and divergence is None and not bounds_masks:
            outputs = restricted(outputs)
            if is_first:
                with torch.no_grad():
                    cache[part] = self.kernel(head_scores)(outputs.detach(), targets, self.transform, maps)
            gradient = self.kernel(output_gradient)
            scores = [with_gradient(outputs, targets, cache[part].logprobs, self.transform, gradient)]
        else:  # autograd needs the whole distribution for a divergence, and is as fast in float32
            logits = self.transform.capped(outputs.to(torch.promote_types(outputs.dtype, torch.float32)))
            log_probs = restricted(logits).log_softmax(dim=-1)
            scores = [log_probs.gather(-1, targets[:, None])[:, 0]]
            if is_first:
                with torch.no_grad():
                    probs = log_probs.exp()
                    entropy = -(probs * log_probs).sum(dim=-1)
                    residuals = maps.sketch_residuals(probs, targets, self.transform.slope(logits)) if maps else None
                    cache[part] = HeadScores(scores[0].detach(), entropy, residuals)
            if divergence is not None:
                scores.append(divergence(log_probs, part))
        if sketch is not None and is_first:
            sketch.add(rows, cast(Tensor, cache[part].residuals), inputs)
        return cache[part].entropy, *scores


def head_chunks(*, num_tokens: int, num_vocab: int) -> int:
    """Parts in which a micro-batch of at most `num_tokens` goes through the head.

    Example:
        head_chunks(num_tokens=16_384, num_vocab=151_936)  # 10
    """
    return max(_FEWEST_CHUNKS, -(-num_tokens * num_vocab // _CHUNK_ELEMENTS))
