"""Finds out why responses were rejected, other than for a wrong answer."""

import re
from collections.abc import Collection, Iterator
from typing import Any

from gvm_api.iteration import RejectionCause
from gvm_api.spec.reward import Judge
from gvm_tasks.rewards import thinking
from gvm_tasks.rewards.given_answers import declared_answer, given_answer, plain_form, reference_texts, visible_text
from gvm_tasks.rewards.math import tex, units
from gvm_tasks.rewards.math.answers import readings

_ENDING_CHARACTERS = 100
_DECIMAL_COMMA = re.compile(r"-?(?![1-9]\d{0,2},\d{3}(?!\d))\d[\d.]*,\d+(?![\d,])(?:\s*[^\d\s,].*)?")


def rejection_causes(
    response: str, answer: Any, reward: Judge, *, removed_tokens: Collection[str] = ()
) -> Iterator[RejectionCause]:
    """The causes that apply to a complete, rejected response. `removed_tokens`: see `ResponseText.removed_tokens`."""
    expected = reference_texts(answer)
    correct_forms = {plain_form(text) for text in expected} - {""}
    unreadable = _why_unreadable(response, reward, removed_tokens)
    extracts_answer = reward.type == "math" or reward.pattern is not None
    if unreadable:
        yield unreadable
    if not unreadable and has_other_form(response, answer, reward):
        yield "other_form"
    elif _has_unknown_unit(response, answer, reward):
        yield "unknown_unit"
    elif (unreadable or not extracts_answer) and _ends_with_one_of(correct_forms, response):
        yield "within_text"
    if reward.is_built_in and any(map(_DECIMAL_COMMA.fullmatch, expected)):
        yield "decimal_comma"


def has_other_form(response: str, answer: Any, reward: Judge) -> bool:
    """Whether the response gives a correct answer, but spells it differently.

    A user's reward may ask for more than the answer, so only a response that is nothing else counts.
    """
    stated = given_answer(response, reward) if reward.needs_answer else thinking.reply(response) or ""
    expected = reference_texts(answer)
    return stated.strip() not in expected and plain_form(stated) in {plain_form(text) for text in expected} - {""}


def _has_unknown_unit(response: str, answer: Any, reward: Judge) -> bool:
    """Whether the declared answer is the correct number, followed by words that `math` does not know."""
    if reward.type != "math" or reward.pattern is not None:
        return False
    declared = readings((thinking.reply(response) or "")[-1000:])[:1]
    split = (units.split_unit(tex.normalise(reading[:100])) for reading in declared)
    return any(not units.is_known(unit, value) and value in reference_texts(answer) for value, unit in split)


def _why_unreadable(response: str, reward: Judge, removed_tokens: Collection[str]) -> RejectionCause | None:
    text = visible_text(response, reward)
    if reward.pattern is not None:
        if any(token in reward.pattern.replace("\\", "") for token in removed_tokens):
            return "special_token"
    elif removed_tokens and not (reward.type == "math" and declared_answer(response)):
        return "special_token"
    if not reward.is_built_in:
        return None
    if text is None:
        return "open_thoughts"
    if reward.pattern is None:
        return "undeclared" if reward.type == "math" and declared_answer(text) is None else None
    any_answer = re.compile(reward.pattern.replace("{answer}", ".{1,100}?"))
    if any_answer.search(text):
        return None
    hides_reasoning = reward.include_thinking is None and not thinking.is_included(reward)  # without being told to
    return "answer_in_thoughts" if hides_reasoning and any_answer.search(response) else "no_match"


def _ends_with_one_of(answers: Collection[str], response: str) -> bool:
    """Whether one of these plain forms occurs near the end of the reply, and not as a part of a word or number."""
    reply = " ".join((thinking.reply(response) or "").casefold().split())
    return any(
        re.compile(rf"(?<![\w.-]){re.escape(text)}(?!\w|[.,]\d)").search(
            reply, max(0, len(reply) - len(text) - _ENDING_CHARACTERS)
        )
        for text in answers
        if text in reply
    )
