"""Decides whether two answers are the same, given their units, words, lists and ratios. `algebra` compares formulas."""

import itertools
import re
import struct
import unicodedata
from decimal import Decimal
from fractions import Fraction

from gvm_trainer.rewards import algebra
from gvm_trainer.rewards.notation import Answer, is_name, read_answer, split_choice, split_outside_brackets, tidy
from gvm_trainer.rewards.units import is_same_unit

# Times, ranges, dates and addresses are no calculations: 10:30 is not 5:15.
_NO_CALCULATION = re.compile(r"\d{1,2}:\d\d(?::\d\d)?|\d+-\d+|\d+([-/.])\d+(?:\1\d+)+")
_PRODUCT = re.compile(r"(?<=[\d}]) (?=[A-Za-zµΩ]{1,3}(?![A-Za-z])|\\(?:mu|Omega)\b)")
_NAMES = re.compile(r"(?:^|(?<=,))\s*([a-z])(?:_\{?\w\}?)?\s*=")
_PLAIN = re.compile(r"([-+]?(?:\d{1,3}(?:,\d{3})+|\d*)(?:\.\d+)?)(?: ?\\(?:times|cdot) ?10\^\{(-?\d{1,4})\})?")
_WORD = re.compile(
    r"(?<![\\a-zA-Z{])(?!(?:a(?:rc)?)?(?:sin|cos|tan|cot|sec|csc)|log|ln|exp|gcd|lcm|max|min)[a-zA-Z]{3}"
)
_FLOAT_DIGITS, _SHORT_DIGITS = 15, 6


def is_equal(gold: str, given: str) -> bool:
    """Whether `given` is the answer `gold`. Not symmetric, because the form of `gold` shows what was asked for."""
    (gold_letter, gold_value), (letter, value) = split_choice(tidy(gold)), split_choice(tidy(given))
    if gold_letter and letter:
        return gold_letter == letter and _contains(gold_value, value)
    if gold_letter:
        return _contains(gold_letter, value) or _contains(gold_value, value)
    return _contains(gold_value, letter if letter and len(read_answer(gold_value).words or "") == 1 else value)


def _contains(gold: str, text: str) -> bool:
    if _contains_value(gold, text):
        return True
    product = _PRODUCT.sub("", gold), _PRODUCT.sub("", text)  # "3 m" can be 3·m, too
    if product == (gold, text) or len({read_answer(gold).unit, read_answer(text).unit} - {""}) == 2:
        return False  # the latter for 5 MHz and 5 mHz
    return _contains_value(*product)


def _contains_value(gold: str, text: str) -> bool:
    expected = read_answer(gold)
    if "=" in expected.value or "," in text:
        return _is_same(expected, read_answer(text))
    # If a value is asked for, "x = 5" and "2 + 3 = 5" contain it, but "x^2 = 5" does not.
    sides = split_outside_brackets(text, "=")
    values = [side for side in sides if not is_name(side)] or sides[-1:]
    return all(_is_same(expected, read_answer(value)) for value in values)


def _is_same(gold: Answer, given: Answer) -> bool:
    if not gold.value or not given.value:
        return False
    if gold.is_text or given.is_text:
        return gold.words is not None and gold.words == given.words
    if gold.words and given.words and len(gold.words) == len(given.words) == 1:
        return gold.words == given.words  # math-verify treats X like x
    if gold.unit and given.unit and not is_same_unit(gold.unit, given.unit):
        return "%" in (gold.unit, given.unit) and _is_equal_value(_per_cent(gold), _per_cent(given))
    equal = _is_equal_value(gold.value, given.value)
    if (gold.unit == "%") == (given.unit == "%"):
        return equal
    # 50% equals 0.5 and, as is usual in data sets, also 50. But 0.5 does not equal 0.5%.
    return (equal and not _is_within_one(given.value)) or _is_equal_value(_per_cent(gold), _per_cent(given))


def _per_cent(answer: Answer) -> str:
    if answer.unit != "%":
        return answer.value
    is_plain = re.fullmatch(r"-?\d+(?:\.\d+)?", answer.value)
    return f"{Decimal(f'{answer.value}e-2'):f}" if is_plain else rf"\frac{{{answer.value}}}{{100}}"


def _is_within_one(value: str) -> bool:
    number = _decimal(value)
    return algebra.is_within_one(value) if number is None else abs(number) <= 1


