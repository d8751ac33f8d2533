"""A teacher that the learner loads. It provides its full distribution at each position, one head chunk at a time."""

from dataclasses import dataclass, replace
from typing import Any

import torch
from torch import Tensor, nn
from transformers import PreTrainedTokenizerBase

from gvm_api.errors import SpecProblem
from gvm_api.spec import JobSpec
from gvm_api.spec.teacher import blaming_the_teacher
from gvm_host.model_folder import check_teacher_config
from gvm_host.model_source import locate
from gvm_tasks.prompts.tokenizer import load_tokenizer
from gvm_trainer.engine.engine import Engine
from gvm_trainer.engine.hooks import ForwardHook
from gvm_trainer.engine.model.model_check import check_kind, read_config
from gvm_trainer.engine.model.policy_model import Divergence, TokenLogprobs
from gvm_trainer.extensions.teacher.objective import divergence
from gvm_trainer.extensions.teacher.tokens import check_tokens
from gvm_trainer.losses.batching import TokenBatch
from gvm_trainer.losses.token_masks import TokenMasks


@dataclass(frozen=True, kw_only=True, slots=True)
class Teacher:
    """A frozen model, and the limit of `algorithm.teacher.clip`."""

    module: TokenLogprobs
    head: tuple[Tensor, ...]
    """The weight of its head, and the bias if it has one. Every rank holds them in full, because the policy's backward
    pass needs them, and ZeRO 3 cannot gather another model's weights during that pass."""
    clip: float

    def read(self, tokens: TokenBatch, *, num_parts: int) -> Divergence:
        """Run the decoder. Only its outputs are kept, so its activations and the policy's never exist together."""
        # A policy can sample one of the unused rows at the end of its output layer, which the teacher may not have.
        last_token = len(self.head[0]) - 1
        with torch.no_grad():
            hidden = self.module(replace(tokens, input_ids=tokens.input_ids.clamp(max=last_token)), without_head=True)
        parts = tokens.at_contexts(hidden).tensor_split(num_parts)
        masks = None if tokens.masks is None else tokens.masks.split(num_parts)

        def of_part(log_probs: Tensor, part: int) -> Tensor:
            logits = nn.functional.linear(parts[part], *self.head).to(log_probs.dtype)
            teacher_log_probs = self.module.transform.capped(logits).log_softmax(dim=-1)
            if teacher_log_probs.shape != log_probs.shape:
                columns = torch.arange(log_probs.shape[1], device=teacher_log_probs.device).clamp(max=last_token)
                teacher_log_probs = teacher_log_probs[:, columns]
            if masks is not None:
                teacher_log_probs = _renormalised(teacher_log_probs, masks[part])
            return divergence(log_probs, teacher_log_probs, clip=self.clip)

        return of_part


def _renormalised(log_probs: Tensor, masks: TokenMasks) -> Tensor:
    """The teacher [n, V] under the policy's constraints. Excluded tokens stay, as the policy gives them no weight."""
    log_allowed = masks.applied_to(log_probs).logsumexp(dim=-1)
    return log_probs - (log_allowed * masks.is_constrained)[:, None]


class TeacherHook(ForwardHook):
    """Loads the job's teacher, and compares the policy with it at every position."""

    def __init__(self, engine: Engine) -> None:
        spec, self._policy = engine.spec, engine.policy
        assert spec.algorithm.teacher is not None
        assert spec.teacher_model is not None
        with blaming_the_teacher():
            module = engine.loader.frozen(spec.teacher_model)
        head: tuple[Tensor, ...] = tuple(module.head.parameters())
        if spec.learner.zero_stage == 3:
            with engine.gathered(head):
                head = tuple(parameter.detach().clone() for parameter in head)
        self._teacher, self.models = Teacher(module=module, head=head, clip=spec.algorithm.teacher.clip), [module]

    def before_forward(self, batch: TokenBatch) -> dict[str, Any]:
        """See `ForwardHook.before_forward`."""
        return {"divergence": self._teacher.read(batch, num_parts=self._policy.num_head_parts(batch))}


def check_loaded_teacher(spec: JobSpec, tokenizer: PreTrainedTokenizerBase) -> list[SpecProblem]:
    """Check the teacher in `path`, if the job has one, before its weights are read, and return the warnings.

    Raises:
        ValueError: it does not suit the job.
    """
    if (model := spec.teacher_model) is None:
        return []
    with blaming_the_teacher():
        source = locate(model)
        config = read_config(model, source.weights)
        check_kind(model, config)
        check_teacher_config(spec, config.to_dict())
        teacher_tokenizer = load_tokenizer(model)
    return check_tokens(spec, tokenizer, teacher_tokenizer, folders=(locate(spec.model).weights, source.weights))
