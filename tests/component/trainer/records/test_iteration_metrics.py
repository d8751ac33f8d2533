"""An iteration's figures, counted by hand on four samples."""

import math
from dataclasses import replace

import pytest
from drawn_samples import rollout_of

from gvm_tasks.datatypes.samples import Group, Outcome, PlanFigures, Prompt, Rollout, Stage, Variances
from gvm_trainer.engine.update_stats import UpdateStats
from gvm_trainer.records.iteration_metrics import plan_metrics, sample_metrics, update_metrics

BLOCK = [Prompt(id=i, text="1+1=", token_ids=(5, 6, 7), answer="2") for i in "ab"]


def groups_of(samples: dict[str, list[Rollout]], sizes: tuple[int, int] = (0, 0)) -> list[Group]:
    return [
        Group(prompt=prompt, rollouts=tuple(samples[prompt.id]), planned_size=size)
        for prompt, size in zip(BLOCK, sizes, strict=True)
    ]


PLAN = PlanFigures(
    policy="gvm_auto",
    predicted_variance=Variances(plan=1.0, uniform=2.0),
    num_at_floor=1,
    num_at_cap=0,
    num_explored=3,
)


def sample(
    prompt_id: str, stage: Stage, index: int, num_tokens: int, outcome: Outcome, *, cut: bool = False
) -> Rollout:
    finish_reason = "length" if cut else "stop"
    return rollout_of(outcome, prompt_id, index, token_ids=(1,) * num_tokens, stage=stage, finish_reason=finish_reason)


def test_samples_are_counted_by_stage_and_the_unjudged_do_not_lower_the_accept_rate() -> None:
    groups = {
        "a": [sample("a", "pilot", 0, 2, "accepted"), sample("a", "main", 0, 4, "rejected")],
        "b": [sample("b", "main", 0, 6, "timeout"), sample("b", "main", 1, 8, "accepted", cut=True)],
    }
    metrics = sample_metrics(groups_of(groups), 2.0)
    assert metrics.accept_rate == metrics.reward_mean == pytest.approx(2 / 3)
    assert metrics.reward_std == pytest.approx(2**0.5 / 3)
    assert (metrics.num_timeouts, metrics.num_errors, metrics.num_prompts) == (1, 0, 2)
    assert (metrics.tokens_generated_pilot, metrics.tokens_generated_main, metrics.tokens_prompt) == (2, 18, 6)
    # A prompt's samples share its prefill, and b has no pilot.
    assert (metrics.tokens_prompt_pilot, metrics.tokens_prompt_main) == (3, 6)
    assert (metrics.samples_per_second, metrics.tokens_per_second) == (2.0, 10.0)
    assert (metrics.response_tokens_mean, metrics.truncated_fraction) == (5.0, 0.25)


def test_a_plan_is_counted_with_its_pilot() -> None:
    pilot = {name: [sample(name, "pilot", 0, 2, "accepted")] for name in "ab"}
    metrics = plan_metrics(PLAN, groups_of(pilot, (3, 1)), None)
    assert (metrics.num_samples_pilot, metrics.num_samples_main, metrics.sample_size_max) == (2, 4, 3)
    assert metrics.sample_size_gini == pytest.approx(1 / 6)  # of 4 and 2
    assert (metrics.predicted_variance, metrics.predicted_variance_uniform) == (1.0, 2.0)
    assert metrics.realised_variance is metrics.realised_variance_uniform is None
    assert (metrics.num_at_floor, metrics.num_at_cap, metrics.num_explored) == (1, 0, 3)
    assert (metrics.num_sampled, metrics.num_samples_solved) == (2, 0)


def test_samples_of_solved_prompts_are_counted_and_skipped_prompts_are_not() -> None:
    outcomes: list[Outcome] = ["accepted"] * 5
    solved = [sample("a", "main", index, 2, outcome) for index, outcome in enumerate(outcomes)]
    metrics = plan_metrics(PLAN, groups_of({"a": solved, "b": []}, (5, 0)), Variances(plan=3.0, uniform=4.0))
    assert (metrics.num_samples_solved, metrics.num_sampled) == (5, 1)
    assert (metrics.realised_variance, metrics.realised_variance_uniform) == (3.0, 4.0)


