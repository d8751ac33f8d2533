"""Reads the answers that responses give, leniently. This explains a reward's verdicts, but never decides one."""

import math
import re
from collections import defaultdict
from collections.abc import Sequence
from operator import itemgetter
from statistics import fmean
from typing import TYPE_CHECKING, Any

from gvm_api.iteration import CommonAnswer
from gvm_api.spec.reward import Judge
from gvm_tasks.rewards import thinking
from gvm_tasks.rewards.built_in import references
from gvm_tasks.rewards.exact import as_text
from gvm_tasks.rewards.math.answers import expected_answer, readings
from gvm_tasks.rewards.pattern import AnswerPattern

if TYPE_CHECKING:  # numpy and the wire formats would slow the start of every reward worker
    from gvm_tasks.datatypes.samples import Group, Rollout

_DECORATION = " .,:;!*_`\"'“”‘’。"
_NUMBER = re.compile(r"-?\d{1,3}(?:,\d{3})+(?:\.\d+)?|-?\d+\.\d+")
_READ_CHARACTERS = 1000
_QUOTED_CHARACTERS = 40
_MOST_WORDS = 8  # a longer line is a sentence, such as "There are 3 boxes, so she has 15 coins."


def judged_text(rollout: Rollout, reward: Judge) -> str:
    """A response with the tag that opened its reasoning. Its stop text stays unless the reward ignores it."""
    text, stop = rollout.frame.for_built_in(rollout.text), rollout.frame.stop
    if stop and reward.pattern is not None:
        keeps_stop = not re.search(reward.pattern.replace("{answer}", ".{1,100}?"), text)
    else:
        keeps_stop = not reward.is_built_in or (reward.type == "math" and not stop[:1].isspace())
    return text + stop if keeps_stop else text


def visible_text(response: str, reward: Judge) -> str | None:
    """The part of a response that the reward reads. None if the response ends within reasoning that it may not read."""
    return response if thinking.is_included(reward) else thinking.reply(response)


def declared_answer(text: str) -> str | None:
    """The answer that a text marks as such, or the text itself if it is a few words."""
    return next(
        (reading for reading in readings(text[-_READ_CHARACTERS:]) if len(reading.split()) <= _MOST_WORDS), None
    )


def given_answer(response: str, reward: Judge) -> str:
    """What the reward compares with the reference, or else the answer that the reply declares, or else all of it."""
    reply = thinking.reply(response) or response
    if reward.pattern is not None and reward.type in ("math", "exact"):
        return AnswerPattern(reward.pattern).find(visible_text(response, reward) or "") or reply
    return reply if reward.type == "exact" else declared_answer(reply) or reply


def reference_texts(answer: Any) -> list[str]:
    """A row's correct answers, without the solution around them. Empty for an object, which only users' code knows."""
    try:
        return [expected_answer(text).strip() for text in references(answer)]
    except TypeError, AttributeError:  # the latter for a list of dates, for example
        return []


def plain_form(answer: str) -> str:
    """The answer without case, outer punctuation, emphasis, thousands separators and trailing zeros."""
    text = " ".join(as_text(answer).casefold().split()).rstrip(_DECORATION).lstrip(_DECORATION.replace(".", ""))
    if not _NUMBER.fullmatch(text):
        return text
    return text.replace(",", "").rstrip("0").rstrip(".") if "." in text else text.replace(",", "")


def excerpt(text: str) -> str:
    """The end of a text, short enough to quote in a message, and without halves of surrogate pairs."""
    text = text.strip().encode(errors="replace").decode()
    return text if len(text) <= _QUOTED_CHARACTERS else f"…{text[1 - _QUOTED_CHARACTERS :]}"


def common_answers(groups: Sequence[Group], reward: Judge) -> dict[str, CommonAnswer | None]:
    """`top_answer` and `top_reference` of an evaluation set's score. Each prompt has the same weight."""
    stated: list[tuple[str, float]] = []
    expected: list[tuple[str, float]] = []
    are_references: list[bool] = []
    for group in groups:
        correct_forms = {plain_form(text): text for text in reference_texts(group.prompt.answer)}
        expected += [(text, 1.0) for text in correct_forms.values()]
        for rollout in group.rollouts:
            answer = given_answer(judged_text(rollout, reward), reward)
            stated.append((answer, 1 / len(group.rollouts)))
            are_references += [plain_form(answer) in correct_forms] if rollout.is_accepted else []
    # A user's reward may use the answer column for something else, such as the target of a puzzle.
    compares = reward.needs_answer or (bool(are_references) and fmean(are_references) >= 0.9)
    # The outcome of an episode may lie in its actions, so that all of them rightly end with "Done."
    is_in_text = compares or all(rollout.episode is None for group in groups for rollout in group.rollouts)
    return {
        "top_answer": _most_common(stated, len(groups)) if is_in_text else None,
        "top_reference": _most_common(expected, len(groups)) if compares else None,
    }


def _most_common(answers: Sequence[tuple[str, float]], num_prompts: int) -> CommonAnswer | None:
    """The answer with the largest total weight in these (answer, weight) pairs, in its first spelling."""
    by_form: dict[str, list[tuple[str, float]]] = defaultdict(list)
    for answer, weight in answers:
        by_form[plain_form(answer)].append((answer, weight))
    totals = [(spellings[0][0], math.fsum(weight for _, weight in spellings)) for spellings in by_form.values()]
    if not totals:
        return None
    answer, total = max(totals, key=itemgetter(1))
    return CommonAnswer(text=excerpt(answer), fraction=round(total / num_prompts, 9))
