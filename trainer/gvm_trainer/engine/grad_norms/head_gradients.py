"""Log-probabilities and each sequence's head gradient, from the head's inputs in one pass over the logits.

Sequences are processed in groups of limited size, and the vocabulary in slices if a single sequence is too long. For
each sequence the cheaper of two ways to its norm is used. Independent of the decoder, and of whether the head is tied.

Shapes: B sequences with R response tokens, one after the other; b sequences of a group, padded to T tokens; V
vocabulary; d width. H [b, T, d] are the head's inputs. D [b, T, V] is softmax − onehot at response tokens and 0
elsewhere, multiplied by the derivative of the bound if logits are bounded. The gradient of −Σ_t log π(y_t) with respect
to the head's matrix W is DᵀH, with respect to H it is D W, and ‖DᵀH‖² = Σ_{t,s} (D Dᵀ)_{ts} (H Hᵀ)_{ts}.
Under a constraint the softmax is that of the allowed tokens, and D is 0 at the others.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import torch
from torch import Tensor, nn

from gvm_trainer.engine.grad_norms.signed_gradients import SignedGradientSum
from gvm_trainer.engine.model.logit_transform import LogitTransform
from gvm_trainer.losses.batching import TokenBatch
from gvm_trainer.losses.token_masks import TokenMasks


@dataclass(frozen=True, kw_only=True, slots=True)
class HeadInputs:
    """The decoder's output, and the tokens that the head scores."""

    hidden: Tensor
    """[R, d]"""
    targets: Tensor
    """y [R]"""
    lengths: Sequence[int]
    """Number of response tokens of each of the B sequences."""
    masks: TokenMasks | None = None
    """[R]"""

    @property
    def dtype(self) -> torch.dtype:
        """Type of the closed forms' computations: float32 or wider."""
        return torch.promote_types(self.hidden.dtype, torch.float32)


class HeadScores(NamedTuple):
    """Results of the pass."""

    logprobs: Tensor
    """[R] nats"""
    log_normalisers: Tensor
    """[R] log Σ_v exp(logit_v)"""
    sq_norms: Tensor
    """[B] ‖DᵀH‖²"""
    hidden_grads: Tensor
    """[R, d] D W; 0 unless requested"""


class Head:
    """The head's matrix, which must be gathered, and the transform of its logits."""

    def __init__(self, linear: nn.Linear, transform: LogitTransform) -> None:
        self.weight, self.bias, self.transform = linear.weight, linear.bias, transform

    def logits(self, hidden: Tensor, columns: slice | Tensor) -> Tensor:
        """Logits of a part of the vocabulary, in float32 or wider."""
        bias = None if self.bias is None else self.bias[columns]
        logits = nn.functional.linear(hidden, self.weight[columns], bias)
        return self.transform.capped(logits.to(torch.promote_types(logits.dtype, torch.float32)))


