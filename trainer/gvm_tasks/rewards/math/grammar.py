r"""Parses an answer, completely or not at all. It calculates nothing, and needs no other package.

answer = item {("," | "and" | "or") item}                  an item with ± is two
item   = side {("=" | "∈" | "≈" | "<" | "≤" | ">" | "≥" | "≠") side}
side   = name | value {("∪" | "∩" | "∖") value}
value  = (answer) | [answer) | \{answer\} | matrix | words | literal | formula {":" formula} [unit]
"""

import re
from contextlib import suppress
from itertools import accumulate
from typing import NamedTuple

from gvm_tasks.rewards.choices import LABELLED
from gvm_tasks.rewards.math import tex
from gvm_tasks.rewards.math.formulas import Formula, parse_formula
from gvm_tasks.rewards.math.units import split_unit

_LIST = r"(?:[,;] ?)?(?:\\text\{ ?(and|or) ?\}|(?<= )(and|or)(?= ))|[,;]"
_SEPARATORS = {"list": _LIST, "equation": "[=∈]", "rounded": "≈", "inequality": "[<>≤≥≠]", "union": "[∪∩∖]"}
_THOUSANDS = re.compile(r"(?<![\d.])(?<!\d,)[1-9]\d{0,2}(?:,\d{3})+(?!,?\d)")
# Ranges, dates, addresses and routes are no calculations: 10-15 is not -5.
_LITERAL = re.compile(r"\d+-\d+|\d+([-/.])\d+(?:\1\d+)+|[A-Z](?:-[A-Z]){2,}|[-+]? ?\\infty|\\mathbb\{[A-Z]\}")
_WORDS = re.compile(r"\(? ?(?:(?:an?|the) (?=[A-Za-z]{3}))?([^\W\d_](?:[ '-]?[^\W\d_])*) ?\)?")
_VARIABLES = re.compile(r"[a-d]{2}|[x-z]{2}|[kmn]{2}|[p-r]{2}|[uv]{2}|\w(?:-\w)*")  # ab is a product, and "no" a word
_MATRIX = re.compile(
    r"(?:[(\[] ?\\begin\{(?:array\}\{\w+|matrix)\}|([^&]*?)\\begin\{[pb]matrix\})(.*)\\end\{\w+\} ?[)\]]?"
)
_NAME = re.compile(
    r"(?!.*\\(?:sqrt|frac|pi|infty|mathbb)(?![a-zA-Z]))(?:(?:[^\W\d_]|[\\|\s'+:]|\{[^{}\d]*\}|_\{\w+\})+"
    r"(?:\([^()]*\))?\|?|\([a-z](?:, ?(?:[a-z]|\\[a-z]+))+\))"
    r"|(?:[f-k]\^\{-1\}|\([f-k] ?(?:[-+*/]|\\circ)? ?[f-k]\)) ?\(-?[^-+()]+\)"  # inverse and combined functions
    r"|[f-k] ?\([f-k](?:\^\{-1\})? ?\([^()]+\)\)|(?:E|\\mathbb\{E\}) ?\[[^][]+\]"  # f(g(x)) and E[X]
    r"|(?:\\Delta ?)?[EGHS](?:_\{\w+\})?°"
)


class Node(NamedTuple):
    """A part of an answer. `signs` are the separators between its `parts`, its brackets, or its words."""

    kind: str
    text: str
    parts: tuple[Node, ...] = ()
    signs: tuple[str, ...] = ()
    formula: Formula = ""
    unit: str = ""

    @property
    def is_name(self) -> bool:
        r"""Whether it may only name a quantity, as "x", "f(2)", "\angle ABC" and "m + n" do."""
        return _NAME.fullmatch(self.text) is not None

    @property
    def is_assignment(self) -> bool:
        """Whether it is like "x = 5"."""
        return self.kind == "equation" and len(self.parts) == 2 and self.parts[0].is_name

    @property
    def without_unit(self) -> Node:
        """The value of a quantity. Anything else stays as it is."""
        return self.parts[0] if self.kind == "quantity" else self


