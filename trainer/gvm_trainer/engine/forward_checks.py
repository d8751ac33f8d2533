"""Tries the learner's shortcuts on the loaded models before training: packing, its own logits, and shared prefixes.

Every method is collective. The reference policy is like the policy, so it needs no checks of its own.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial

import torch
import torch.distributed as dist

from gvm_api.errors import SpecProblem
from gvm_api.spec.teacher import blaming_the_teacher
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.model.logits_check import check_logits
from gvm_trainer.engine.model.packing_check import carries_state
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.model.prefix_check import kernel_fault, model_fault


@dataclass(kw_only=True, slots=True)
class ForwardChecks:
    """The checks of models that are in evaluation mode, and the warnings that they have given."""

    policy: TokenLogprobs
    auxiliary_models: Sequence[TokenLogprobs]
    gang: Gang
    dtype: torch.dtype
    warnings: list[SpecProblem] = field(default_factory=list)

    def pad_models_with_a_state(self) -> list[TokenLogprobs]:
        """Stop packing for the models that turn out to mix sequences, and return them."""
        padded = []
        for module in (self.policy, *self.auxiliary_models):
            if module.takes_rows and any(self._of_all_ranks(carries_state(module, self.gang.device, self.dtype))):
                module.pad_sequences()
                padded.append(module)
        return padded

    def check_logits(self) -> None:
        """All ranks have the same weights and tokens, and so the same result."""
        self.warnings += check_logits(self.policy, self.gang.device, self.dtype)
        with blaming_the_teacher():
            for module in self.auxiliary_models:
                self.warnings += check_logits(module, self.gang.device, self.dtype)

    def can_share_prefixes(self) -> bool:
        """Whether all models give the same results with shared prefixes."""
        modules = [self.policy, *self.auxiliary_models]
        if not all(module.takes_rows for module in modules):
            return False
        of_models = [partial(model_fault, module) for module in modules]
        for check in (partial(kernel_fault), *of_models):
            for fault in self._of_all_ranks(check(self.gang.device, self.dtype)):
                if fault:
                    self.warnings.append(
                        SpecProblem("", f"the learner does not share prefixes, which makes it slower, because {fault}")
                    )
                    return False
        return True

    def _of_all_ranks[T](self, result: T) -> list[T]:
        results = [result] * self.gang.size
        dist.all_gather_object(results, result, group=self.gang.control)
        return results
