"""Sketches of per-sample gradients: a few hundred numbers whose inner products are, on average, those of the gradients.

Contains the random maps and the sums per sample. Independent of the decoder, and of what sketches are used for. A
sample's score gradient with respect to the head's matrix is G = Σ_t D_t H_tᵀ [V, d], where D_t = onehot(y_t) − softmax
(times the derivative of the logits' bound, if there is one) and H_t is the head's input. Its sketch is a tensor sketch
(Pham and Pagh, 2013, doi 10.1145/2487575.2487591): with buckets h, g and signs r, s of vocabulary and width,

    S[k] = Σ_{h(v) + g(j) ≡ k mod K} r(v) s(j) G[v, j],    E⟨S_a, S_b⟩ = ⟨G_a, G_b⟩ over the signs

so S is a sum over t of circular convolutions of two count sketches, which become products after a Fourier transform.
This needs one pass over the existing softmax, and no [V, d] buffer. For two gradients of rank 1 the relative variance
of the product is at most 8/K. A Kronecker sketch with the same number of values, √K × √K, has (1 + 2/√K)² − 1: 27 %
instead of 3 %.

Shapes: N tokens, V vocabulary, d width, B samples, K = NUM_BUCKETS, F = K/2 + 1 frequencies.
"""

import torch
from torch import Tensor

from gvm_trainer.losses.transfer import send

NUM_BUCKETS = 256
"""Length of a sketch."""
_NUM_FREQUENCIES = NUM_BUCKETS // 2 + 1


class HeadSketch:
    """The random maps of a run. They are the same on all ranks and after resuming, so that all sketches are comparable.

    Vocabulary entry v is in bucket v mod K, which makes the sum one over strided slices; random buckets would need a
    scattered pass. Random signs alone make products unbiased, and tokens that are used together are rarely in the same
    bucket.
    """

    def __init__(self, *, num_vocab: int, width: int, seed: int, device: torch.device | str = "cpu") -> None:
        draw = torch.Generator().manual_seed(seed)
        self.vocab_signs = _signs(num_vocab, draw).to(device)
        self.width_signs = _signs(width, draw).to(device)
        self.width_buckets = torch.randint(0, NUM_BUCKETS, (width,), generator=draw).to(device)
        self.fourier, self.inverse_fourier = _fourier_matrices()

    def sketch_residuals(self, probs: Tensor, targets: Tensor, slope: Tensor | None = None) -> Tensor:
        """Count sketches [N, K] of onehot(targets) − probs, times `slope` [N, V]; overwrites `probs` [N, V]."""
        num_vocab = probs.shape[1]
        signs = self.vocab_signs[targets].to(probs)
        if slope is not None:
            probs *= slope
            signs *= slope.gather(1, targets[:, None])[:, 0]
        whole = num_vocab // NUM_BUCKETS * NUM_BUCKETS
        signed = probs.mul_(self.vocab_signs)
        folded: Tensor = -signed[:, :whole].view(len(probs), whole // NUM_BUCKETS, NUM_BUCKETS).sum(dim=1)
        folded[:, : num_vocab - whole] -= signed[:, whole:]
        return folded.scatter_add_(1, (targets % NUM_BUCKETS)[:, None], signs[:, None])

    def sketch_inputs(self, hidden: Tensor) -> Tensor:
        """Count sketches [N, K] of the head's inputs [N, d]."""
        signed = hidden * self.width_signs
        return signed.new_zeros(len(hidden), NUM_BUCKETS).index_add_(1, self.width_buckets, signed)


class SketchSum:
    """Sketches of a micro-batch's samples, summed over the parts in which the head processes their tokens."""

    def __init__(self, maps: HeadSketch, *, num_samples: int) -> None:
        self.maps = maps
        self._fourier = send(maps.fourier, maps.vocab_signs.device)  # not kept there: colocation frees the GPU
        self._transformed = self._fourier.new_zeros(num_samples, 2 * _NUM_FREQUENCIES)

    @torch.no_grad()
    def add(self, rows: Tensor, residuals: Tensor, hidden: Tensor) -> None:
        """Add tokens of the samples `rows` [N], from `sketch_residuals` [N, K] and the head's inputs [N, d]."""
        spectra = self._spectra(residuals.float()).mul_(self._spectra(self.maps.sketch_inputs(hidden.float())))
        self._transformed.index_add_(0, rows, torch.view_as_real(spectra).flatten(1))

    def _spectra(self, sketches: Tensor) -> Tensor:
        return torch.view_as_complex((sketches @ self._fourier).view(-1, _NUM_FREQUENCIES, 2))

    def sketches(self) -> Tensor:
        """[B, K] float32."""
        return self._transformed @ send(self.maps.inverse_fourier, self._fourier.device)


def _fourier_matrices() -> tuple[Tensor, Tensor]:
    """The real Fourier transform [K, 2F] and its inverse [2F, K]; a frequency's real part is before its imaginary one.

    cuFFT would need memory outside torch's cache for each new number of tokens, and fails on a nearly full GPU.
    """
    turns = torch.outer(torch.arange(NUM_BUCKETS), torch.arange(_NUM_FREQUENCIES)) % NUM_BUCKETS
    angles = turns.double() * (2 * torch.pi / NUM_BUCKETS)
    waves = torch.stack([angles.cos(), -angles.sin()], dim=2)
    weights = torch.full((_NUM_FREQUENCIES, 1), 2 / NUM_BUCKETS)  # each frequency stands for its conjugate too
    weights[[0, -1]] /= 2
    return waves.flatten(1).float(), (waves * weights).flatten(1).T.float()


def _signs(count: int, generator: torch.Generator) -> Tensor:
    return torch.randint(0, 2, (count,), generator=generator).float() * 2.0 - 1.0
