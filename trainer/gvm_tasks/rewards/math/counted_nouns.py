"""Recognises what a question counts: "12 Nashörner" answers "Wie viele Nashörner sind es?"."""

import re
import unicodedata
from collections.abc import Iterator
from typing import Any

from gvm_tasks.rewards.math import tex
from gvm_tasks.rewards.math.formulas import WORD

type Question = str | list[dict[str, Any]]

_INTEGER = r"\d+(?:,\d{3})*"
_COUNT = re.compile(rf"({_INTEGER})(?: | ?\\text\{{ ?)({WORD}|(?=[^ ]*[^ -~])[^\s\d{{}}]{{2,}}) ?\}}?")
_HOW_MANY = (
    "how many|wie ?viele|hoeveel|hur många|hvor mange|montako|kuinka monta|combien de|cuánt[oa]s|quant[oa]s|quant[ie]"
    "|câte|câți|hány|ile|ilu|kolik|koľko|koliko|сколько|скільки|колко|πόσ(?:α|ες|οι|ους)|kaç|berapa|bao nhiêu"
    "|कितन[ेी]|কয়টি|كم|כמה|چند"
)
_AFTER_THE_NOUN = "(?:wa|ma|mi|vi)?ngapi"


def without_counted_noun(answer: str, reference: str, question: Question) -> Iterator[str]:
    """The number of an answer, if the question asks how many of its noun there are, and the reference has no unit."""
    count = _COUNT.fullmatch(tex.normalise(answer)) if question else None
    if count and re.fullmatch(_INTEGER, tex.normalise(reference)):
        noun = re.escape(count[2])
        asking = rf"(?i)(?<!\w)(?:(?:(?:{_HOW_MANY})\s+|combien d['’]){noun}|{noun} {_AFTER_THE_NOUN})(?!\w)"
        if re.search(asking, unicodedata.normalize("NFC", last_user_text(question))):
            yield count[1]


def last_user_text(question: Question) -> str:
    """The question itself, or what its last user message says."""
    if isinstance(question, str):
        return question
    user_texts = [
        message.get("content") for message in question if isinstance(message, dict) and message.get("role") == "user"
    ]
    return user_texts[-1] if user_texts and isinstance(user_texts[-1], str) else ""
