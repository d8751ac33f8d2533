"""Tries whether the learner's log-probabilities are those of the model's own `forward`.

The learner applies the head itself, so it must repeat whatever an architecture does to its logits; see
`logit_transform`.
"""

import numpy as np
import torch
from torch import Tensor

from gvm_api.errors import SpecError, SpecProblem
from gvm_tasks.datatypes.samples import TokenSequence
from gvm_trainer.engine.model.logit_transform import LogitTransform
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.losses.batching import collate_sequences

_NUM_TOKENS = 16
_SHARE_OF_SPREAD = 0.03
"""The difference that is tolerated besides rounding, relative to the standard deviation of the logits."""


@torch.no_grad()
def check_logits(module: TokenLogprobs, device: torch.device, dtype: torch.dtype) -> list[SpecProblem]:
    """Compare the two on made-up tokens, and return a warning if that is impossible. All ranks must call this.

    Both run the decoder with the same arguments, so its rounding errors do not count as a difference.

    Raises:
        ValueError: they differ.
    """
    name, num_vocab = type(module.model).__name__, module.model.config.get_text_config().vocab_size
    tokens = np.random.default_rng(0).integers(min(num_vocab, 100), size=_NUM_TOKENS + 1, dtype=np.int32)
    batch = collate_sequences([TokenSequence(prompt_token_ids=(int(tokens[0]),), response_token_ids=tokens[1:])])
    batch = batch.to(device)
    with module.at_temperature(1.0):
        ours = module(batch).logprobs
    try:
        logits = module.model(**module.decoder_arguments(batch)).logits[0, :_NUM_TOKENS].float()
    except (AttributeError, RuntimeError, TypeError, ValueError) as error:  # in a model's own code
        reason = f"the learner cannot compare its log-probabilities with those of {name}, which fails with {error!r}"
        return [SpecProblem("spec.model.path", reason, "watch parity_mean_abs")]
    theirs = logits.log_softmax(dim=-1).gather(1, batch.targets[:, None])[:, 0]
    difference = float((ours - theirs).abs().mean())
    tolerance = _tolerance(logits, dtype)
    if not difference > tolerance:  # training reports values that are not finite
        return []
    reason = f"the learner's log-probabilities differ from those of {name} by {difference:.2g} nats per token"
    # For example, vLLM applies a logit_scale in a Llama's config.json, and transformers does not. Parity decides.
    with module.transformed(LogitTransform()):
        ignores_transform = (module(batch).logprobs - theirs).abs().mean() <= tolerance
    if ignores_transform:
        reason += ", because transformers ignores the scale or cap of the logits in its config.json"
        return [SpecProblem("spec.model.path", reason, "remove it there, unless only vLLM will run the trained model")]
    raise SpecError(
        "spec.model.path",
        f"{reason}, so this model scales or caps its logits in a way that the learner does not know",
        "choose another model, and report this one's config.json to the project",
    )


def _tolerance(logits: Tensor, dtype: torch.dtype) -> float:
    """In nats. transformers scales and caps logits in their own type, and so rounds the largest up to three times."""
    rounding = 2 * torch.finfo(dtype).eps * logits.abs().amax(dim=-1).mean()
    return float(rounding + _SHARE_OF_SPREAD * logits.std(dim=-1).mean()) + 1e-5