def _is_equal_value(gold: str, given: str) -> bool:
    if gold.replace(" ", "") == given.replace(" ", ""):
        return True
    if _pictograms(gold) != _pictograms(given):
        return False  # math-verify skips characters that it does not know
    rounded = [value.partition(r"\approx")[2].strip() for value in (gold, given)]
    if all(map(_decimal, rounded)) and not _is_equal_value(*rounded):
        return False  # math-verify drops what follows the sign
    if _NO_CALCULATION.fullmatch(gold):
        return _without_leading_zeros(gold) == _without_leading_zeros(given)
    if ":" in gold or ":" in given:
        return _is_same_ratio(gold, given)
    if "=" not in given and "=" not in (values := _NAMES.sub("", gold)) != gold:
        names = _NAMES.findall(gold)
        if len(names) == len(set(names)) > 1 and "," in given and not _is_set(given):
            given = given if _is_tuple(given) else f"({given})"  # y is no value of x, as in x=1,x=2
        if _is_tuple(given):
            gold = f"({values})"  # x=1,y=2 is the point (1,2)
    if (_is_tuple(gold) and _is_unordered(given)) or (_is_unordered(gold) and _is_tuple(given)):
        return False  # math-verify treats (1,2) like {1,2}
    gold_number, given_number = _decimal(gold), _decimal(given)
    if gold_number is not None and given_number is not None:
        return given_number in (gold_number, _before_float(gold_number))
    if gold_number is not None and "=" not in given and _WORD.search(given):
        return False  # as algebra, "0 or more" is a product, and 0; and parsing prose is slow
    gold_numbers, given_numbers = _decimals(gold), _decimals(given)
    if gold_numbers and given_numbers:
        return gold_numbers == given_numbers  # math-verify ignores how often a number is there
    return algebra.is_equal(gold, given)


def _is_same_ratio(gold: str, given: str) -> bool:
    """Whether both are ratios with proportional terms, or lists of them. As algebra, 1:2:4 would be 1/2/4."""
    golds, givens = (split_outside_brackets(value, ",") for value in (gold, given))
    if len(golds) == len(givens) > 1 and all(":" in part for part in golds):
        return all(map(_is_equal_value, golds, givens))
    if _is_tuple(gold) and _is_tuple(given) and gold[-1] == given[-1]:
        return _is_same_ratio(gold[1:-1], given[1:-1])
    golds, givens = (split_outside_brackets(value, "=") for value in (gold, given))
    if len(golds) > 1 and len(givens) > 1 and golds[0].replace(" ", "") != givens[0].replace(" ", ""):
        return False
    terms, others = (split_outside_brackets(_without_brackets(sides[-1]), ":") for sides in (golds, givens))
    return len(terms) == len(others) > 1 and algebra.is_proportional(terms, others)


def _pictograms(value: str) -> list[str]:
    return [c for c in value if not c.isascii() and unicodedata.category(c) in ("So", "Lo")]


def _without_brackets(value: str) -> str:
    return value[1:-1] if re.fullmatch(r"\([^()]*\)", value) else value


def _before_float(number: Fraction) -> Fraction | None:
    """The short number of which this is a float's expansion, as 0.10000000149011612 is of 0.1. Tables store such."""
    if not 1e-30 < abs(number) < 1e300:
        return None
    double = float(number)
    short = Fraction(f"{double:.{_SHORT_DIGITS}g}")
    if number.denominator == 1:
        return short if number == double == float(short) else None
    if Fraction(repr(double)) != number or len(Decimal(repr(double)).as_tuple().digits) < _FLOAT_DIGITS:
        return None
    return short if struct.unpack("f", struct.pack("f", float(short)))[0] == double else None


def _without_leading_zeros(value: str) -> str:
    return re.sub(r"\b0+(?=\d)", "", value.replace(" ", ""))


def _is_set(value: str) -> bool:
    return value.startswith(r"\{")


def _is_unordered(value: str) -> bool:
    """Whether it is a set, or two values as in ±3."""
    return _is_set(value) or (r"\pm" in value and not _is_tuple(value))


def _is_tuple(value: str) -> bool:
    """Whether the first parenthesis closes at the end. (1,2),(3,4) are two points."""
    if not (value.startswith("(") and "," in value):
        return False
    depths = itertools.accumulate((c in "([") - (c in ")]") for c in value)
    return next((at for at, depth in enumerate(depths) if depth == 0), None) == len(value) - 1


def _decimal(value: str) -> Fraction | None:
    """The exact value of a plain decimal number, with or without thousands separators and a power of ten."""
    plain = _PLAIN.fullmatch(value)
    if plain is None or not plain[1].strip("+-"):
        return None
    return Fraction(Decimal(f"{plain[1].replace(',', '')}e{plain[2] or 0}"))


def _decimals(value: str) -> list[Fraction]:
    """A list of plain numbers, in order of size. Empty if it is anything else."""
    numbers = [_decimal(part.strip()) for part in value.split(",")]
    found = [number for number in numbers if number is not None]
    return sorted(found) if len(found) == len(numbers) > 1 else []
