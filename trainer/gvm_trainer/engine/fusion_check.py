"""Compiles the policy before training, and proves on made-up samples that its results stay the same.

Each rank computes a full micro-batch twice, eagerly and compiled, as an update would: with the reference policy and the
job's hooks. It compares what they measure, and the gradient of each kind of module on its own, because a norm's wrong
gradient would be lost among those of the matrices. The ranks only compile if all of them find no fault.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial

import numpy as np
import torch
from torch import Tensor, nn

from gvm_api.errors import SpecProblem
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.constraint import AllowedTokens, compress_set
from gvm_tasks.datatypes.samples import TrainingSample
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.model.adapter import adapter_parameters
from gvm_trainer.engine.model.fusion import Fusion
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.losses.batching import TrainingBatch, collate
from gvm_trainer.losses.prefixes import PrefixTree

Forward = Callable[[TrainingBatch], dict[str, Tensor]]
"""An update's forward passes on a batch. Gives the results by name; the loss depends on those that need a gradient."""

_TOLERANCE = {torch.float32: 0.02, torch.bfloat16: 0.2}
"""The largest norm of a difference, relative to that of the eager result. ADR 14 compares it with rounding."""
_LENGTH = 128
_MOST_VALUES = 1 << 14
"""Values that are kept of each weight's gradient. Whole gradients would take memory that ZeRO 2 never needs."""
_ADAPTER_SCALE = 0.01


def checked_fusion(
    policy: TokenLogprobs, forward: Forward, spec: JobSpec, gang: Gang, *, shares_prefixes: bool
) -> Fusion | SpecProblem:
    """The compiled policy, or a warning if compiling does not work on some rank. All ranks call this."""
    fusion = Fusion(policy)
    if spec.learner.zero_stage == 3 or not policy.takes_rows or not fusion.layers:
        return not_compiled("that needs a zeroStage below 3, and layers whose sequences can be packed")
    batches = made_up_batches(
        policy,
        num_tokens=spec.learner.micro_batch_tokens,
        longest=spec.longest_sequence,
        shares_prefixes=shares_prefixes,
        has_turns=spec.environment is not None,
    )
    fault = gang.first_fault(fusion_fault(fusion, forward, [batch.to(gang.device) for batch in batches]))
    return fusion if fault is None else not_compiled(fault)


def not_compiled(fault: str) -> SpecProblem:
    """The warning for a learner that runs eagerly, although its job asks for compiling."""
    return SpecProblem("", f"the learner is not compiled, which makes it slower, because {fault}")


def fusion_fault(fusion: Fusion, forward: Forward, batches: Sequence[TrainingBatch]) -> str | None:
    """How the compiled policy, in training mode, fails. None if it works."""
    policy = fusion.policy
    tolerance = _TOLERANCE[policy.head.weight.dtype]
    with _adapter_at_work(policy.model):
        for batch in batches:
            expected = _results(policy, forward, batch)
            with fusion.active():
                found = _results(policy, forward, batch)
            if fusion.fault is not None:
                return fusion.fault
            for name, values in expected.items():
                error = float((found[name] - values).norm() / values.norm().clamp(min=1e-30))
                if not error <= tolerance:
                    return f"torch.compile changes the {name} by {error:.0%}"
    return None


