"""Tries the learner's shortcuts on the loaded models before training: sharding, packing, logits and shared prefixes.

All ranks take part. The reference policy is like the policy, so it needs no checks of its own.
"""

from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial

import numpy as np
import torch
from torch import nn

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec.teacher import blaming_the_teacher
from gvm_tasks.datatypes.samples import TokenSequence
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.model.logits_check import check_logits
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.model.prefix_check import TOLERANCE, kernel_fault, model_fault, relative_error
from gvm_trainer.losses.batching import collate_sequences


def check_forward_passes(
    policy: TokenLogprobs, others: Sequence[TokenLogprobs], gang: Gang, dtype: torch.dtype
) -> tuple[bool, list[SpecProblem]]:
    """Whether the models can share prefixes, and warnings. Those that mix packed sequences get padded ones from now on.

    The models must be in evaluation mode.
    """
    modules = [policy, *others]
    for module in modules:
        if module.takes_rows and any(gang.all_gather(carries_state(module, gang.device, dtype))):
            module.pad_sequences()
    warnings = check_logits(policy, gang.device, dtype)  # all ranks have the same weights, and so the same result
    with blaming_the_teacher():
        for module in others:
            warnings += check_logits(module, gang.device, dtype)
    if not all(module.takes_rows for module in modules):
        return False, warnings
    for check in (partial(kernel_fault), *(partial(model_fault, module) for module in modules)):
        if fault := gang.first_fault(check(gang.device, dtype)):
            reason = f"the learner does not share prefixes, which makes it slower, because {fault}"
            return False, [*warnings, SpecProblem("", reason)]
    return True, warnings


def check_sharding(module: TokenLogprobs, device: torch.device) -> None:
    """For ZeRO 3, which gathers a module's weights from all ranks when it is called. All ranks must call this.

    Raises:
        SpecError: the tokens decide which modules are called, as with one module for each expert. Ranks would then
            compute with pieces of different weights.
    """
    num_vocab = module.model.config.get_text_config().vocab_size
    tokens = np.random.default_rng(0).integers(min(num_vocab, 100), size=32, dtype=np.int32)
    many = TokenSequence(prompt_token_ids=(int(tokens[0]),), response_token_ids=tokens[1:])
    if _called_modules(module, [many], device) != _called_modules(module, [], device):
        raise SpecError(
            "spec.learner.zeroStage",
            f"3 needs all processes to use the same weights, but the tokens decide which modules of "
            f"{type(module.model).__name__} are called",
            "set it to 2, or use transformers' own code for this model",
        )


@torch.no_grad()
def _called_modules(module: TokenLogprobs, sequences: list[TokenSequence], device: torch.device) -> list[nn.Module]:
    """The modules with weights that a forward pass calls, in that order."""
    called: list[nn.Module] = []
    with ExitStack() as hooks:
        for part in module.model.modules():
            if list(part.parameters(recurse=False)):
                hooks.enter_context(part.register_forward_pre_hook(lambda part, _: called.append(part)))
        module(collate_sequences(sequences).to(device))
    return called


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