def test_beliefs_are_checked_against_all_judged_samples() -> None:
    """a: one sample, accepted at p = .8, and two rejected ones. b: two at p = .25, rejected and unjudged."""
    drawn = {
        "a": [sample("a", "main", 0, 2, "accepted"), *(sample("a", "main", i, 2, "rejected") for i in (1, 2))],
        "b": [sample("b", "main", 0, 2, "rejected"), sample("b", "main", 1, 2, "timeout")],
    }
    believed = [replace(group, accept_rate=p) for group, p in zip(groups_of(drawn), (0.8, 0.25), strict=True)]
    planned = replace(PLAN, prior="predicted", prior_strength=4.0)
    metrics = plan_metrics(planned, believed, None)
    assert (metrics.prior, metrics.prior_strength) == ("predicted", 4.0)
    whole = math.log(0.8) + 2 * math.log(0.2) + math.log(0.75)
    assert metrics.belief_log_loss == pytest.approx(-whole / 4)
    assert plan_metrics(planned, groups_of({"a": [], "b": []}), None).belief_log_loss is None
    assert plan_metrics(PLAN, believed, None).belief_log_loss is None, "a plan of two stages has seen the pilot"


def test_update_metrics_are_averaged_and_keep_their_keys_without_updates() -> None:
    means = {"num_tokens": 4.0, "clipped": 0.5, "approx_kl": 0.1, "entropy": 1.0, "reference_kl": 0.2}
    means |= {"importance_weight": 1.01, "importance_truncated": 0.3}
    updates = [
        UpdateStats(loss=loss, grad_norm=2 * loss, learning_rate=loss / 10, num_samples=1, means=means)
        for loss in (1.0, 3.0)
    ]
    metrics = update_metrics(updates)
    assert metrics.figures() == pytest.approx(
        {
            "num_updates_skipped": 0,
            "loss": 2.0,
            "grad_norm": 4.0,
            "learning_rate": 0.3,
            "kl": 0.1,
            "reference_kl": 0.2,
            "teacher_kl": None,
            "entropy": 1.0,
            "clip_fraction": 0.5,
            "importance_weight": 1.01,
            "importance_truncated_fraction": 0.3,
            "masked_fraction": None,
        }
    )
    none = dict.fromkeys(metrics.figures()) | {"num_updates_skipped": 0}
    assert update_metrics([]).figures() == none
    skipped = UpdateStats(loss=math.nan, grad_norm=math.inf, learning_rate=0.1, num_samples=1, means=means)
    assert update_metrics([skipped]).figures() == none | {"num_updates_skipped": 1}
    with_skipped = update_metrics([*updates, skipped]).figures()
    assert with_skipped == pytest.approx(metrics.figures() | {"num_updates_skipped": 1})

    unused = {"reference_kl": 0.0, "clipped": 0.0, "importance_weight": 1.0, "importance_truncated": 0.0}
    plain = update_metrics([UpdateStats(loss=1, grad_norm=1, learning_rate=1, num_samples=1, means=means | unused)])
    figures = (plain.reference_kl, plain.clip_fraction, plain.importance_weight, plain.importance_truncated_fraction)
    assert figures == (0.0, 0.0, 1.0, 0.0), "programs that read metrics.jsonl of 0.2.0 expect numbers"


def test_rates_are_none_without_samples() -> None:
    unjudged = sample_metrics(groups_of({"a": [sample("a", "main", 0, 2, "timeout")], "b": []}), 1.0)
    assert (unjudged.accept_rate, unjudged.reward_mean, unjudged.truncated_fraction) == (None, None, 0.0)
    empty = sample_metrics(groups_of({"a": [], "b": []}), 1.0)
    assert (empty.response_tokens_mean, empty.truncated_fraction, empty.samples_per_second) == (None, None, None)
