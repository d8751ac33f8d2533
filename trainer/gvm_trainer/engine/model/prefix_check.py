"""Proves on a few made-up sequences that shared prefixes give the same results as separate ones.

That depends on the architecture and on the attention kernel, and neither can be tested everywhere in advance.
"""

from dataclasses import replace

import numpy as np
import torch
from torch import Tensor

from gvm_tasks.datatypes.samples import TokenSequence
from gvm_trainer.engine.model.branches import Branches
from gvm_trainer.engine.model.packed_attention import flash_attention, has_flash_attention
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.losses.batching import TokenBatch, collate_sequences
from gvm_trainer.losses.prefixes import PrefixTree

TOLERANCE = {torch.float32: 1e-3, torch.bfloat16: 0.1}
"""Mean difference of hidden states, relative to their mean size. Wrong attention changes them by about their size."""
_KERNEL_TOLERANCE = 0.02


def kernel_fault(device: torch.device, dtype: torch.dtype) -> str | None:
    """How flash attention fails with more keys than queries, forward or backward. None if it works, or is not used."""
    separate, shared = _batches(num_vocab=100, device=device)
    assert shared.prefixes is not None
    branches, generator = Branches(shared.prefixes), torch.Generator().manual_seed(0)
    shapes = [(len(shared.prefixes.computed), num_heads, 64) for num_heads in (4, 2, 2, 4)]
    *inputs, weights = (torch.randn(shape, generator=generator).to(device, dtype) for shape in shapes)
    if not has_flash_attention(inputs[0], inputs[2]):
        return None
    inputs, nodes = [x.requires_grad_() for x in inputs], shared.prefixes.nodes.clamp(min=0)
    for window in (None, 5):
        whole = flash_attention(*(x[nodes] for x in inputs), separate.boundaries, len(nodes), None, window)  # type: ignore[call-arg, arg-type]  # three inputs
        expected = shared.computed(whole)
        try:
            result = flash_attention(*inputs, branches.boundaries, branches.longest, None, window, branches)  # type: ignore[call-arg, arg-type]  # as above
            results = (result, *torch.autograd.grad(result, inputs, weights))
        except (RuntimeError, ValueError) as error:
            return f"flash attention refuses more keys than queries ({error})"
        errors = map(relative_error, results, (expected, *torch.autograd.grad(expected, inputs, weights)), strict=True)
        if not all(error <= _KERNEL_TOLERANCE for error in errors):
            return "flash attention does not align a sequence's last query with its last key"
    return None


@torch.no_grad()
def model_fault(module: TokenLogprobs, device: torch.device, dtype: torch.dtype) -> str | None:
    """How the model's hidden states change with shared prefixes. None if they do not. All ranks must call this."""
    separate, shared = _batches(num_vocab=module.model.config.get_text_config().vocab_size, device=device)
    name, expected = type(module.model).__name__, separate.at_contexts(module(separate, without_head=True))
    if not expected.isfinite().all():
        return f"{name} gives no finite results to compare"
    try:
        error = relative_error(shared.at_contexts(module(shared, without_head=True)), expected)
    except (RuntimeError, TypeError, ValueError) as failure:
        return f"{name} fails with them ({failure})"
    return None if error <= TOLERANCE[dtype] else f"they change the hidden states of {name} by {error:.1%}"


def _batches(*, num_vocab: int, device: torch.device) -> tuple[TokenBatch, TokenBatch]:
    """Two prompts that begin alike, with two responses each: without a tree and with one."""
    tokens = np.random.default_rng(0).integers(min(num_vocab, 100), size=26, dtype=np.int32)
    prompts = [tuple(tokens[:8].tolist()), (*tokens[:4].tolist(), *tokens[8:11].tolist())]
    responses = np.split(tokens[11:], [2, 7, 10])
    sequences = [TokenSequence(prompt_token_ids=prompts[i // 2], response_token_ids=r) for i, r in enumerate(responses)]
    separate = collate_sequences(sequences)
    return separate.to(device), replace(separate, prefixes=PrefixTree.of(sequences)).to(device)


def relative_error(values: Tensor, expected: Tensor) -> float:
    """The mean difference, relative to the mean size of the expected values."""
    values, expected = values.detach().float(), expected.detach().float()
    return float((values - expected).abs().mean() / expected.abs().mean().clamp(min=1e-30))