def made_up_batches(
    policy: TokenLogprobs, *, num_tokens: int, longest: int, shares_prefixes: bool, has_turns: bool
) -> Iterator[TrainingBatch]:
    """A full micro-batch for each case that training compiles separately.

    Its sequences share their prefix or not, and the first is within the model's sliding window or beyond it. A job
    with turns also gets one with a constrained turn, whose excluded tokens give the head extreme logits.
    """
    config = policy.model.config.get_text_config()
    usual_length = max(min(_LENGTH, longest, num_tokens // 2), 4)
    window = getattr(config, "sliding_window", None) or longest
    first_lengths = [usual_length]
    if usual_length <= window < min(longest, num_tokens):
        first_lengths.append(window + 2)  # a tree leaves out the last token
    for first_length in first_lengths:
        num_others = max((num_tokens - first_length) // usual_length, 1)
        lengths = [first_length] + [usual_length] * num_others
        samples = _samples(lengths, prompt_length=usual_length // 4, num_vocab=config.vocab_size)
        separate = collate(samples)
        yield separate
        if shares_prefixes:
            yield replace(separate, prefixes=PrefixTree.of(samples))
    if has_turns:
        first, *others = samples
        yield collate([_constrained(first, num_vocab=config.vocab_size), *others])


def _constrained(sample: TrainingSample, *, num_vocab: int) -> TrainingSample:
    """The sample as if only the tokens of its own response had been allowed."""
    response = sample.response_token_ids
    is_allowed = np.isin(np.arange(num_vocab), response)
    bits = np.packbits(is_allowed, bitorder="little").tobytes()
    allowed = AllowedTokens((compress_set(bits),), np.zeros(len(response), np.int32))
    return replace(sample, allowed=allowed)


def _samples(lengths: Sequence[int], *, prompt_length: int, num_vocab: int) -> list[TrainingSample]:
    """Random responses to one prompt. Their advantages differ, so that a kernel cannot ignore them unnoticed."""
    generator = np.random.default_rng(0)
    prompt = tuple(generator.integers(num_vocab, size=prompt_length).tolist())
    samples = []
    for index, length in enumerate(lengths):
        response = generator.integers(num_vocab, size=length - prompt_length, dtype=np.int32)
        logprobs = np.zeros(len(response), np.float32)
        sample = TrainingSample(
            key=("check", "main", index),
            prompt_token_ids=prompt,
            response_token_ids=response,
            old_logprobs=logprobs,
            rollout_logprobs=logprobs,
            advantages=generator.random(len(response)),
            weight=1.0,
        )
        samples.append(sample)
    return samples


def _results(policy: TokenLogprobs, forward: Forward, batch: TrainingBatch) -> dict[str, Tensor]:
    """What `forward` gives, and the gradients that follow from it."""
    outputs = forward(batch)
    objective = torch.stack([output @ batch.advantages for output in outputs.values() if output.requires_grad]).sum()
    results = {name: output.detach().float() for name, output in outputs.items()}
    return results | _gradients(policy.model, objective)


def _gradients(model: nn.Module, objective: Tensor) -> dict[str, Tensor]:
    """Evenly spaced values of the gradient, for each kind of module, such as model.layers.*.mlp.up_proj.

    A bias counts with its matrix, because its gradient can be zero apart from rounding, as it is for keys.
    """
    trained = {name: weight for name, weight in model.named_parameters() if weight.requires_grad}
    kept = {name: weight.new_zeros(_spaced(weight).shape, dtype=torch.float32) for name, weight in trained.items()}

    def keep(name: str, gradient: Tensor | None) -> Tensor | None:
        if gradient is None:
            return None
        kept[name].copy_(_spaced(gradient))
        return gradient.new_zeros(()).expand_as(gradient)  # takes no memory

    with ExitStack() as hooks:
        for name, weight in trained.items():
            hooks.enter_context(weight.register_hook(partial(keep, name)))  # type: ignore[no-untyped-call]  # torch
        torch.autograd.grad(objective, list(trained.values()), allow_unused=True)
    by_kind: defaultdict[str, list[Tensor]] = defaultdict(list)
    for name, values in kept.items():
        module = name.removesuffix(".weight").removesuffix("bias").rstrip("._")
        kind = re.sub(r"\.\d+\b", ".*", module)
        by_kind[f"gradient of {kind}"].append(values)
    return {kind: torch.cat(values) for kind, values in by_kind.items()}


def _spaced(tensor: Tensor) -> Tensor:
    step = (tensor.numel() // _MOST_VALUES) | 1  # an even one would meet the same few columns in every row
    return tensor.flatten()[::step]


@contextmanager
def _adapter_at_work(model: nn.Module) -> Iterator[None]:
    """A block in which no matrix of an adapter is zero. A new adapter's B is, and so is the gradient of its A."""
    zeros = [weight.detach() for weight in adapter_parameters(model) if not weight.any()]
    generator = torch.Generator().manual_seed(0)
    for weight in zeros:
        weight.copy_(_ADAPTER_SCALE * torch.randn(weight.shape, generator=generator))
    try:
        yield
    finally:
        for weight in zeros:
            weight.zero_()
