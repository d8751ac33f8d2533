"""Further readings of the letters in two answers, for where one answer alone does not show what they mean.

`GM` is a product inside a formula, unless the answers look like matrices, line segments or abbreviations such as
`TCP/IP`. `AB` alone differs from `BA`.
"""

import re
from collections.abc import Iterator

from gvm_tasks.rewards.math.formulas import FUNCTIONS, IMPLICIT_TIMES, NAMED_SYMBOL, WORD

_LETTERS = re.compile(
    rf"{NAMED_SYMBOL}|(?:_|\\text|\\begin|\\end)\{{[^{{}}]*\}}|\\[a-zA-Z]+|\b(?:{FUNCTIONS}|and|or)\b|[A-Za-z]{{5,}}"
    r"|(?:^\(?|, ?)[A-Z]{2,}(?=,)|, ?[A-Z]{2,}\)?$"  # a whole item of a list
    r"|\bd ?[A-Za-z](?= ?=)|(?P<factors>[A-Za-z](?: [A-Za-z]\b)+|[A-Za-z]{2,})"
)
_UPRIGHT_OPERAND = re.compile(r"(?<=[{+=-])\\text\{([A-Za-z]{1,2})\}")
_OPERATION = re.compile(r"[*/^+]| - |^-|\\(?!text)[a-zA-Z]|\d [A-Za-z] [A-Za-z]\b")
_ALGEBRA = re.compile(r"[*^=]|\\(?!text)[a-zA-Z]|\b\d+[A-Za-z]|\b[A-Za-z] [A-Za-z]\b")
_ABBREVIATION = re.compile(r"(?:[A-Z][a-z]?){3}|\b(?:[A-Z][a-z]?){2} ?/ ?(?:[A-Z][a-z]?){2}")
_CANCELLING_LETTER = re.compile(r"([A-Z])[A-Z]* ?/ ?[A-Z]*\1(?![_'])")
_MATRIX_OPERATION = re.compile(r"[A-Z]\^\{-1\}|\^\{T\}|\bB[ *]*A\b")
_CONSTANT_OF_INTEGRATION = re.compile(r"(?<=\+) ?C$|\bC(?=_\{\d\}|[ *]*[xt]? ?e\^)")


def interpretations(gold: str, given: str) -> Iterator[tuple[str, str]]:
    """Both normalised answers as they are, with c for a constant of integration C, and with GM as G times M."""
    yield gold, given
    if all(map(_may_be_integral, (gold, given))) and ("C" in gold) != ("C" in given):
        gold, given = (_CONSTANT_OF_INTEGRATION.sub("c ", text).replace("c _", "c_").strip() for text in (gold, given))
        yield gold, given
    if _have_products(gold, given):
        gold, given = (_UPRIGHT_OPERAND.sub(r"\1", text) for text in (gold, given))
        yield _LETTERS.sub(_as_product, gold), _LETTERS.sub(_as_product, given)


def _may_be_integral(text: str) -> bool:
    letters = set(re.sub(r"\\[a-zA-Z]+", "", text))
    return bool(letters & {"x", "t"}) and not letters & {"a", "b"} and not letters >= {"c", "C"}


def _have_products(gold: str, given: str) -> bool:
    """Whether adjacent letters may be factors. In words, codes, matrices and line segments they are not."""
    texts = (gold, given)
    if not any(map(_OPERATION.search, texts)) or any(map(_MATRIX_OPERATION.search, texts)):
        return False
    if _has_abbreviations(gold, given):
        return False
    names = [set(re.findall("[A-Z]{2,}", text)) for text in texts]
    unordered = [set(map(frozenset, text_names)) for text_names in names]
    if list(map(len, names)) != list(map(len, unordered)):  # XY - YX is not 0
        return False
    if min(map(len, names)) > 1 and unordered[0] != unordered[1]:  # AB * CD is not AC * BD
        return False
    capitals = [set(re.findall("[A-Z]", text.rpartition("=")[2])) for text in texts]
    return capitals[0] == capitals[1] or all("=" in text for text in texts)  # AB / AC is not B / C


def _has_abbreviations(gold: str, given: str) -> bool:
    """A slash or a sign alone does not make TCP/IP or UTC+2 a formula. Nor would a reference leave P/P uncancelled."""
    if _ALGEBRA.search(gold) or not _ABBREVIATION.search(gold):
        return False
    return not _ALGEBRA.search(given) or bool(_CANCELLING_LETTER.search(gold))


def _as_product(match: re.Match[str]) -> str:
    letters = match["factors"]
    is_in_formula = match.string.endswith("{", 0, match.start()) or match.string.startswith(("^", "}"), match.end())
    if not letters or (letters[1:].islower() and re.fullmatch(WORD, letters) and not is_in_formula):
        return match[0]
    return IMPLICIT_TIMES.join(letters.replace(" ", ""))
