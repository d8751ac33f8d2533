"""Tells answers that a response can equal from those that only a reward of the user's own can judge."""

import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Literal

from gvm_tasks.rewards.built_in import references
from gvm_tasks.rewards.math import is_mathematics
from gvm_tasks.rewards.math.answers import expected_answer
from gvm_tasks.rewards.math.calculus import has_operation
from gvm_tasks.rewards.math.digits import ascii_digits

AnswerKind = Literal["mathematics", "plain", "open"]
"""A plain answer leaves no choice of words. A correct response can differ from an open one, such as a program."""

_SYNTAX = re.compile(
    r"""^[{\[]+\s*["']|```|^(?:def|import|return) |\bassert\w*\b.*\(|[a-z]{2}_[a-z]{2,} ?=| \| [a-z]{2}|\w\(.*\);"""
    r"|(?i:^select .+ from )|</\w+>$"
)
"""Signs of an object, a program or markup, which no formula has."""
_TERM = re.compile(r"[\u3040-\u9fff]|[^\W_\u3040-\u9fff]+")
_WORD = re.compile(r"[\u3040-\u9fff]{2}|[\u0e00-\u109f\u1780-\u17ff]{5}|[^\s\u0e00-\u109f\u1780-\u17ff\u3040-\u9fff]+")
"""A word, or about as much of a script that has no spaces, such as Chinese or Thai."""
_MOST_WORDS, _MOST_READ, _MOST_LABELS = 3, 4000, 12


def final_answer(answer: Any) -> str:
    """The first correct answer, without a solution around it. Empty for an object, and if there is none."""
    with suppress(TypeError, IndexError):
        return expected_answer(references(answer)[0]).strip()
    return ""


def answer_kind(answer: Any, prompt: str) -> AnswerKind:
    """The kind of a row's answer. It is plain if it is a name, has no words, or has only those of its prompt."""
    text = final_answer(answer)[:_MOST_READ]
    if not text or _SYNTAX.search(text):
        return "open"
    if is_mathematics(answer) or has_operation(text):
        return "mathematics"
    words = _WORD.findall(text)
    is_title = sum(word == word.lower() for word in words) < _MOST_WORDS and not re.search(r"[\d\n=*;]|[.!?]$", text)
    is_name = len(words) <= _MOST_WORDS or is_title
    is_in_prompt = set(_TERM.findall(text.casefold())) <= set(_TERM.findall(prompt.casefold()))
    return "plain" if is_name or is_in_prompt or not re.search(r"[^\W\d_]{2}|=", text) else "open"


def recurring_labels(finals: Sequence[str]) -> list[str]:
    """The different answers, if they are so few and so short that a prompt can list them without giving any away."""
    labels = sorted(set(finals))
    text = "".join(labels)
    are_few = 1 < len(labels) <= min(_MOST_LABELS, len(finals) / 2)
    return labels if are_few and all(labels) and len(text) <= _MOST_LABELS * 30 and text.isprintable() else []


def are_padded_digits(finals: Sequence[str]) -> bool:
    """Whether the answers are digits whose leading zeros count, unlike those of a contest that writes 25 as 025."""
    finals = list(map(ascii_digits, finals))
    padded = [final for final in finals if re.fullmatch(r"0\d+", final)]
    is_binary = all(set(final) <= {"0", "1"} for final in finals)
    return all(map(str.isdecimal, finals)) and any(is_binary or len(final) > len("025") for final in padded)
