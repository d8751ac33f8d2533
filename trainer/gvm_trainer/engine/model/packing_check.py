"""Tries whether a loaded model carries a state from one packed sequence into the next."""

import numpy as np
import torch

from gvm_tasks.datatypes.samples import TokenSequence
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.model.prefix_check import TOLERANCE, relative_error
from gvm_trainer.losses.batching import collate_sequences


@torch.no_grad()
def carries_state(module: TokenLogprobs, device: torch.device, dtype: torch.dtype) -> bool:
    """Whether a short sequence's hidden states depend on the sequence before it. All ranks must call this."""
    num_vocab = module.model.config.get_text_config().vocab_size
    *others, last = np.split(np.random.default_rng(0).integers(min(num_vocab, 100), size=18, dtype=np.int32), [8, 16])
    hidden = []
    for other in others:
        sequences = [
            TokenSequence(prompt_token_ids=(int(tokens[0]),), response_token_ids=tokens[1:]) for tokens in (other, last)
        ]
        batch = collate_sequences(sequences).to(device)
        hidden.append(batch.at_contexts(module(batch, without_head=True))[-1])
    return relative_error(*hidden) > TOLERANCE[dtype]
