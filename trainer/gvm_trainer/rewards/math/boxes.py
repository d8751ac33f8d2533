r"""Finds the last \boxed{...} of a text, with the boxes that form one answer with it."""

import re
from dataclasses import dataclass

from gvm_trainer.rewards.math.tex import MULTIPLES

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
    r"(?![a-zA-Z])"
)
_LOOK = re.compile(
    r"\\(?:text\w*|mathrm|mbox)\{([^{}]*)\}|\\(?:(?:text)?color|begin|end|hspace)\{[^{}]*\}|\\[,;:! $]|~"
    r"|\\(?:left|right|[bB]igg?[lr]?|displaystyle|[lL]arge|LARGE|[hH]uge|bf|bm|boldsymbol|math[bsi][ft]|underline"
    r"|text[bi][ft]|text(?=\{[^}]*$)|boxed)(?![a-zA-Z])"
)
_AFTER_OPERAND = re.compile(
    r"(?:(?:[+±×÷·/^√≠]|(?<=\w)(?<!_)_(?=\{?$)|[\d)] ?\* ?|[-−](?! )|[^\s*>:r-] *[-−])(?:[ \t$]|\\[(\[])*"
    rf"|(?:[\d}}π]|\\(?!{_NO_OPERATOR})[a-zA-Z]+) *|\d[.,:]|(?<![a-zA-Z\\])[a-zA-Z]|\)|\d\])(?:[(\[] *|\{{\s*)*\Z"
)
_BEFORE_OPERAND = re.compile(
    r"(?:[ \t$)\]}]|\\[)\]])*(?:[-−+±×÷·/][ $]*(?:[\d(]|\\[a-zA-Z]|[a-z]\b(?! [a-z]))|(?<!\*)\* ?[\d(\\]|[²³√π万亿]"
    r"|(?:squared|cubed|factorial|lakh|crore)|\^(?!\{?(?:\\circ|\s?(?:st|nd|rd|th)\b)))"
    rf"|[ \t)\]}}]*(?:\d|\\(?!{_NO_OPERATOR})[a-zA-Z]|(?![mgshlLJKCFNVW]|[aAI] \w|[ap]\.m|i\.e)[a-zA-Z](?![\w'-]))"
    r"|!(?:\$|\\\)| ?=)|\s*\}\s*\{|[({]|_[\d{]|[.,:]\d"
)
_MULTIPLE = re.compile(rf"(?:[ $*}}]|\\[)\]])*({'|'.join(MULTIPLES)})\b", re.IGNORECASE)
_UNBRACED = re.compile(r"[^\s$.,]+(?:\.\d+)?")
_BRACE = re.compile(r"\\.|[{}]", re.DOTALL)
_MOST_BOXES = 200  # a model that repeats itself writes thousands, and 200 are already too long for an answer


@dataclass(frozen=True, slots=True)
class Boxes:
    """The answer in the last boxes, and the index after them.

    Adjacent boxes are joined by commas. Boxes in one sentence have two readings: the last one, and all of them. A last
    box that is never closed has none.
    """

    readings: list[str]
    end: int
    is_whole: bool = True
    r"""False for a factor, an exponent or a part of a fraction: -\boxed{5}, \boxed{3}\sqrt{2}."""


def last_boxes(text: str) -> Boxes | None:
    """The boxes that end a text's answer. None if it has no box."""
    boxes = [(box.start(), *_content(text, box.end())) for box in list(_BOX.finditer(text))[-_MOST_BOXES:]]
    if not boxes:
        return None
    start_of_next, answer, end_of_last = boxes.pop()
    if answer is None:
        return Boxes([], len(text))
    shorter: list[str] = []
    for start, content, end in reversed(boxes):
        if content is None or end > start_of_next:
            break
        if not _BETWEEN_PARTS.fullmatch(text, end, start_of_next):
            if not _BETWEEN_CLAUSES.fullmatch(text[end:start_of_next]):
                break
            shorter = shorter or [answer]
        answer, start_of_next = f"{content}, {answer}", start
    before = text[max(0, start_of_next - 100) : start_of_next].removesuffix(f" {answer} ")  # "x = 5 \boxed{5}"
    before, after = (_LOOK.sub(_as_words, side) for side in (before, text[end_of_last : end_of_last + 100]))
    multiple = f" {word[1].lower()}" if (word := _MULTIPLE.match(after)) else ""
    is_part = _AFTER_OPERAND.search(before) or _BEFORE_OPERAND.match(after)
    return Boxes([each + multiple for each in (*shorter, answer)], end_of_last, is_whole=not is_part)


def _as_words(look: re.Match[str]) -> str:
    return "" if look[1] is None else f" {look[1].strip() if len(look[1].strip()) > 1 else 'unit'} "


def _content(text: str, start: int) -> tuple[str | None, int]:
    """The content of the braces at `start`, and the index after them. Without braces, which TeX allows, one token."""
    if not text.startswith("{", start):
        token = _UNBRACED.match(text, start)
        return (token[0], token.end()) if token else (None, start)
    depth = 0
    for match in _BRACE.finditer(text, start):
        depth += {"{": 1, "}": -1}.get(match[0], 0)
        if depth == 0:
            return text[start + 1 : match.start()], match.end()
    return None, start
