"""The remark on why a reward accepts nothing, or little."""

from dataclasses import replace
from typing import Any

import pytest

from gvm_api.spec import RewardSpec
from gvm_trainer.rewards.diagnosis import LAST_NUMBER, JudgedResponse, diagnose, unknown_words_remark
from gvm_trainer.rewards.math import MathReward
from gvm_trainer.rewards.pattern import AnswerPattern

MATH = RewardSpec(type="math")
EXACT = RewardSpec(type="exact", pattern=r"#(\d+)$")
REGEX = RewardSpec(type="regex", pattern=r"<\|a\|>{answer}")
PYTHON = RewardSpec(type="python", function="my_rewards:score")


def rejected(text: str, answer: Any = "27", **others: Any) -> JudgedResponse:
    plain = JudgedResponse(text=text, answer=answer, is_cut_off=False, reward=0.0, is_accepted=False)
    return replace(plain, **others)


ACCEPTED = rejected("#### 27", reward=1.0, is_accepted=True)
UNJUDGED = rejected("#### 27", reward=None)


def test_the_causes_are_named_with_their_shares_and_the_largest_first() -> None:
    responses = [rejected("He has\nmany."), *[rejected("First\nwe", is_cut_off=True)] * 17, UNJUDGED]
    assert diagnose(responses, MATH, "runs/my run") == (
        "all 18 responses were rejected, so there is nothing to train on. "
        "17 of 18 (94 %) were cut off; raise rollout.maxResponseTokens. "
        r"1 of 18 (6 %) have no answer that the reward can find; ask for \boxed{} in dataset.systemPrompt, or take "
        f"the last number with reward.pattern '{LAST_NUMBER}'. "
        "`gvm samples 'runs/my run' --outcome rejected` shows them"
    )


@pytest.mark.parametrize(
    ("reward", "response", "says"),
    [
        (EXACT, rejected("3;27", removed_tokens={"#", "<pad>"}), "had the special token '#' removed"),
        (REGEX, rejected("27", removed_tokens={"<|a|>"}), "had the special token '<|a|>' removed"),
        (MATH, rejected("3*9\n27", removed_tokens={"<answer>"}), "had the special token '<answer>' removed"),
        (PYTHON, rejected("27", {"target": 27}, removed_tokens={"#"}), "had the special token '#' removed"),
        (EXACT, rejected("3;27", removed_tokens={"<pad>"}), "have no answer that the reward can find; reward.pattern"),
        (REGEX, rejected("27"), "have no answer that the reward can find; reward.pattern"),
        (MATH, rejected(r"<think>\boxed{27}"), "have no answer that the reward can find; they never close"),
        (RewardSpec(type="exact"), rejected("It is 27"), "have no answer that the reward can find; without reward.p"),
        (PYTHON, rejected("First", is_cut_off=True), "were cut off"),
        *((MATH, rejected("#### 3.5", answer), "have a decimal comma") for answer in ("3,5", "0,125", "-12,50 €")),
        (MATH, rejected("#### 1234.5", ["1.234,5"]), "have a decimal comma"),
    ],
)
def test_each_cause_is_recognised(reward: RewardSpec, response: JudgedResponse, says: str) -> None:
    assert f"train on. 2 of 2 (100 %) {says}" in str(diagnose([response] * 2, reward, "run"))


@pytest.mark.parametrize(
    ("answer", "num_containing"), [("27", 2), ("9*3\n#### 27", 2), ("1,234", 0), ("1,2,3", 0), ("1, 2", 0), ("", 0)]
)
def test_without_a_cause_the_responses_that_contain_the_answer_are_counted(answer: str, num_containing: int) -> None:
    remark = diagnose([rejected("27 - 1\n#### 26", answer)] * 2, MATH, "run")
    assert f"train on. {num_containing} of them contain the correct answer. `gvm samples run" in str(remark)


def test_rewards_that_all_stay_below_the_threshold_are_remarked_upon() -> None:
    remark = diagnose([rejected("27", reward=0.25 * i) for i in range(3)], PYTHON, "run")
    assert "rejected. The highest reward is 0.5, below reward.acceptThreshold 1; lower" in str(remark)
    assert "acceptThreshold" not in str(diagnose([rejected("26")] * 3, PYTHON, "run")), "all alike: merely wrong"


def test_if_some_are_accepted_only_a_cause_that_rejects_most_is_named() -> None:
    said = ("So Ben buys 3 x 9 = 27 stickers, all of them new.", "He has 9 boxes.\nNow 27 are left.")
    responses = [*map(rejected, said), ACCEPTED]
    assert str(diagnose(responses, MATH, "run")).startswith("2 of 3 responses were rejected. 2 of these 2 (100 %) have")
    assert [MathReward(AnswerPattern(LAST_NUMBER))(text, "27") for text in said] == [1.0, 1.0]
    assert diagnose(responses[1:], MATH, "run") is None
    assert diagnose(responses, PYTHON, "run") is None
    assert diagnose([rejected("#### 26")] * 9 + [ACCEPTED], MATH, "run") is None
    assert diagnose([UNJUDGED], MATH, "run") is None


@pytest.mark.parametrize(
    ("completion", "number"),
    [
        ("It is 27.", "27"),
        ("9 of 27, I think", "27"),
        ("That is $12.50 each.", "12.50"),
        ("1,234 pens", "1,234"),
        ("3 - 5 = -2", "-2"),
    ],
)
def test_the_last_number_is_taken_whole(completion: str, number: str) -> None:
    last = MathReward(AnswerPattern(LAST_NUMBER))
    assert last(completion, number) == 1.0
    assert last(completion, number[1:]) == 0.0


def test_rejections_for_unknown_words_are_counted_only_if_the_number_is_right() -> None:
    rejected = [(rf"\boxed{{{number} \text{{ Quokka}}}}", "12") for number in (12, 12, 13)]
    assert "math rejected 2 of" in unknown_words_remark(rejected, RewardSpec())
    assert unknown_words_remark(rejected[2:], RewardSpec()) is None


def test_the_share_that_was_cut_off_is_one_of_the_rejected_responses() -> None:
    responses = [*[rejected("First", is_cut_off=True)] * 4, rejected("#### 3"), replace(ACCEPTED, is_cut_off=True)]
    assert "5 of 6 responses were rejected. 4 of these 5 (80 %) were cut off" in diagnose(responses, MATH, "run")
