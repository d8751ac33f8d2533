"""Why a response was rejected, other than for a wrong answer."""

import pytest

from gvm_api.spec import RewardSpec
from gvm_runs.verdicts.rejections import LAST_NUMBER
from gvm_tasks.rewards.diagnosis import rejection_causes
from gvm_tasks.rewards.math import MathReward
from gvm_tasks.rewards.pattern import AnswerPattern

MATH = RewardSpec(type="math")
EXACT = RewardSpec(type="exact", pattern=r"#(\d+)$")
REGEX = RewardSpec(type="regex", pattern=r"<\|a\|>{answer}")
PYTHON = RewardSpec(type="python", function="my_rewards:score")
WHOLE = RewardSpec(type="exact")


@pytest.mark.parametrize(
    ("reward", "response", "answer", "causes"),
    [
        (WHOLE, "Billing.", "billing", ["other_form"]),
        (PYTHON, "**Billing**", ["shipping", "billing"], ["other_form"]),
        (EXACT, "7+5;#1200", "1,200", ["other_form"]),
        (WHOLE, "It is 27.", "9*3\n#### 27", ["within_text"]),
        (PYTHON, "The answer is 27.", "27", ["within_text"]),
        (EXACT, "3;27", "27", ["no_match", "within_text"]),
        (REGEX, "26", "27", ["no_match"]),
        (MATH, "He has 9 boxes.\nNow 27 are left.", "27", ["undeclared", "within_text"]),
        (MATH, r"<think>\boxed{26}", "27", ["open_thoughts"]),
        (RewardSpec(type="exact", pattern="<a>(.*)</a>"), "<think><a>4</a></think> Done.", "4", ["answer_in_thoughts"]),
        (MATH, r"\boxed{12 \text{ Quokka}}", "12", ["unknown_unit"]),
        *((MATH, "#### 3.5", answer, ["decimal_comma"]) for answer in ("3,5", "0,125", "-12,50 €", ["1.234,5"])),
        *((MATH, "27 - 1\n#### 26", answer, []) for answer in ("27", "1,234", "1,2,3", "1, 2", "")),
        *((WHOLE, response, "27", []) for response in ("It is 127", "It is -27", "It is 27.5", "It is 0.27")),
        (PYTHON, "27", {"target": 27}, []),
    ],
)
def test_each_cause_is_recognised_and_a_wrong_answer_has_none(reward, response, answer, causes):
    assert list(rejection_causes(response, answer, reward)) == causes


@pytest.mark.parametrize(
    ("reward", "response", "token", "is_cause"),
    [
        (EXACT, "3;27", "#", True),
        (REGEX, "27", "<|a|>", True),
        (MATH, "3*9\n27", "<answer>", True),
        (PYTHON, "27", "#", True),
        (EXACT, "3;27", "<pad>", False),
        (MATH, "#### 26", "<pad>", False),
    ],
)
def test_a_removed_special_token_is_a_cause_if_the_reward_may_need_it(reward, response, token, is_cause):
    assert ("special_token" in rejection_causes(response, "27", reward, removed_tokens={token})) == is_cause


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
