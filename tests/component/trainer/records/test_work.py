"""The tokens of an iteration by kind, counted by hand. Every prompt has 3 tokens."""

import math
from dataclasses import replace

import numpy as np
import pytest
from drawn_samples import completion_of, rollout_of

from gvm_api.cost import Sharing
from gvm_api.iteration import Work
from gvm_tasks.datatypes.completion import SampleRequest
from gvm_tasks.datatypes.samples import EpisodeRecord, Group, Prompt, SequenceScore
from gvm_trainer.engine.update_stats import UpdateStats
from gvm_trainer.method.estimator.algorithms import ALGORITHMS
from gvm_trainer.method.estimator.weighting import Estimator, training_samples
from gvm_trainer.records.iteration_metrics import sample_metrics, update_metrics
from gvm_trainer.records.work import num_with_gradient, sampling_work, training_work

MEANS = dict.fromkeys(
    ("clipped", "reference_kl", "approx_kl", "entropy", "importance_weight", "importance_truncated"), 0.0
)
STEP = UpdateStats(loss=1.0, grad_norm=1.0, learning_rate=1.0, num_samples=1, means=MEANS)


def group(name, *results, source="", **fields):
    """A result is an outcome and a number of tokens."""
    rollouts = [rollout_of(outcome, name, at, token_ids=[7] * n, **fields) for at, (outcome, n) in enumerate(results)]
    return Group(
        prompt=Prompt(id=name, text="", token_ids=(1, 2, 3), answer="", source=source), rollouts=tuple(rollouts)
    )


GROUPS = [
    group("mixed", ("accepted", 1), ("rejected", 2), ("timeout", 4)),
    group("solved", ("accepted", 8), ("accepted", 16)),
    group("hopeless", ("rejected", 32), ("rejected", 64)),
    group("skipped"),
]


def samples_of(algorithm, **options):
    return training_samples(GROUPS, Estimator(advantage=ALGORITHMS[algorithm].advantage, **options))


def work_of(*updates, groups=GROUPS, measures=False):
    return training_work(groups, updates, measures_grad_norms=measures)


def blocks_of(size):
    return Sharing(block_size=size, longest_trained=0)


@pytest.mark.parametrize(
    ("sharing", "prefilled"),
    [(blocks_of(2), 2 + 7), (blocks_of(3), 7 * 3), (blocks_of(0), 7 * 3), (None, 3 * 3)],
    ids=["one block is shared", "the last token is never cached", "no cache", "before 0.8.0"],
)
def test_each_sample_prefills_what_the_cache_lacks_and_a_skipped_prompt_nothing(sharing, prefilled):
    assert sampling_work(GROUPS, sharing, tokens_predicted=12) == Work(predicted=12, prefilled=prefilled, generated=127)


@pytest.mark.parametrize(("sharing", "second_turn"), [(blocks_of(1), 4), (blocks_of(0), 7), (None, 3)])
def test_what_tools_return_is_prefilled_and_a_prompt_that_an_agent_never_sent_is_not(sharing, second_turn):
    with_tool = group("a", ("accepted", 5), loss_mask=[1, 0, 0, 0, 1])
    anew = group("b", ("accepted", 5), loss_mask=[0, 0, 0, 0, 1], starts=(0,))
    assert sampling_work([with_tool], sharing) == Work(prefilled=3 + second_turn, generated=2)
    assert sampling_work([anew], sharing) == Work(prefilled=4, generated=1)


def test_the_learner_is_charged_what_it_computed():
    new, other, stored = samples_of("raftpp")
    updates = [([new, other, replace(stored, key=("a", "replay", 0))], replace(STEP, num_computed=[3, 7, 8]))]
    groups = [group("a", ("accepted", 10), score=SequenceScore(np.zeros(10), None, num_computed=0))]
    now = training_work(groups, updates, measures_grad_norms=False)
    assert (now.trained, now.replayed, now.scored) == (10, 8, 0)


@pytest.mark.parametrize(
    ("algorithm", "options", "trained", "useful"),
    [
        ("raftpp", {}, 3 * 3 + 25, 1 + 8 + 16),
        ("grpo", {}, 2 * 3 + 3, 1 + 2),
        ("grpo", {"keeps_zero_advantage": True}, 6 * 3 + 123, 1 + 2),
    ],
)
def test_tokens_give_a_gradient_only_with_an_advantage_but_cost_whenever_they_are_trained_on(
    algorithm, options, trained, useful
):
    work = work_of((samples_of(algorithm, **options), STEP))
    assert (work.trained, work.without_gradient, work.replayed) == (trained, 127 - useful, 0)


