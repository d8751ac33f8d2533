"""Which layers are recomputed, on a GPU whose memory the test counts."""

import pytest
import torch

from gvm_trainer.engine.model.recomputation import Recomputation

WEIGHTS, LAYER, NUM_LAYERS = 100, 20, 10


class Memory:
    """A layer takes LAYER bytes while it runs, and keeps them if it is not recomputed."""

    def __init__(self, monkeypatch, total, fraction=1.0):
        self.allocated = self.peak = WEIGHTS
        monkeypatch.setattr(torch.cuda, "memory_allocated", lambda: self.allocated)
        monkeypatch.setattr(torch.cuda, "memory_reserved", lambda: self.allocated)
        monkeypatch.setattr(torch.cuda, "max_memory_allocated", lambda: self.peak)
        monkeypatch.setattr(torch.cuda, "mem_get_info", lambda: (total - self.allocated, total))
        monkeypatch.setattr(torch.cuda, "get_per_process_memory_fraction", lambda: fraction)
        monkeypatch.setattr(torch.cuda, "reset_peak_memory_stats", lambda: setattr(self, "peak", self.allocated))

    def num_kept(self, recomputation, sizes):
        """In an update. Its gradient must be right."""
        value = start = torch.ones((), requires_grad=True)
        with recomputation.in_update(sizes):
            for _ in range(NUM_LAYERS):
                saved = []
                with torch.autograd.graph.saved_tensors_hooks(lambda t, s=saved: s.append(t) or t, lambda t: t):
                    value = recomputation(lambda x: x * torch.tensor(2.0), value)
                self.allocated += LAYER * any(tensor.numel() == 1 and not tensor.requires_grad for tensor in saved)
                self.peak = max(self.peak, self.allocated + 2 * LAYER)
            value.backward()
        assert start.grad == 2**NUM_LAYERS
        num_kept, self.allocated = (self.allocated - WEIGHTS) // LAYER, WEIGHTS
        return num_kept


@pytest.mark.parametrize(("total", "fraction", "expected"), [(150, 1, 0), (300, 1, 6), (1000, 0.3, 6), (1000, 1, 10)])
def test_after_the_first_update_layers_keep_what_fits(monkeypatch, total, fraction, expected):
    memory, recomputation = Memory(monkeypatch, total, fraction), Recomputation()
    assert memory.num_kept(recomputation, (100, 10)) == 0
    assert memory.num_kept(recomputation, (100, 10)) == expected
    assert memory.peak <= fraction * total


@pytest.mark.parametrize("larger", [(120, 10), (100, 12)])
def test_larger_micro_batches_and_longer_sequences_are_measured_first(monkeypatch, larger):
    memory, recomputation = Memory(monkeypatch, 1000), Recomputation()
    kept = [memory.num_kept(recomputation, sizes) for sizes in ((100, 10), larger, larger, (50, 5))]
    assert kept == [0, 0, NUM_LAYERS, NUM_LAYERS]
