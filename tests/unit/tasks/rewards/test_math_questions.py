"""What the question says about a word after the number, and the responses that may only repeat the question."""

import json

import pytest

from gvm_api.spec import RewardSpec
from gvm_tasks.rewards.lines import score_lines
from gvm_tasks.rewards.math import MathReward
from gvm_tasks.rewards.verifier import Verifier

RHINOS = "Im Zoo leben 5 große und 7 kleine Tiere. Wie viele Nashörner sind es? Schreibe die Antwort in eine Box."


@pytest.mark.parametrize(
    ("question", "given"),
    [
        (RHINOS, "12 Nashörner"),
        (RHINOS, r"12 \text{ Nashörner}"),
        (RHINOS, r"12\,\text{nashörner}"),
        ([{"role": "system", "content": "Bist du sicher?"}, {"role": "user", "content": RHINOS}], "12 Nashörner"),
        ("Było ich 5 i 7. Oblicz, ile nosorożców jest.", "12 nosorożców"),
        ("Сколько носорогов в зоопарке?", r"12 \text{ носорогов}"),
        ("Kuna vifaru wangapi?", "12 vifaru"),
        ("चिड़ियाघर में कितने गैंडे हैं?", "12 गैंडे"),
        ("How many quokka are there?", "12 quokka"),
    ],
)
def test_a_noun_that_the_question_asks_about_is_a_unit(question, given):
    response = rf"\boxed{{{given}}}"
    assert MathReward(question=question)(response, "12") == 1.0
    assert MathReward(question=question)(response, "13") == 0.0
    assert MathReward(question="Wie viele sind es?")(response, "12") == 0.0


@pytest.mark.parametrize(
    ("question", "answer", "given"),
    [
        ("Die Stadt hat drei Millionen Einwohner. Wie viele wohnen in einem Haus?", "12", "12 Millionen"),
        ("Wie viel ist 3 Millionen durch 250000?", "12", "12 Millionen"),
        ("Wie viele Nashörner oder Elefanten sind es?", r"12 \text{ Elefanten}", "12 Nashörner"),
        ("Sind es zwölf oder dreizehn?", "12", "12 oder dreizehn"),
        ("Wie viel ist ein Viertel von 12?", "3", "3 Viertel"),
        ("Wie viele Eier sind in einem Dutzend?", "12", "12 Dutzend"),
        ("Сколько будет четверть от 12?", "3", "3 четверть"),
        ("How many percent is it, as a decimal?", "0.25", "0.25 percent"),
        ("How many xy terms are there?", "12", "12 xy"),
        ([{"role": "user", "content": [{"type": "image"}]}, "no message"], "12", "12 Nashörner"),
    ],
)
def test_other_words_of_the_question_are_not_units(question, answer, given):
    assert MathReward(question=question)(rf"\boxed{{{given}}}", answer) == 0.0


@pytest.mark.parametrize(
    ("value", "task"),
    [
        (r"\frac{1}{3}", r"\int_0^1 x^2 dx"),
        (r"\frac{\pi^2}{6}", r"\sum_{n=1}^{\infty} \frac{1}{n^2}"),
        ("1", r"\lim_{x \to 0} \frac{\sin x}{x}"),
        (r"\sum_{n=0}^{\infty} \frac{x^n}{n!}", "e^x"),
    ],
)
def test_the_task_does_not_replace_its_result(value, task):
    assert MathReward()(rf"\boxed{{{task}}}", value) == 0.0


def test_workers_get_the_question_and_can_evaluate_an_integral():
    rows = [
        {"prompt": RHINOS, "answer": "12", "completion": r"\boxed{12 Nashörner}"},
        {"answer": "12", "completion": r"\boxed{12 Nashörner}"},
        {"answer": r"\int_0^2 x \, dx", "completion": r"\boxed{2}"},
    ]
    with Verifier(RewardSpec(workers=1, timeout_seconds=120)) as verifier:
        lines = list(score_lines(map(json.dumps, rows), verifier))
    assert [json.loads(line)["outcome"] for line in lines] == ["accepted", "rejected", "accepted"]


def test_a_reference_that_cannot_be_calculated_is_reported_once_and_accepted_in_its_own_form(caplog):
    reference = r"\lim_{t \to 0} \frac{|t|}{7t}"
    scores = [MathReward()(rf"\boxed{{{given}}}", reference) for given in ("1/7", "-1/7", reference)]
    assert scores == [0.0, 0.0, 1.0]
    (warning,) = caplog.messages
    assert f"the reference {reference!r} cannot be calculated (ValueError: The limit does not exist" in warning
