"""Exact gradient norms of whole batches: ‖∇ Σ_t log π(y_t)‖² for each sequence, with no backward of its own.

Contains the scoring pass and the closed form for the input embeddings; the others are in `head_gradients` and
`adapter_gradients`. It does not change any parameter's `.grad`, and recomputes activations if training does. Under
ZeRO 3 the caller must pass `gathered`.

Let g_j be the gradient of −Σ_t log π(y_t) with respect to the embedding read at position j, x_j the token there, E the
gradient of the embedding matrix, and H and D as in `head_gradients`. Then
    ‖E‖² = Σ_v ‖Σ_{j: x_j = v} g_j‖² and ⟨E, DᵀH⟩ = Σ_{j,t} D_{t,x_j} ⟨H_t, g_j⟩.
Tied matrices: ‖E + DᵀH‖² = ‖E‖² + ‖DᵀH‖² + 2⟨E, DᵀH⟩.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Literal, NamedTuple

import torch
from torch import Tensor, nn

from gvm_api.errors import SpecError
from gvm_trainer.engine.grad_norms.adapter_gradients import AdapterGradients
from gvm_trainer.engine.grad_norms.head_gradients import Head, HeadInputs, residuals_at, score_head
from gvm_trainer.engine.grad_norms.signed_gradients import SignedGradientSum
from gvm_trainer.engine.model.adapter import adapter_layers
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.model.pretrained import keeping_modes, switch_off_dropout
from gvm_trainer.losses.batching import TokenBatch

NormParameters = Literal["head", "embeddings", "adapter"]
Gathered = Callable[[Sequence[Tensor]], AbstractContextManager[object]]


class BatchScores(NamedTuple):
    """The results of a scoring pass, without gradients.

    logprobs: [R], see `TokenScores`.
    sq_norms: [B] squared L2 norm of each sequence's gradient, float32 or wider.
    """

    logprobs: Tensor
    sq_norms: Tensor


def score_batch(
    policy: TokenLogprobs,
    tokens: TokenBatch,
    *,
    parameters: NormParameters,
    gathered: Gathered = nullcontext,
    signed_sum: SignedGradientSum | None = None,
    coefficients: Tensor | None = None,
    chunk_elements: int | None = None,
) -> BatchScores:
    """Log-probabilities and squared gradient norms from one forward pass, and at most one backward pass.

    Args:
        policy: the module itself, e.g. `.module` of a DeepSpeed engine. Dropout must be off.
        tokens: B sequences with R response tokens.
        parameters: "head" for the output matrix (without its bias), which only needs a forward pass; "embeddings"
            for the input matrix, including the head if the two are tied; "adapter" for all matrices of the adapter.
        gathered: takes parameters, and returns a context in which they are complete. Under ZeRO 3 this is
            `deepspeed.zero.GatheredParameters`.
        signed_sum: Σ_b coefficients[b, k] g_b is added to it. g is the gradient of the adapter if `parameters` says
            so, and otherwise that of the head, DᵀH.
        coefficients: [B, K], needed with `signed_sum`.
        chunk_elements: largest number of floats in a temporary tensor over the vocabulary or the adapter. The default
            depends on the device, see `default_chunk_elements`.

    Raises:
        ValueError: the model transforms its embeddings, so the closed form does not apply.
    """
    require_closed_form(policy, parameters)
    if (signed_sum is None) != (coefficients is None):
        raise ValueError("signed_sum and coefficients go together: give both or neither")
    chunk_elements = chunk_elements or default_chunk_elements(tokens.input_ids.device)
    if parameters == "adapter":
        layers, is_padded = adapter_layers(policy.model), not policy.takes_rows
        adapter_gradients = AdapterGradients(layers, tokens, is_padded, chunk_elements, signed_sum, coefficients)
        with adapter_gradients.watching():
            hidden, embeddings = _run_decoder(policy, tokens, needs_embeddings=True)
            assert embeddings is not None, "they were requested"
            with _whole_head(policy, gathered) as head:
                inputs = _head_inputs(hidden, tokens)
                scores = score_head(inputs, head, chunk_elements=chunk_elements, needs_hidden_grads=True)
            torch.autograd.grad(hidden, embeddings, scores.hidden_grads.to(hidden.dtype))
        return BatchScores(scores.logprobs, adapter_gradients.sq_norms)
    needs_embeddings = parameters == "embeddings"
    hidden, embeddings = _run_decoder(policy, tokens, needs_embeddings)
    inputs = _head_inputs(hidden, tokens)
    with _whole_head(policy, gathered) as head:
        scores = score_head(
            inputs,
            head,
            chunk_elements=chunk_elements,
            needs_hidden_grads=needs_embeddings,
            signed_sum=signed_sum,
            coefficients=coefficients,
        )
        # Only tied matrices have a cross term, and the head is only complete here.
        residuals = residuals_at(inputs, head, scores, tokens) if needs_embeddings and policy.is_tied else None
    if embeddings is None:
        return BatchScores(scores.logprobs, scores.sq_norms)
    (grads,) = torch.autograd.grad(hidden, embeddings, scores.hidden_grads.to(hidden.dtype))
    grads = _zero_padding_grads(policy.embedding, policy.in_row(grads, tokens), tokens.input_ids).to(inputs.dtype)
    grads = grads * getattr(policy.embedding, "embed_scale", 1.0)
    sq_norms = _embedding_sq_norms(grads, tokens)
    if residuals is not None:
        sq_norms = sq_norms + scores.sq_norms + 2.0 * _cross_terms(residuals, inputs, grads, tokens)
    return BatchScores(scores.logprobs, sq_norms.clamp(min=0.0))


def default_chunk_elements(device: torch.device) -> int:
    """17 MB of floats on CPUs, and 0.5 GB on GPUs.

    On CPUs this is the fastest size between 2^18 and 2^25, because it stays near the cache. GPUs need more work per
    launch: the smaller chunk would hold 27 tokens with a vocabulary of 152k. The size for GPUs was not tuned.
    """
    return 1 << (27 if device.type == "cuda" else 22)


def require_closed_form(policy: TokenLogprobs, parameters: NormParameters) -> None:
    """Check that the closed forms apply to a model.

    Raises:
        ValueError: it transforms its embeddings. The message names the setting to change.
    """
    # The gradient at the output does not show what a subclass does before. Those of Gemma multiply by `embed_scale`.
    name, embedding = type(policy.model).__name__, type(policy.embedding).__name__
    is_scaled = embedding.endswith("ScaledWordEmbedding") and hasattr(policy.embedding, "embed_scale")
    if parameters == "embeddings" and type(policy.embedding) is not nn.Embedding and not is_scaled:
        raise SpecError(
            "spec.allocation.gradNorm.parameters",
            f"{name} uses {embedding} for embeddings, for which their gradient norm is not supported",
            "set it to head",
        )


def _head_inputs(hidden: Tensor, tokens: TokenBatch) -> HeadInputs:
    lengths = tokens.scored_lengths.tolist()
    return HeadInputs(hidden=hidden.detach(), targets=tokens.targets, lengths=lengths, masks=tokens.masks)


@contextmanager
def _whole_head(policy: TokenLogprobs, gathered: Gathered) -> Iterator[Head]:
    linear = policy.head
    with torch.no_grad(), gathered([linear.weight] if linear.bias is None else [linear.weight, linear.bias]):
        yield Head(linear, policy.transform)


def _run_decoder(policy: TokenLogprobs, tokens: TokenBatch, needs_embeddings: bool) -> tuple[Tensor, Tensor | None]:
    """The head's inputs [R, d], and the embeddings as the leaf on which they depend."""
    if not needs_embeddings:
        with torch.no_grad():
            return policy(tokens, without_head=True)[tokens.contexts], None
    leaves: list[Tensor] = []

    def cut(_module: nn.Module, _inputs: object, output: Tensor) -> Tensor:
        """The backward pass ends at this leaf, while the root module runs as usual."""
        leaves.append(output.detach().requires_grad_())
        return leaves[-1]

    with torch.enable_grad(), policy.embedding.register_forward_hook(cut), keeping_modes(policy.model):
        switch_off_dropout(policy.model)  # transformers only recomputes activations in the modes that this sets
        return policy(tokens, without_head=True)[tokens.contexts], leaves[-1]


