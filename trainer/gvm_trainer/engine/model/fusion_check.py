"""Compiles the policy before training, and proves on made-up sequences that its gradient stays the same."""

from collections.abc import Iterator
from dataclasses import replace

import numpy as np
import torch
from torch import Tensor

from gvm_api.errors import SpecProblem
from gvm_api.spec import LearnerSpec
from gvm_tasks.datatypes.samples import TokenSequence
from gvm_trainer.engine.model.fusion import Fusion
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.model.prefix_check import relative_error
from gvm_trainer.losses.batching import TokenBatch, collate_sequences
from gvm_trainer.losses.prefixes import PrefixTree

_MOST_TOKENS = 4096
"""Kernels are tuned for the size that they are compiled with, and beyond this one it no longer matters."""
_LENGTH = 128
_TOLERANCE = 0.5
"""Rounding in bfloat16 changes a deep model's gradient by tenths of its size, and a wrong kernel by all of it."""


def checked_fusion(
    policy: TokenLogprobs, learner: LearnerSpec, device: torch.device, *, shares_prefixes: bool
) -> Fusion | SpecProblem:
    """A warning if compiling does not work. Ranks need not agree on that, because compiled code has no collectives."""
    fusion = Fusion(policy)
    if learner.zero_stage == 3 or not policy.takes_rows or not fusion.layers:
        fault: str | None = "that needs a zeroStage below 3, and layers whose sequences can be packed"
    else:
        fault = fusion_fault(fusion, device, max_tokens=learner.micro_batch_tokens, shares_prefixes=shares_prefixes)
    return SpecProblem("", f"the learner is not compiled, which makes it slower, because {fault}") if fault else fusion


def fusion_fault(fusion: Fusion, device: torch.device, *, max_tokens: int, shares_prefixes: bool) -> str | None:
    """How the compiled policy, in training mode, fails. None if it works."""
    num_vocab = fusion.policy.model.config.get_text_config().vocab_size
    for batch in _batches(num_vocab, min(max_tokens, _MOST_TOKENS), shares_prefixes=shares_prefixes):
        expected = _gradient(fusion, batch.to(device))
        try:
            with fusion.active():
                error = relative_error(_gradient(fusion, batch.to(device)), expected)
        except torch._dynamo.exc.TorchDynamoException as failure:
            return f"torch.compile fails ({str(failure).strip().splitlines()[0]})"
        if not error <= _TOLERANCE:
            return f"torch.compile changes the gradient by {error:.0%}"
    return None


def _gradient(fusion: Fusion, batch: TokenBatch) -> Tensor:
    """That of the first layer which is trained, because it has passed through all others."""
    trained = ([p for p in layer.parameters() if p.requires_grad] for layer in fusion.layers)
    total = fusion.policy(batch).logprobs.sum()
    gradients = torch.autograd.grad(total, next(filter(None, trained)), materialize_grads=True)
    return torch.cat([gradient.flatten() for gradient in gradients])


def _batches(num_vocab: int, num_tokens: int, *, shares_prefixes: bool) -> Iterator[TokenBatch]:
    length = max(min(_LENGTH, num_tokens // 2), 4)
    rows = np.random.default_rng(0).integers(num_vocab, size=(max(num_tokens // length, 2), length), dtype=np.int32)
    prompt = tuple(rows[0, : length // 4].tolist())
    sequences = [TokenSequence(prompt_token_ids=prompt, response_token_ids=row[len(prompt) :]) for row in rows]
    yield (separate := collate_sequences(sequences))
    if shares_prefixes:
        yield replace(separate, prefixes=PrefixTree.of(sequences))
