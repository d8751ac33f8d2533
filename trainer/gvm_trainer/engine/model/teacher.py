"""A teacher that the learner loads. It gives its whole distribution at each position, in the head's parts."""

from dataclasses import dataclass, replace

import torch
from torch import Tensor, nn

from gvm_trainer.engine.model.policy_model import Divergence, TokenLogprobs
from gvm_trainer.losses.batching import TokenBatch
from gvm_trainer.losses.distillation import divergence


@dataclass(frozen=True, kw_only=True, slots=True)
class Teacher:
    """A frozen model, and the limit of `algorithm.teacher.clip`."""

    module: TokenLogprobs
    head: tuple[Tensor, ...]
    """The weight of its head, and the bias if it has one. They are whole on every rank, because the policy's backward
    pass needs them, in which ZeRO 3 cannot gather another model's."""
    clip: float

    def read(self, tokens: TokenBatch, *, num_parts: int) -> Divergence:
        """Run the decoder. Only its outputs are kept, so its activations and the policy's never exist together."""
        # A policy can sample one of the unused rows at the end of its output layer, which the teacher may not have.
        last = len(self.head[0]) - 1
        with torch.no_grad():
            hidden = self.module(replace(tokens, input_ids=tokens.input_ids.clamp(max=last)), without_head=True)
        parts = tokens.at_contexts(hidden).tensor_split(num_parts)

        def of_part(log_probs: Tensor, part: int) -> Tensor:
            logits = nn.functional.linear(parts[part], *self.head).to(log_probs.dtype)
            theirs = self.module.transform.capped(logits).log_softmax(dim=-1)
            if theirs.shape != log_probs.shape:
                theirs = theirs[:, torch.arange(log_probs.shape[1], device=theirs.device).clamp(max=last)]
            return divergence(log_probs, theirs, clip=self.clip)

        return of_part
