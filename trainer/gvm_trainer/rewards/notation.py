"""Takes an answer apart: its value, its unit, the letter of a choice, and whether it is a word.

This is string processing and does not decide equality. It exists because symbolic checkers misread units, words and
percent signs: as algebra, "east" is the product e·a·s·t and equals "seat".
"""

import re
from dataclasses import dataclass
from decimal import Decimal

from gvm_trainer.rewards import tex
from gvm_trainer.rewards.units import split_unit

_LEAD_IN = re.compile(r"^(?:\\approx(?![a-zA-Z])|≈|(?:approximately|about) )\s*")
_OPTION = re.compile(r"^(\\text\{)?(?:[Oo]ption|[Cc]hoice)[\s*]+(?=(?:\\text\{)?\(?[A-J]\b)")
# Braces and \text around the whole answer say nothing, except that a word is no product of variables.
_WRAPPED = re.compile(r"\{([^{}\\]*)\}|\\text\{([^{}]*\d[^{}]*)\}")
_SET_BUILDER = re.compile(r"\\\{ ?[a-z] ?(?:\\in ?\\mathbb\{R\} ?)?(?:\\mid|[|:])(.+)\\\}")
# Between inequalities it matters which of the two words it is.
_AND_OR = re.compile(r"(?:,? ?\\text\{ ?(?:and|or) ?\}|(?<=[\d)}\]]),? (?:and|or)(?= ))(?!.*(?:[<>]|\\(?:[lg]|n)e))")

# 4.5e33 as written by programs. Inside a formula, the e of 2e-1 is Euler's number.
_SCIENTIFIC = re.compile(
    r"(?<![\w.])(\d+\.\d+|\d+(?=[eE]\d)|(?:^|(?<=^-))\d+(?=[eE][+-]\d+(?:$| [A-Za-z\\(])))[eE]([+-]?\d{1,9})\b"
)
_MIXED = re.compile(r"(?<![\d.}/^_])(\d+) (\d+)/(\d+)\b")
_SPACED_THOUSANDS = re.compile(r"^-?\d{1,3}(?: \d{3}){1,2}(?=$| [A-Za-z(])")
_TWO_NUMBERS = re.compile(r"(?<=\d)(?<![_^]\d) (?=\d)")
_LARGE_NUMBER = re.compile(r"(?<!\d)(\d+(?:,\d{3})*(?:\.\d+)?)\s*(\\text\{ ?)?(thousand|million|billion|trillion)\b")
_MULTIPLES = {"thousand": 10**3, "million": 10**6, "billion": 10**9, "trillion": 10**12}
_REPEATING = re.compile(r"(-?)(\d*)\.(\d*)\\(?:overline|bar)\{(\d+)\}")

_NAME = re.compile(
    r"(?!.*\\(?:sqrt|frac|cdot|times|pm|ne|le|ge|approx)(?![a-zA-Z]))"
    r"(?:[^\W\d_]|[\\|\s'+:]|\\text\{[^{}]*\}|_(?:\{\w+\}|[A-Za-z0-9]))+(?:\([^()]*\))?\|?"
)
_CHOICE = re.compile(r"(?:\\text\{)?\(?(?:\\text\{)?([A-J])\}?[).:]\s*\}?\s*(?!.*\b[A-J]\b)([^\s}].*)")


@dataclass(frozen=True, kw_only=True, slots=True)
class Answer:
    r"""The parts of an answer.

    `value` is TeX without formatting or unit. `unit` is canonical and singular, or "" if there is none ("%" and "base2"
    count as units). `words` contains the lower-case words if the answer consists of letters only, and `is_text` tells
    that they are certainly words and not variables.

    Example:
        read_answer(r"$5\text{ centimeters}$") == Answer(value="5", unit="cm", words=None, is_text=False)
    """

    value: str
    unit: str
    words: str | None
    is_text: bool


def read_answer(text: str) -> Answer:
    """Split an extracted answer into its parts."""
    tidied = tidy(text)
    value, unit = split_unit(tidied)
    words, is_text = _read_words(tidied)
    return Answer(value=value, unit=unit, words=words, is_text=is_text)


def tidy(text: str) -> str:
    """The answer in plain TeX, without the punctuation and the words that only introduce or wrap it."""
    if text.isascii() and text.isdigit():
        return text  # as most answers are
    text = tex.normalise(text).rstrip("\\ .,;:*").lstrip(" :*")
    text = _OPTION.sub(r"\1", _LEAD_IN.sub("", text))
    for wrapper in (_WRAPPED, _SET_BUILDER):
        if inside := wrapper.fullmatch(text):
            text = inside[inside.lastindex or 0].strip()
    return _with_plain_numbers(_AND_OR.sub(",", text))


def split_outside_brackets(text: str, separator: str) -> list[str]:
    """The parts between separators that are not inside brackets: "P(X=2) = 1/2" has two around "="."""
    parts, depth = [""], 0
    for character in text:
        depth += (character in "({[") - (character in ")}]")
        if character == separator and depth == 0:
            parts.append("")
        else:
            parts[-1] += character
    return [part.strip() for part in parts]


def split_choice(text: str) -> tuple[str, str]:
    """The letter and the value of a multiple-choice answer such as "(B) 12". Without a letter, "" and the text."""
    choice = _CHOICE.fullmatch(text)
    return (choice[1], choice[2]) if choice else ("", text)


def is_name(text: str) -> bool:
    r"""Whether the text only names a quantity, such as "x", "f(2)", "\angle ABC", "\text{Area}" or "m + n"."""
    return _NAME.fullmatch(text.strip()) is not None


def _with_plain_numbers(text: str) -> str:
    """3 1/2 is a mixed number, 70 000 a number, and 4 2 are two."""
    text = _SCIENTIFIC.sub(lambda number: rf"{number[1]}\times 10^{{{int(number[2])}}}", text)
    text = _MIXED.sub(r"\1\\frac{\2}{\3}", text)
    text = _TWO_NUMBERS.sub(", ", _SPACED_THOUSANDS.sub(lambda number: number[0].replace(" ", ""), text))
    text = _LARGE_NUMBER.sub(_written_out, text)
    repeating = _REPEATING.fullmatch(text)
    return _as_fraction(*repeating.groups()) if repeating else text


def _written_out(number: re.Match[str]) -> str:
    """1500000 for "1.5 million"."""
    value = Decimal(number[1].replace(",", "")) * _MULTIPLES[number[3]]
    return f"{value.normalize():f}{number[2] or ''}"


def _as_fraction(sign: str, whole: str, fixed: str, cycle: str) -> str:
    numerator = int(f"{whole}{fixed}{cycle}") - int(f"{whole}{fixed}" or "0")
    return rf"{sign}\frac{{{numerator}}}{{{10 ** len(fixed) * (10 ** len(cycle) - 1)}}}"


def _read_words(text: str) -> tuple[str | None, bool]:
    plain = re.sub(r"\\text\s*\{([^{}]*)\}", r"\1", text)
    letters = re.fullmatch(r"\s*\(?\s*([^\W\d_](?:[^\W\d_]|[ '\-])*?)\s*\)?\s*", plain)
    if letters is None:
        return None, False
    words = re.sub(r"^(?:an?|the|[Oo]ption) (?=[A-Za-z]{3}|[A-Z]$)", "", " ".join(letters[1].split()))
    is_foreign = len(words) > 1 and not words.isascii()
    is_text = plain != text or is_foreign or re.search(r"[A-Za-z]{3}", words) is not None
    return (words.casefold() if len(words) > 1 else words), is_text