def _zero_padding_grads(embedding: nn.Module, grads: Tensor, input_ids: Tensor) -> Tensor:
    """`grads` [N, d] without the padding row, for which nn.Embedding has no gradient."""
    assert isinstance(embedding, nn.Embedding), "checked before the pass"
    if embedding.padding_idx is None:
        return grads
    return grads.masked_fill(input_ids.eq(embedding.padding_idx)[:, None], 0.0)


def _embedding_sq_norms(grads: Tensor, tokens: TokenBatch) -> Tensor:
    """‖E‖² [B]. The gradients of equal tokens in a sequence are added up before they are squared."""
    num_vocab = tokens.input_ids.max() + 1
    pairs, place = torch.unique(tokens.sequences * num_vocab + tokens.input_ids, return_inverse=True)
    rows = grads.new_zeros(len(pairs), grads.shape[1]).index_add_(0, place, grads)
    return grads.new_zeros(len(tokens.lengths)).index_add_(0, pairs // num_vocab, rows.square().sum(dim=1))


def _cross_terms(residuals: Sequence[Tensor], inputs: HeadInputs, grads: Tensor, tokens: TokenBatch) -> Tensor:
    """⟨E, DᵀH⟩ [B]."""
    hidden = torch.split(inputs.hidden.to(grads.dtype), list(inputs.lengths))
    by_sequence = torch.split(grads, tokens.lengths.tolist())
    return torch.stack([(D * (H @ g.mT)).sum() for D, H, g in zip(residuals, hidden, by_sequence, strict=True)])