@pytest.mark.parametrize(
    ("algorithm", "options", "step", "num_groups"),
    [
        ("raftpp", {}, STEP, 2),
        ("grpo", {}, STEP, 1),
        ("grpo", {"keeps_zero_advantage": True}, STEP, 1),
        ("raftpp", {}, replace(STEP, masked=np.array([True, True, False])), 1),
        ("grpo", {}, replace(STEP, loss=math.nan), 0),
    ],
    ids=["raft", "grpo", "kl penalty", "masked", "skipped update"],
)
def test_a_group_gives_a_gradient_only_if_its_rewards_moved_the_weights(algorithm, options, step, num_groups):
    assert num_with_gradient([(samples_of(algorithm, **options), step)]) == num_groups


def test_masked_responses_and_skipped_updates_cost_tokens_but_give_no_gradient():
    samples = samples_of("raftpp")
    masking = replace(STEP, masked=np.array([False, True, False]))
    assert work_of((samples, masking)) == Work(trained=34, without_gradient=127 - 1 - 16)
    assert work_of((samples, replace(STEP, loss=math.nan))) == Work(trained=34, without_gradient=127)
    assert work_of() == Work(without_gradient=127)
    assert update_metrics([masking, replace(STEP, masked=np.array([False]))]).masked_fraction == 0.25
    assert update_metrics([STEP]).masked_fraction is None


def test_replayed_tokens_are_counted_separately_from_new_ones():
    stored = [replace(sample, key=(sample.key[0], "replay", sample.key[2])) for sample in samples_of("raftpp")]
    assert work_of((stored, STEP)) == Work(replayed=34, without_gradient=127)
    assert num_with_gradient([(stored, STEP)]) == 0


def test_passes_for_log_probabilities_and_gradient_norms_count():
    groups = [
        group("a", ("accepted", 1), stage="pilot", score=SequenceScore(np.zeros(1), 2.0)),
        group("b", ("accepted", 10), score=SequenceScore(np.zeros(10), 2.0)),
        group("c", ("accepted", 100), score=SequenceScore(np.zeros(100), None)),
    ]
    work = work_of(groups=groups, measures=True)
    assert (work.measured, work.scored) == (2 * 4 + 13, 103)
    assert work_of(groups=groups).measured == 4 + 13


def test_episodes_parts_and_sources_are_summed_up():
    episode = EpisodeRecord(messages=[], num_turns=3, num_tool_calls=2, num_tool_tokens=5, tool_seconds=0.5)
    episode = replace(episode, events={"result_cut": 2})
    failed = replace(episode, num_turns=6, num_tool_errors=1, tool_error="f raised")
    groups = [
        group("a", ("accepted", 1), ("timeout", 2), source="math", episode=episode, reward_parts={"right": 1.0}),
        group("b", ("rejected", 4), source="math", episode=failed, reward_parts={"right": 0.25, "form": 0.5}),
        group("c", source="code"),
    ]
    sampled = sample_metrics(groups, 1.0)
    assert (
        sampled.figures().items()
        >= {
            "turns_mean": 4.0,
            "num_tool_calls": 6,
            "num_tool_errors": 1,
            "tool_error_message": "f raised",
            "tokens_tool": 15,
            "tool_seconds": 1.5,
            "episode_events": {"result_cut": 6},
        }.items()
    )
    assert sampled.figures()["reward_parts"] == {
        "form": {"mean": 0.5, "num_scored": 1},
        "right": {"mean": 0.75, "num_scored": 3},
    }
    assert sampled.figures()["sources"] == {
        "code": {"num_prompts": 1, "num_samples": 0, "tokens_generated": 0, "accept_rate": None},
        "math": {"num_prompts": 2, "num_samples": 3, "tokens_generated": 7, "accept_rate": 0.5},
    }
    assert not {"sources", "reward_parts", "turns_mean"} & sample_metrics(GROUPS, 1.0).figures().keys()


def test_a_reward_that_invents_names_does_not_fill_the_record():
    groups = [group(str(at), ("accepted", 1), reward_metrics={f"a{at}": 1.0, "usual": at}) for at in range(201)]
    metrics = sample_metrics(groups, 1.0).reward_metrics
    assert (len(metrics), metrics["usual"]) == (64, 100)


def test_what_a_server_reads_again_after_a_sync_in_mid_response_is_prefilled():
    drawn = completion_of(SampleRequest(token_ids=(1, 2, 3), seed=0), (7,) * 10)
    assert (drawn.num_reread, replace(drawn, switches=((4, 1), (9, 2))).num_reread) == (0, (3 + 4) + (3 + 9))
    before, after = (sampling_work([group("a", ("accepted", 10), num_reread=num)], None) for num in (0, 19))
    assert (before.prefilled, after.prefilled) == (3, 22)