def score_head(
    inputs: HeadInputs,
    head: Head,
    *,
    chunk_elements: int,
    needs_hidden_grads: bool = False,
    signed_sum: SignedGradientSum | None = None,
    coefficients: Tensor | None = None,
) -> HeadScores:
    """Scores, and ‖DᵀH‖² either by Gram matrices, T²(V + d) products, or by DᵀH, T·V·d products, whichever is less.

    See `gradients.score_batch` for the arguments.
    """
    sq_norms = inputs.hidden.new_zeros(len(inputs.lengths), dtype=inputs.dtype)
    # One additional token, which the padding of a group reads and writes.
    all_logprobs, all_normalisers = sq_norms.new_zeros(2, len(inputs.targets) + 1)
    hidden_grads = sq_norms.new_zeros(len(all_logprobs), inputs.hidden.shape[1])
    all_hidden, all_targets = nn.functional.pad(inputs.hidden, (0, 0, 0, 1)), nn.functional.pad(inputs.targets, (0, 1))
    for group, is_gram in _groups(inputs.lengths, head.weight.shape, chunk_elements):
        rows, index = group.to(inputs.hidden.device), _token_index(inputs.lengths, group).to(inputs.hidden.device)
        mask, targets, hidden = index < len(inputs.targets), all_targets[index], all_hidden[index]
        H = hidden.to(inputs.dtype)
        masks = None if inputs.masks is None else inputs.masks.at(index)
        slices = _LogitSlices(hidden, head, max(1, chunk_elements // max(1, mask.numel())), masks)
        logprobs, normalisers = _log_partition(slices, targets)
        gram = H.new_zeros(len(rows), H.shape[1], H.shape[1]) if is_gram else None
        for start, logits in slices:
            D = (logits - normalisers[..., None]).exp_()
            column, is_inside = _target_column(targets, start, D.shape[2])
            residual = torch.where(is_inside, logprobs.expm1(), D.gather(2, column).squeeze(2))
            D.scatter_(2, column, residual[..., None]).mul_(mask[..., None])
            if (slope := head.transform.slope(logits)) is not None:
                D *= slope
                if masks is not None:
                    D.masked_fill_(logits.isneginf(), 0.0)  # a bound has no slope at an excluded token's logit
            if gram is not None:
                gram.baddbmm_(D, D.mT)
            else:
                sq_norms[rows] += _product_sq_norms(D, H, chunk_elements)
            if needs_hidden_grads:
                W = head.weight[start : start + D.shape[2]]
                hidden_grads[index] += (D.to(W.dtype) @ W).to(H.dtype)
            if signed_sum is not None and coefficients is not None:
                signed_sum.add(start, D, H, coefficients[rows])
        if gram is not None:
            sq_norms[rows] = (gram * (H @ H.mT)).sum(dim=(1, 2)).clamp(min=0.0)
        all_logprobs[index], all_normalisers[index] = logprobs, normalisers
    return HeadScores(all_logprobs[:-1], all_normalisers[:-1], sq_norms, hidden_grads[:-1])


def residuals_at(inputs: HeadInputs, head: Head, scores: HeadScores, tokens: TokenBatch) -> list[Tensor]:
    """D of each sequence at the columns of its own tokens, [T, L]."""
    all_positions = torch.arange(len(inputs.targets), device=inputs.targets.device)
    columns = (inputs.hidden, inputs.targets, scores.logprobs, scores.log_normalisers, all_positions)
    by_sequence = zip(*(torch.split(column, list(inputs.lengths)) for column in columns), strict=True)
    residuals = []
    for ids, sequence_columns in zip(torch.split(tokens.input_ids, tokens.lengths.tolist()), by_sequence, strict=True):
        hidden, targets, logprobs, normalisers, positions = sequence_columns
        logits = head.logits(hidden, ids)
        others = (logits - normalisers[:, None]).exp()
        if inputs.masks is not None:
            others.masked_fill_(inputs.masks.at(positions).excludes(ids), 0.0)
        D = torch.where(targets[:, None] == ids, logprobs.expm1()[:, None], others)
        slope = head.transform.slope(logits)
        residuals.append(D if slope is None else D * slope)
    return residuals


def _log_partition(slices: _LogitSlices, targets: Tensor) -> tuple[Tensor, Tensor]:
    """log p and log Σ_v exp(logit_v), both [b, T].

    If the policy is certain, 1 − p is far below the rounding error of p, and so would be D = p − 1 at the target. It is
    therefore calculated from the other tokens, q = Σ_{v ≠ y} exp(logit_v − logit_y): log p = −log(1 + q), and D =
    expm1(log p).
    """
    target_logits = torch.zeros_like(targets, dtype=slices.dtype)
    others = torch.full_like(target_logits, -torch.inf)
    for start, logits in slices:
        column, is_inside = _target_column(targets, start, logits.shape[2])
        at_column = logits.gather(2, column).squeeze(2)
        target_logits = torch.where(is_inside, at_column, target_logits)
        without = logits.scatter(2, column, at_column.masked_fill(is_inside, -torch.inf)[..., None])
        others = torch.logaddexp(others, without.logsumexp(dim=2))
    logprobs = -nn.functional.softplus(others - target_logits)
    return logprobs, target_logits - logprobs


def _target_column(targets: Tensor, start: int, width: int) -> tuple[Tensor, Tensor]:
    """Positions [b, T, 1] of the targets in a slice of the vocabulary, clamped, and which of them are in it [b, T]."""
    column = (targets - start).clamp(0, width - 1)
    return column[..., None], column == targets - start


class _LogitSlices:
    """Logits [b, T, ≤ width] of slices of the vocabulary. Those of excluded tokens are −∞.

    They are recomputed in each pass unless one slice holds all.
    """

    def __init__(self, hidden: Tensor, head: Head, width: int, masks: TokenMasks | None) -> None:
        self._hidden, self._head, self._width, self._masks = hidden, head, width, masks
        self.dtype = torch.promote_types(hidden.dtype, torch.float32)
        self._whole = self._at(0) if width >= head.weight.shape[0] else None

    def __iter__(self) -> Iterator[tuple[int, Tensor]]:
        for start in range(0, self._head.weight.shape[0], self._width):
            yield start, self._at(start) if self._whole is None else self._whole

    def _at(self, start: int) -> Tensor:
        logits = self._head.logits(self._hidden, slice(start, start + self._width))
        if self._masks is None:
            return logits
        token_ids = torch.arange(start, start + logits.shape[2], device=logits.device)
        return logits.masked_fill_(self._masks.excludes(token_ids), -torch.inf)


def _groups(lengths: Sequence[int], shape: torch.Size, chunk_elements: int) -> Iterator[tuple[Tensor, bool]]:
    """Groups of sequences of similar lengths whose logits fit into a chunk, and whether to use Gram matrices."""
    num_vocab, width = shape
    is_gram = [length * (num_vocab + width) < num_vocab * width for length in lengths]
    max_tokens = max(1, chunk_elements // num_vocab)
    groups: list[list[int]] = []
    for b in sorted(range(len(lengths)), key=lambda b: -lengths[b]):
        first = groups[-1][0] if groups else b
        if groups and (len(groups[-1]) + 1) * lengths[first] <= max_tokens and is_gram[b] == is_gram[first]:
            groups[-1].append(b)
        else:
            groups.append([b])
    for group in groups:
        yield torch.tensor(group), is_gram[group[0]]


def _token_index(lengths: Sequence[int], group: Tensor) -> Tensor:
    """Positions [b, T] of the response tokens of some sequences. Padding has the position R, after the last token."""
    sizes = torch.tensor(lengths)
    places = torch.arange(int(sizes[group].max()))
    index = (sizes.cumsum(0) - sizes)[group, None] + places
    return index.where(places < sizes[group, None], int(sizes.sum()))


def _product_sq_norms(D: Tensor, H: Tensor, chunk_elements: int) -> Tensor:
    """‖DᵀH‖² [b] for a slice of the vocabulary, in smaller slices because DᵀH is [b, V, d]."""
    width = max(1, chunk_elements // (H.shape[0] * H.shape[2]))
    squares = [(part.mT @ H).square().sum(dim=(1, 2)) for part in torch.split(D, width, dim=2)]
    return torch.stack(squares).sum(dim=0)
