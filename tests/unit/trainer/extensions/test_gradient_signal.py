"""The share of signal in a gradient, against gradients whose mean and variance are known."""

import numpy as np
import pytest
from drawn_samples import training_sample

from gvm_trainer.datatypes.samples import TrainingSample
from gvm_trainer.extensions.sketches.signal import Agreement, agreement

LENGTH = 64


def sample(prompt: str, index: int = 0, *, advantage: float = 1.0, stage: str = "main") -> TrainingSample:
    return training_sample(
        key=(prompt, stage, index),  # type: ignore[arg-type]
        prompt_token_ids=(1,),
        response_token_ids=(2,),
        old_logprobs=(0.0,),
        rollout_logprobs=(0.0,),
        advantage=advantage,
        weight=0.5,
    )


def of(gradients: dict[str, list[float]]) -> Agreement:
    samples = [sample(prompt) for prompt in gradients]
    return agreement(samples, {each.key: np.array(gradients[each.key[0]]) for each in samples})


def test_signal_is_one_for_equal_gradients_and_zero_for_orthogonal_or_opposite() -> None:
    assert of({"a": [1.0, 0.0], "b": [1.0, 0.0]}).signal == pytest.approx(1.0)
    assert of({"a": [1.0, 1.0], "b": [1.0, -1.0]}).signal == 0.0
    assert of({"a": [1.0, 0.0], "b": [-1.0, 0.0]}).signal == 0.0, "not below 0"


def test_signal_needs_at_least_two_prompts() -> None:
    assert of({"a": [1.0, 0.0]}).signal is None
    assert Agreement().signal is None


def test_the_share_is_that_of_simulated_gradients() -> None:
    """‖g‖² = 1 and v = 9: of 18 prompts' gradient 18/(18 + 9) is signal, however they are divided among updates."""
    generator, shares = np.random.default_rng(0), []
    mean = np.eye(LENGTH)[0]
    for _ in range(300):
        total = Agreement()
        for _update in range(3):
            noise = generator.standard_normal((6, LENGTH)) * np.sqrt(9.0 / LENGTH)
            total += of({str(at): (mean + each).tolist() for at, each in enumerate(noise)})
        shares.append((total.products / total.num_pairs, total.squares / total.num_prompts))
    common, square = np.mean(shares, axis=0) / 0.25  # weights of ½
    assert common == pytest.approx(1.0, abs=0.05)
    assert square == pytest.approx(10.0, rel=0.02)
    whole = Agreement(num_prompts=18, num_pairs=90, products=90 * common, squares=18 * square)
    assert whole.signal == pytest.approx(18 / 27, abs=0.02)


def test_a_prompt_s_samples_are_one_contribution_and_stored_responses_none() -> None:
    samples = [sample("a"), sample("a", 1, advantage=-1.0), sample("b"), sample("c", stage="replay"), sample("d")]
    gradients = [[3.0, 0.0], [1.0, 0.0], [2.0, 0.0], [0.0, 9.0], [np.nan, 0.0]]
    prompt_agreement = agreement(samples, {s.key: np.array(g) for s, g in zip(samples, gradients, strict=True)})
    assert (prompt_agreement.num_prompts, prompt_agreement.num_pairs) == (2, 2)
    assert prompt_agreement.signal == pytest.approx(1.0), "a gives 3 − 1, as much as b"
