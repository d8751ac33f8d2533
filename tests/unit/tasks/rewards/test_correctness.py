"""A run reports accuracy as long as its rewards are 0 or 1, or if its job says what is correct."""

import numpy as np
import pytest
from health_records import PYTHON, job_spec

from gvm_api.errors import InvalidInputError
from gvm_api.iteration import IterationRecord, read_record
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Group, Rollout
from gvm_tasks.rewards.correctness import Correctness
from gvm_trainer.records.iteration_metrics import sample_metrics
from gvm_trainer.steps.evaluation import score


def groups(*rewards, judged_by=(), **fields):
    tokens = {"token_ids": np.zeros(1, np.int32), "logprobs": np.zeros(1, np.float32), "loss_mask": np.ones(1, bool)}
    usual = {"text": "", "finish_reason": "stop", "policy_version": 0, **tokens}
    return [
        Group(
            prompt=Prompt(id=str(at), text="", token_ids=(at,), answer="", rewards=judged_by),
            rollouts=(
                Rollout(
                    prompt_id=str(at),
                    reward=reward,
                    reward_parts=dict.fromkeys(judged_by, reward),
                    outcome="accepted" if reward >= 1 else "rejected",
                    **usual | fields,
                ),
            ),
        )
        for at, reward in enumerate(rewards)
    ]


def figures(correctness, sampled):
    correctness.observe(sampled)
    reported = correctness.reported(sampled)
    result = score(reported, samples=1)
    return result.accuracy, sample_metrics(reported, 1.0).accept_rate, result.reward_mean


def test_accuracy_ends_with_the_first_other_value_and_stays_away_after_a_resume():
    spec, binary = job_spec(reward=PYTHON), groups(0, 1, 1, 1)
    correctness = Correctness(spec)
    assert figures(correctness, binary) == (0.75, 0.75, 0.75)
    assert figures(correctness, groups(0, 1, 1, 2)) == (None, None, 1.0)
    assert figures(correctness, binary) == (None, None, 0.75)
    resumed = Correctness(spec)
    resumed.recall([read_record(correctness.noted_in(IterationRecord(iteration=3)).to_json())])
    assert figures(resumed, binary) == (None, None, 0.75)
    assert {group.rollouts[0].outcome for group in resumed.reported(binary)} == {"scored"}


def test_a_stated_threshold_keeps_the_accuracy():
    correctness = Correctness(job_spec(reward=PYTHON | {"acceptThreshold": 1}))
    assert figures(correctness, groups(0, 0.5, 1, 2.5)) == (0.5, 0.5, 1.0)


def test_the_failure_reward_is_no_value_of_the_function():
    correctness = Correctness(job_spec("raftpp", reward=PYTHON | {"failureReward": -1}))
    assert figures(correctness, groups(-1, -1, message="it raised")) == (0, 0, -1)


def test_a_graded_judge_of_one_source_leaves_the_accuracy_of_the_others():
    parts = [{"name": "tests", **PYTHON}, {"name": "judge", **PYTHON}]
    correctness = Correctness(job_spec(reward={"parts": parts, "acceptBy": "tests"}))
    assert figures(correctness, groups(3, 7, judged_by=("judge",))) == (None, None, 5)
    assert figures(correctness, groups(0, 1, judged_by=("tests",))) == (0.5, 0.5, 0.5)


def test_raft_trains_on_0_and_1_and_ends_at_another_value():
    correctness = Correctness(job_spec("raftpp", reward=PYTHON))
    assert figures(correctness, groups(0, 1)) == (0.5, 0.5, 0.5)
    with pytest.raises(InvalidInputError, match="acceptThreshold: is not set and a response got 2,"):
        correctness.observe(groups(1, 2))
