r"""Finds the last \boxed{...} of a text, with the boxes that form one answer with it."""

import re
from typing import NamedTuple

from gvm_tasks.rewards.math.tex import MULTIPLES

_BOX = re.compile(r"\\(?:f?boxed|fbox)(?![a-zA-Z])\s*(?!\s|\{\s*\})")  # an empty one only quotes the instruction
# What separates the parts of one answer, as in "x = \boxed{1} and x = \boxed{2}", or offers a second answer.
_BETWEEN_PARTS = re.compile(
    r"(?:[\s$,;*]|\\[,;! ()\[\]]|\\q?quad\b|\\text\{\s*(?:and|or)\s*\}|\b(?:and|or|maybe|perhaps|possibly)\b"
    r"|\b[a-z](?:_\{?\d\}?)?\s*=)*"
)
# The same inside a sentence: "The width is \boxed{4} and the height is \boxed{9}."
_BETWEEN_CLAUSES = re.compile(
    r"(?!.*\b(?:but|no|not|wait|wrong|actually|so|then)\b)[^.\n]{0,30}(?:,|\band\b|\bwhile\b)[^.\n]{0,60}"
)
# A box is part of a larger expression if an operand or operator touches it, or any command but those listed here.
_NO_OPERATOR = (
    r"(?:approx|sim|simeq|cong|equiv|[lg]eq?(?:slant)?|in|to|\w*arrow|implies|iff|therefore|q?quad|[hv]space|newline|n|par"
    r"|item|hline|begin|end|tag|label|[pb]?mod|text\w*|mathrm|mbox|rm|degree|mu|Omega|(?:black)?square|Box|qed|checkmark)"
)
_LOOK = re.compile(
    r"\\(?:text\w*|mathrm|mbox)\{([^{}]*)\}|\\(?:(?:text)?color|begin|end|hspace)\{[^{}]*\}|\\[,;:! $]|~"
    r"|\\(?:left|right|[bB]igg?[lr]?|displaystyle|[lL]arge|LARGE|[hH]uge|bf|bm|boldsymbol|math[bsi][ft]|underline"
    r"|text[bi][ft]|text(?=\{[^}]*$)|boxed)(?![a-zA-Z])"
)
_AFTER_OPERAND = re.compile(
    r"(?:(?:[+±×÷·/^√≠]|(?<=\w)(?<!_)_(?=\{?$)|[\d)] ?\* ?|[-−](?! )|[^\s*>:-](?<!nswer) *[-−])(?:[ \t$]|\\[(\[])*"
    rf"|(?:[\d}}π]|\\(?!{_NO_OPERATOR}(?![a-z]))[a-zA-Z]+) *|\d[.,:\]]|(?<![a-zA-Z\\])[a-zA-Z]|\))(?:[(\[] *|\{{\s*)*\Z"
)
_BEFORE_OPERAND = re.compile(
    r"(?:[ \t$)\]}]|\\[)\]])*(?:[-−+±×÷·/][ $]*(?:[\d(]|\\[a-zA-Z]|[a-z]\b(?! [a-z]))|(?<!\*)\* ?[\d(\\]|[²³√π万亿]"
    rf"|[* ]*(?i:{'|'.join(MULTIPLES)}|squared|cubed|factorial|lakh|crore)|\^(?!\{{?(?:\\circ| ?(?:st|nd|rd|th)\b)))"
    rf"|[ \t)\]}}]*(?:\d|\\(?!{_NO_OPERATOR}(?![a-z]))[a-zA-Z]|(?![mgshlLJKCFNVW]|[aAI] \w|[ap]\.m|i\.e)"
    r"[a-zA-Z](?![\w'-]))|!(?:\$|\\\)| ?=)|\s*\}\s*\{|[({]|_[\d{]|[.,:]\d"
)
_AFTER_OPERATOR_WORD = re.compile(
    r"(?i)(?:\b(?:minus|negative|(?:answer|result|it) is (?:not|twice|half of|\d+ (?:plus|times|over|divided by)"
    r"|the (?:square|cube|square root|cube root|negative|opposite|reciprocal) of))|负)(?:[ $*]|\\\()*\Z"
)
_BEFORE_OPERATOR_WORD = re.compile(r"(?:[ $*]|\\\))*(?:(?:plus|minus|divided by) \$?\d|and a half)")
_MOST_BOXES = 200  # a model that repeats itself writes thousands, and 200 are already too long for an answer


class Boxes(NamedTuple):
    r"""The answer in the last boxes, the index after them, and whether they are whole, as -\boxed{5} is not.

    Adjacent boxes are joined by commas. Boxes in one sentence have two readings: the last one, and all of them.
    """

    readings: list[str]
    end: int
    is_whole: bool


def last_boxes(text: str) -> Boxes | None:
    """The boxes that end a text's answer. None if it has no box."""
    boxes = [(box.start(), *_content(text, box.end())) for box in list(_BOX.finditer(text))[-_MOST_BOXES:]]
    start, answer, end = boxes.pop() if boxes else (-1, None, -1)
    if answer is None:  # there is none, or the last one is never closed
        return Boxes([], len(text), False) if start >= 0 else None
    shorter, befores = list[str](), list[str]()
    for other_start, content, other_end in reversed(boxes):
        is_adjacent = _BETWEEN_PARTS.fullmatch(between := text[other_end:start])
        if content is None or other_end > start or not (is_adjacent or _BETWEEN_CLAUSES.fullmatch(between)):
            break
        if not is_adjacent:
            shorter, befores = shorter or [answer], [*befores, between]
        answer, start = f"{content}, {answer}", other_start
    before = text[max(0, start - 100) : start].removesuffix(f" {answer} ")  # "x = 5 \boxed{5}"
    after, *befores = (_LOOK.sub(_as_words, side) for side in (text[end : end + 100], before, *befores))
    is_part = _BEFORE_OPERAND.match(after) or any(map(_AFTER_OPERAND.search, befores))
    repeats_sign = answer.startswith("-") and "negative" in before[-15:]
    has_operator_word = _BEFORE_OPERATOR_WORD.match(after) or (
        _AFTER_OPERATOR_WORD.search(befores[0]) and not repeats_sign
    )
    return Boxes([*shorter, answer], end, not is_part and not has_operator_word)


def _as_words(look: re.Match[str]) -> str:
    return "" if look[1] is None else f" {look[1].strip() if len(look[1].strip()) > 1 else 'unit'} "


def _content(text: str, start: int) -> tuple[str | None, int]:
    """The content of the braces at `start`, and the index after them. Without braces, which TeX allows, one token."""
    if not text.startswith("{", start):
        token = re.compile(r"[^\s$.,]+(?:\.\d+)?").match(text, start)
        return (token[0], token.end()) if token else (None, start)
    depth = 0
    for match in re.compile(r"(?s)\\.|[{}]").finditer(text, start):
        depth += {"{": 1, "}": -1}.get(match[0], 0)
        if depth == 0:
            return text[start + 1 : match.start()], match.end()
    return None, start