def split_choice(answer: str) -> tuple[str, str]:
    """The letter ("" without one) and the normalised value of an answer such as "(B) 12"."""
    choice = LABELLED.fullmatch(text := tex.normalise(answer))
    return (choice[1], choice[2]) if choice else ("", text)


def parse(text: str, *, prefers_lists: bool = False) -> Node | None:
    """The tree of a normalised answer, or None. 1,234 is a number, except in brackets and with `prefers_lists`."""

    def joined(number: re.Match[str]) -> str:
        is_list = prefers_lists or _depths(re.sub(r"(?<!\\)[{}]", "", text[: number.start()]))[-1] > 0
        return number[0] if is_list and ",0" not in number[0] else number[0].replace(",", "")

    with suppress(SyntaxError):
        return _node(_THOUSANDS.sub(joined, text))
    return None


def _node(text: str) -> Node:
    text = text.strip()
    for kind, separator in _SEPARATORS.items():
        if node := _split(kind, text, separator):
            return node
        if kind == "list" and text.count("±") == 1 and not text.startswith(r"\{"):
            both = (_node(text.translate(str.maketrans("±∓", signs))) for signs in ("+-", "-+"))
            return Node("set", text, tuple(both), ("±",))
    if matrix := _MATRIX.fullmatch(text):
        rows, factor = [row.split("&") for row in matrix[2].split(r"\\") if row.strip()], matrix[1]
        cells = (_node(f"{factor}({cell}+0)" if factor else cell) for row in rows for cell in row)
        return Node("matrix", text, tuple(cells), tuple(str(len(row)) for row in rows))
    if (enclosed := re.fullmatch(r"([(\[]|\\\{)(.*)([)\]]|\\\})", text)) and min(_depths(enclosed[2])) == 0:
        inside = _node(enclosed[2]) if enclosed[2].strip() else Node("list", "")
        if enclosed[1] + enclosed[3] == r"\{\}":
            return Node("set", text, inside.parts if inside.kind == "list" or "±" in inside.signs else (inside,))
        if inside.kind in ("list", "ratio"):
            return inside if inside.kind == "ratio" else Node("tuple", text, inside.parts, enclosed.group(1, 3))
    return _value(text)


def _value(text: str) -> Node:
    if _LITERAL.fullmatch(text):
        return Node("literal", text, signs=(re.sub(r"\b0+(?=\d)|[+ ]", "", text),))
    if words := _WORDS.fullmatch(re.sub(r"\\text\{([^{}]*)\}", r"\1", text).strip()):
        if not _VARIABLES.fullmatch(words[1]):
            return Node("words", text, signs=(words[1].casefold(),))
        return Node("formula", text, formula=parse_formula(words[1]))
    value, unit = split_unit(text)
    if value != text:
        is_code = unit.startswith("base") and not value.isdigit()
        return Node("quantity", text, (Node("literal", value, signs=(value,)) if is_code else _node(value),), unit=unit)
    return _split("ratio", text, ":") or Node("formula", text, formula=parse_formula(text))


def _split(kind: str, text: str, separator: str) -> Node | None:
    """The parts between the separators that are outside all brackets. None without any."""
    depths, parts, start = _depths(text), list[Node](), 0
    if not (separators := [match for match in re.finditer(separator, text) if depths[match.start()] == 0]):
        return None
    for end, after in [*(match.span() for match in separators), (len(text), 0)]:
        side, start = text[start:end].strip(), after
        is_name = kind in ("equation", "rounded") and _NAME.fullmatch(side)
        part = (parse(side) or Node("name", side, signs=(side,))) if is_name else _node(side)
        parts += part.parts if kind == "list" and "±" in part.signs else [part]
    return Node(kind, text, tuple(parts), tuple(match[match.lastindex or 0] for match in separators))


def _depths(text: str) -> list[int]:
    """The number of open brackets before each character, and at the end."""
    return list(accumulate(((sign in "([{") - (sign in ")]}") for sign in text), initial=0))
