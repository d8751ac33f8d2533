"""The most common answer of a model, and of an evaluation set."""

from dataclasses import replace
from datetime import date

import pytest
from drawn_samples import named, rollout_of

from gvm_api.spec import RewardSpec
from gvm_tasks.datatypes.samples import EpisodeRecord, Group
from gvm_tasks.rewards.given_answers import common_answers, plain_form

PYTHON = RewardSpec(type="python", function="rewards:score")


def group(answer, *texts, outcome="rejected", **fields):
    rollouts = tuple(rollout_of(outcome, text=text, **fields) for text in texts)
    return Group(prompt=replace(named("a"), answer=answer), rollouts=rollouts)


def most_common(groups, reward):
    return [answer and (answer.text, answer.fraction) for answer in common_answers(groups, reward).values()]


@pytest.mark.parametrize(("one", "other"), [("**Billing**.", "billing"), ("1,200", "1200"), ("12.0", "12")])
def test_forms_of_one_answer_are_equal(one, other):
    assert plain_form(one) == plain_form(other)


@pytest.mark.parametrize(("one", "other"), [("-5", "5"), (".5", "5"), ("007", "7"), ("100", "1"), ("C++", "C")])
def test_different_answers_stay_different(one, other):
    assert plain_form(one) != plain_form(other)


@pytest.mark.parametrize(
    ("reward", "texts"),
    [
        (RewardSpec(type="exact"), ["b", "B.", "<think>Hm.</think> b"]),
        (RewardSpec(type="exact", pattern=r"Team: (\w+)"), ["One. Team: b", "Two. Team: B", "Team: b"]),
        (RewardSpec(type="math"), ["First\n\\boxed{b}", "Then\nthe answer is B.", "#### B"]),
    ],
)
def test_answers_are_counted_without_the_reasoning_before_them(reward, texts):
    groups = [group("x", texts[0]), group(["y", "x"], texts[1]), group("z", texts[2], "c"), group("x", "c")]
    assert most_common(groups, reward) == [("b", 2.5 / 4), ("x", 3 / 4)]


def test_a_function_has_a_baseline_only_if_it_accepts_the_references():
    assert most_common([group("yes", "Yes", outcome="accepted")], PYTHON) == [("Yes", 1), ("yes", 1)]
    assert most_common([group("24", "4*6", outcome="accepted")], PYTHON) == [("4*6", 1), None]
    assert most_common([group({"tests": []}, "\ud83d")], PYTHON) == [("?", 1), None]
    assert most_common([group([date(2020, 1, 1)], "soon")], PYTHON) == [("soon", 1), None]


def test_the_last_words_of_an_episode_are_no_answer_unless_they_are_judged():
    episode = EpisodeRecord(messages=[], num_turns=2, num_tool_calls=1)
    assert most_common([group("", "Done.", outcome="accepted", episode=episode)], PYTHON) == [None, None]
