"""Tells answers that a response can equal from those that only a reward of the user's own can judge."""

import re
import unicodedata
from collections.abc import Sequence
from contextlib import suppress
from enum import StrEnum
from importlib.util import find_spec
from typing import Any

from gvm_trainer.rewards.built_in import references
from gvm_trainer.rewards.math import is_mathematics
from gvm_trainer.rewards.math.answers import expected_answer
from gvm_trainer.rewards.math.calculus import has_operation
from gvm_trainer.rewards.math.digits import ascii_digits
from gvm_trainer.rewards.math.reward import MathReward

_UNIT_TEST = re.compile(
    r"""(?m)(?:^|['"]|\\n|\\t)[ \t]*(?:(?:self\.|console\.)?assert[\w.!]* ?\(|assert .*[(=<>]|def test)"""
)
_KEY = re.compile(r"""[{,]\s*["']([^"'\n]+)["']\s*:""")
_CODE = re.compile(
    r"(?m)```|^\s*(?:(?:def|class|function|fn|func|theorem|lemma) \w+.*[:({]"
    r"|import \w|from \S+ import |#include|return\b.*[-+*(;\[])"
    r"|\blambda\b.*:|\) *(?:=>|\{)|\w\(.*\);|\bprint\(|:= by\b|[a-z]{2}_[a-z]{2,} ?=|(?i:^\s*select\b.+\bfrom\b)"
)
_SYNTAX = re.compile(r"[|=\[\]{}<>;*`]|\w\(| --?[a-z]")
"""Signs that no name or phrase has."""
_WORD = re.compile(r"[\u3040-\u9fff]|[^\W_\u3040-\u9fff]+")
_SPOKEN_WORD = re.compile(
    r"[\u3040-\u9fff]{2}|[\u0e00-\u109f\u1780-\u17ff]{5}|[^\s\u0e00-\u109f\u1780-\u17ff\u3040-\u9fff]+"
)
"""A word, or about as much of a script that has no spaces, such as Chinese or Thai."""
_MOST_WORDS, _MOST_CHARACTERS, _MOST_READ = 12, 100, 4000
_MOST_LABELS = 12
_FEWEST_DECODED = 3
"""With more words than this, their lengths match those of a passage in the prompt only if it is their cipher."""


class AnswerKind(StrEnum):
    """What an answer is, as messages name several of them."""

    MATHEMATICS = "mathematics"
    PLAIN = "short plain texts"
    """Also longer ones that leave no choice of words, such as a sorted list or a grid of digits."""
    TESTS = "unit tests"
    OBJECT = "objects"
    LIST = "lists written as text"
    CODE = "programs"
    PROSE = "sentences or longer texts"

    @property
    def is_comparable(self) -> bool:
        """Whether a correct response can be expected to equal such an answer."""
        return self in (AnswerKind.MATHEMATICS, AnswerKind.PLAIN)


def final_answer(answer: Any) -> str:
    """The first correct answer, without a solution around it. Empty for an object, and if there is none."""
    with suppress(TypeError, IndexError):
        return expected_answer(references(answer)[0]).strip()
    return ""


def answer_kind(answer: Any, prompt: str) -> AnswerKind:
    """The kind of a row's answer. It is only plain or mathematics if something shows that it is."""
    text = final_answer(answer)[:_MOST_READ]
    if _UNIT_TEST.search(text or str(answer)) or (isinstance(answer, list) and _UNIT_TEST.search(str(answer))):
        return AnswerKind.TESTS
    if not text:
        return AnswerKind.OBJECT
    if text.startswith(("{", "[")) and (keys := _KEY.findall(text)):
        is_requested = "json" in prompt.lower() and all(key in prompt for key in keys) and len(text) <= _MOST_CHARACTERS
        return AnswerKind.PLAIN if is_requested or text in prompt else AnswerKind.OBJECT
    if re.match(r"""\[\s*["']""", text):
        return AnswerKind.LIST
    if _CODE.search(text):
        return AnswerKind.CODE
    if is_mathematics(answer) or has_operation(text):
        return AnswerKind.MATHEMATICS
    has_syntax = _SYNTAX.search(text) and not re.search(r"\$.+\$|\\[a-z]{2}|\^", text)  # TeX is no program
    if (_is_short(text) and not has_syntax) or _is_determined(text, prompt):
        return AnswerKind.PLAIN
    return AnswerKind.CODE if has_syntax and len(_SYNTAX.findall(text)) > text.count("=") else AnswerKind.PROSE


def has_free_wording(text: str, prompt: str) -> bool:
    """Whether a plain answer has several words that the prompt does not determine. Those of names do not count."""
    words = [word for word in _SPOKEN_WORD.findall(text) if any(map(str.isalpha, word))]
    num_common = sum(word == word.lower() for word in words)
    return len(words) > 3 and num_common > max(2, len(words) // 2) and not _is_determined(text, prompt)


def are_same_answer(first: Any, second: Any) -> bool:
    """Whether two rows' answers differ at most in their spelling, or in the solution around them."""
    if not (final_answer(first) and final_answer(second)):
        return bool(first == second)
    if _spellings(first) & _spellings(second):
        return True
    expected, given = final_answer(first), final_answer(second)
    is_quick = is_mathematics(first) and not has_operation(expected) and find_spec("mpmath") is not None
    return is_quick and MathReward().accepts(f"\\boxed{{{given}}}", expected)


def _spellings(answer: Any) -> set[str]:
    """The correct answers in lower case. Those without digits also lose accents, spaces and punctuation."""
    texts = (unicodedata.normalize("NFD", expected_answer(text).strip().casefold()) for text in references(answer))
    return {text if re.search(r"\d", text) else re.sub(r"[\u0300-\u036f\s.,'’。]|\b-\b", "", text) for text in texts}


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


def _is_short(text: str) -> bool:
    """Whether it is a name or a phrase, as opposed to a sentence. Two Chinese or Japanese characters make a word."""
    num_words = len(text.split()) + len(re.findall(r"[\u3040-\u9fff]", text)) // 2
    states_a_number = not text[0].isdigit() and re.search(r"\d", text) and re.search(r"(?<!\S)[a-zà-ÿа-я]{3,}\b", text)
    is_sentence = num_words > 3 and (text[-1] in ".!?。！？।" or states_a_number)
    return "\n" not in text and num_words <= _MOST_WORDS and len(text) <= _MOST_CHARACTERS and not is_sentence


def _is_determined(text: str, prompt: str) -> bool:
    """Whether it is one string of symbols, has no words, or only rearranges or decodes what the prompt contains."""
    if (text.isascii() and len(text.split()) == 1) or not re.search(r"[^\W\d_]{2}|=", text) or text[::-1] in prompt:
        return True
    if len(text.split()) > _FEWEST_DECODED and re.sub(r"\w", "x", text) in re.sub(r"\w", "x", prompt):
        return True
    return set(_WORD.findall(text.casefold())) <= set(_WORD.findall(prompt.casefold()))
