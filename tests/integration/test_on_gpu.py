"""What only a GPU can show: `make gpu` runs these."""

import pytest
import torch
from benchmarks.learner_memory import Case, run
from token_batches import collate_tokens
from transformers import Qwen2Config, Qwen2ForCausalLM

from gvm_trainer.engine.grad_norms.gradients import score_batch
from gvm_trainer.engine.model.policy_model import TokenLogprobs

pytestmark = [pytest.mark.gpu, pytest.mark.skipif(not torch.cuda.is_available(), reason="no NVIDIA GPU")]


@pytest.mark.parametrize("zero_stage", [2, 3])
def test_the_learner_takes_as_much_memory_as_planned(zero_stage: int) -> None:
    result = run(Case(shape="Qwen2.5-0.5B", dtype="bfloat16", zero_stage=zero_stage))
    assert result.ratio == pytest.approx(1.0, abs=0.15), result


def test_logprobs_and_gradient_norms_are_those_of_the_cpu() -> None:
    torch.manual_seed(0)
    config = Qwen2Config(
        vocab_size=5000,
        hidden_size=64,
        intermediate_size=160,
        num_hidden_layers=2,
        num_attention_heads=4,
        num_key_value_heads=2,
        tie_word_embeddings=True,
        initializer_range=0.2,
    )
    policy = TokenLogprobs(Qwen2ForCausalLM(config).eval())
    batch = collate_tokens([([3, 4], list(range(10, 60))), ([5], list(range(100, 130)))])
    scores_by_device = []
    for device in ("cpu", "cuda"):
        scores = score_batch(policy.to(device), batch.to(device), parameters="embeddings")
        scores_by_device.append([scores.logprobs.cpu(), scores.sq_norms.cpu()])
    for on_cpu, on_gpu in zip(*scores_by_device, strict=True):
        torch.testing.assert_close(on_gpu, on_cpu, rtol=1e-3, atol=1e-4)
