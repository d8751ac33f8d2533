"""The head's path for bfloat16, against autograd in float64, and the bytes that it moves."""

import pytest
import torch
from token_batches import collate_tokens
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves
from transformers import LlamaConfig, LlamaForCausalLM

from gvm_trainer.engine.model.head_scores import head_scores, with_gradient
from gvm_trainer.engine.model.logit_transform import LogitTransform
from gvm_trainer.engine.model.policy_model import TokenLogprobs
from gvm_trainer.engine.sketches import HeadSketch, SketchSum

VOCABULARY = 4096


@pytest.mark.parametrize("transform", [LogitTransform(), LogitTransform(temperature=0.9), LogitTransform(cap=100.0)])
def test_scores_and_gradients_match_autograd(transform: LogitTransform) -> None:
    torch.manual_seed(0)
    logits, targets = 3 * torch.randn(6, 500), torch.arange(6)
    logits[0, 0], logits[1, 1], logits[2, 9] = 20.5, -150.0, -torch.inf  # nearly sure, beyond float32, and masked
    narrow, wide = logits.bfloat16().requires_grad_(), logits.bfloat16().double().requires_grad_()
    scores, capped = head_scores(narrow.detach(), targets, transform, None), transform.capped(wide)
    expected, weights = capped.log_softmax(-1).gather(1, targets[:, None])[:, 0], torch.randn(6)
    (weights * with_gradient(narrow, targets, scores.logprobs, transform)).sum().backward()
    (weights * expected).sum().backward()
    torch.testing.assert_close(scores.logprobs, expected.float(), rtol=1e-6, atol=1e-6)
    torch.testing.assert_close(scores.entropy, torch.distributions.Categorical(logits=capped).entropy().float())
    assert 1e-6 < -expected[0] < 1e-3, "1 − π is 0 in bfloat16"
    torch.testing.assert_close(narrow.grad.double(), wide.grad, rtol=3 * 2**-8, atol=2e-7)


class Traffic(TorchDispatchMode):
    """Bytes that operations read and write of tensors with about one value per token and word of the vocabulary."""

    num_bytes = 0

    def __torch_dispatch__(self, function, types, arguments=(), keywords=None):
        result = function(*arguments, **(keywords or {}))
        touches_few = function.overloadpacket.__name__ in ("gather", "scatter_", "_unsafe_view")
        if not (function.is_view or touches_few):
            tensors = [each for each in tree_leaves((arguments, result)) if isinstance(each, torch.Tensor)]
            self.num_bytes += sum(each.nbytes for each in tensors if each.numel() == 100 * VOCABULARY)
        return result


def update(*, with_sketch: bool, temperature: float = 1.0, **arguments) -> tuple[float, torch.Tensor, torch.Tensor]:
    torch.manual_seed(0)
    sizes = {"hidden_size": 16, "intermediate_size": 16, "num_hidden_layers": 1, "num_attention_heads": 2}
    model = LlamaForCausalLM(LlamaConfig(vocab_size=VOCABULARY, initializer_range=0.3, **sizes)).bfloat16()
    policy = TokenLogprobs(model, head_chunks=2, temperature=temperature)
    sketch = SketchSum(HeadSketch(num_vocab=VOCABULARY, width=16, seed=0), num_samples=1)
    with Traffic() as traffic:
        policy(
            collate_tokens([((1, 2), range(200))]), sketch if with_sketch else None, **arguments
        ).logprobs.sum().backward()
    return traffic.num_bytes / (200 * VOCABULARY), policy.head.weight.grad.float(), sketch.sketches()


def test_an_update_moves_less_than_half_of_the_122_bytes_per_logit_that_autograd_alone_would() -> None:
    assert update(with_sketch=False)[0] == 44
    assert update(with_sketch=True)[0] == 56


@pytest.mark.parametrize("temperature", [1.0, 0.7])
def test_the_gradient_and_its_sketch_are_those_of_autograd(temperature: float) -> None:
    few, *lean = update(with_sketch=True, temperature=temperature)
    many, *general = update(with_sketch=True, temperature=temperature, divergence=lambda log_probs, _: log_probs[:, 0])
    assert few < many
    for ours, theirs in zip(lean, general, strict=True):
        assert (ours - theirs).norm() < 0.01 * theirs.norm()
