"""How many samples share a prefill, against simulated gradients and for typical lengths."""

import numpy as np
import pytest
from drawn_samples import named, rollout_of
from token_prices import DEAR_TRAINING

from gvm_api.cost import GPU_LIKE
from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.samples import Group
from gvm_trainer.method.baselines.baseline import Baseline
from gvm_trainer.method.tuning.cost_model import STRENGTH, CostModel, Selection
from gvm_trainer.method.tuning.group_size import cheapest_group_size, information
from gvm_trainer.method.tuning.tuner import Tuner


@pytest.mark.parametrize("group_size", [1, 2, 8])
@pytest.mark.parametrize("common", [0.15, 1.0])
@pytest.mark.parametrize("estimator", ["raft", "baseline"])
def test_information_is_that_of_simulated_gradients(group_size, common, estimator) -> None:
    draw, predicted = np.random.default_rng(0), np.array([0.1, 0.6])
    rates = np.tile(predicted, 200_000)
    p = draw.beta(STRENGTH * rates, STRENGTH * (1 - rates))
    is_accepted = draw.random((group_size, p.size)) < p
    spread = np.sqrt(np.average((1 - p) ** 2, weights=p) * (1 / common - 1))
    scores = 1 - p + spread * draw.choice([-1, 1], is_accepted.shape)
    counts = np.maximum(is_accepted.sum(axis=0), 1) if estimator == "raft" else group_size
    gradients = (is_accepted * scores).sum(axis=0) / counts
    drawn = gradients.mean() ** 2 / (gradients**2).mean() / group_size
    assert information(predicted, group_size, common, estimator) == pytest.approx(drawn, rel=0.04)


def chosen(*, rate=0.1, prompt=60, response=50, p_duplicate=0.0, most=64, num_samples=256, kept=0.0):
    model = CostModel(
        rates=np.full(1024, rate),
        prompt_tokens=np.resize(prompt, 1024).astype(float),
        accepted_tokens=response,
        rejected_tokens=response,
        num_samples=num_samples,
        estimator="baseline" if kept else "raft",
        rejected_share=kept,
        prices=DEAR_TRAINING,
        selection=Selection(is_broad=False, exploration=0.1),
    )
    parts = {
        "algorithm": {"name": "raftpp", "promptsPerIteration": 1024, "updatesPerIteration": 4},
        "allocation": {"policy": "gvm_auto", "maxSamples": most},
    }
    spec = {"model": {"path": "m"}, "dataset": {"path": "d"}, **parts}
    return cheapest_group_size(model, JobSpec.model_validate(spec), p_duplicate=p_duplicate)


def test_short_varied_responses_share_a_prefill_and_the_saving_is_no_more_than_that_prefill() -> None:
    decision = chosen()
    assert decision.value == 4
    sample = 50 + 0.1 * 3.1 * 110
    assert 1.1 < decision.measured["expected_saving"] <= (sample + 0.62 * 60) / (sample + 0.62 * 60 / 4)


def test_a_fitted_baseline_has_groups_unless_training_on_rejected_responses_is_most_of_the_cost() -> None:
    assert (chosen(kept=0.02).value, chosen(kept=1.0).value) == (4, 1)


@pytest.mark.parametrize(
    "task",
    [
        {"prompt": 100, "response": 1000},
        {"prompt": 2000, "response": 3, "rate": 0.5, "p_duplicate": 1.0},
        {"prompt": 20, "rate": 0.75},
    ],
    ids=["long reasoning", "one correct answer that is found often", "mostly solved"],
)
def test_group_size_is_one_if_more_prompts_are_the_better_use_of_the_budget(task) -> None:
    decision = chosen(**task)
    assert (decision.value, decision.reason) == (1, "one sample each of more prompts is the better use of the budget")


@pytest.mark.parametrize(
    ("limit", "group_size"), [({"most": 3}, 2), ({"most": 1}, 1), ({"num_samples": 64}, 2), ({"num_samples": 63}, 1)]
)
def test_max_samples_and_small_updates_limit_the_group_size(limit, group_size) -> None:
    assert chosen(**limit).value == group_size


def recommended(**allocation):
    algorithm = {"name": "grpo", "baseline": "weighted", "promptsPerIteration": allocation.pop("prompts", 1024)}
    algorithm["updatesPerIteration"] = 4
    paths = {"model": {"path": "m"}, "dataset": {"path": "d"}}
    return JobSpec.model_validate(paths | {"algorithm": algorithm, "allocation": {"policy": "gvm_auto", **allocation}})


def group_sizes(spec, *iterations, tuner=None):
    """The size before the first iteration and after each. One is the log-probability of its responses, and levels."""
    baseline, draw = Baseline(), np.random.default_rng(0)
    tuner = tuner or Tuner(spec, GPU_LIKE, baseline, is_broad=True)
    decisions = [tuner.for_sampling(1024).decisions["width"]]
    for logprob, spread in iterations:
        rewards = draw.normal(0, spread, (64, 1)) + (draw.random((64, decisions[-1].value)) < 0.6)
        groups = [
            Group(
                prompt=named(str(at)),
                rollouts=tuple(
                    rollout_of("accepted" if r > 0.5 else "rejected", str(at), i, reward=r, logprobs=[logprob])
                    for i, r in enumerate(row)
                ),
                accept_rate=0.6,
            )
            for at, row in enumerate(rewards.tolist())
        ]
        tuner.observe_samples(groups)
        baseline.levels.observe(groups)
        decisions.append(tuner.for_sampling(1024).decisions["width"])
    return [decision.value for decision in decisions], decisions[-1].reason


ALIKE, VARIED, LEVELS = (-0.5, 0.0), (-6.0, 0.0), (-0.5, 1.0)


@pytest.mark.parametrize(
    ("iterations", "expected", "reason"),
    [
        ([ALIKE] * 3, [2, 2, 2, 2], "a second sample"),
        ([VARIED], [2, 4], "correct responses vary"),
        ([LEVELS], [2, 4], "the level of the rewards differs"),
        ([VARIED, ALIKE, ALIKE, ALIKE], [2, 4, 4, 4, 4], "earlier iterations"),
    ],
)
def test_the_recommended_job_draws_pairs_until_it_has_a_reason_for_more(iterations, expected, reason) -> None:
    drawn, last_reason = group_sizes(recommended(), *iterations)
    assert (drawn, last_reason[: len(reason)]) == (expected, reason)


@pytest.mark.parametrize(
    ("limits", "expected"),
    [
        ({"maxSamples": 1}, [1, 1]),
        ({"maxSamples": 3}, [2, 3]),
        ({"minSamples": 6}, [6, 6]),
        ({"samplesPerPrompt": 3}, [3, 4]),
        ({"prompts": 64}, [2, 2]),
        ({"prompts": 8}, [1, 1]),
    ],
    ids=str,
)
def test_the_recommended_job_keeps_to_its_limits(limits, expected) -> None:
    assert group_sizes(recommended(**limits), VARIED)[0] == expected


def test_a_resumed_run_keeps_its_group_size(tmp_path) -> None:
    spec = recommended()
    tuner, resumed = (Tuner(spec, GPU_LIKE, Baseline()) for _ in range(2))
    group_sizes(spec, VARIED, ALIKE, ALIKE, ALIKE, tuner=tuner)
    tuner.save(tmp_path)
    resumed.load(tmp_path)
    assert group_sizes(spec, tuner=resumed) == ([4], "earlier iterations have shown that larger groups suit this task")
