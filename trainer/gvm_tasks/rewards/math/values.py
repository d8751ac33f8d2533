"""Decides whether formulas have the same value, with bounded work: what is too large to calculate equals nothing else.

Rational numbers are exact. Others get four times the bits of the largest or smallest number in their calculation, so no
term is lost in rounding. Formulas with variables must agree at eight points, some with a negative variable.
"""

import math
import random
import re
import struct
from collections.abc import Iterator, Sequence
from contextlib import suppress
from fractions import Fraction
from operator import add, mul, sub, truediv
from typing import Any

import mpmath  # type: ignore[import-untyped]  # has no type hints

from gvm_tasks.rewards.math.formulas import Formula
from gvm_tasks.rewards.math.grammar import Node

_MOST_EXACT_BITS, _MOST_PRECISION, _LEAST_PRECISION = 50_000, 10_000, 256
_MOST_WORK = 2e10  # squared bits, over all operations of a calculation
_LEAST_WORK = 10**6  # of one operation, which limits their number in nested sums
_MOST_TERMS = 2500
_CONSTANTS = {r"\pi": mpmath.pi, "e": mpmath.e, "i": mpmath.j}
_PLAIN: dict[str, Any] = {"+": add, "-": sub, "*": mul, "/": truediv, "abs": abs, "max": max, "min": min}
_OF_INTEGERS: dict[str, Any] = {"factorial": math.factorial, "binom": math.comb, "gcd": math.gcd, "lcm": math.lcm}
_UNDEFINED = (ArithmeticError, ValueError, TypeError, AttributeError, KeyError)  # also max(i, 1), or no formula


def is_same_value(first: Formula, second: Formula) -> bool:
    """Whether two formulas are the same number, or the same function of their variables."""
    if "" in _leaves(("-", first, second)):  # a part that is no formula
        return False
    return any(_agree(*pair) for pair in dict.fromkeys([(first, second), (_with_roots(first), _with_roots(second))]))


def _with_roots(formula: Formula) -> Formula:
    """With x^(2/3) as the square of a cube root, which is real for a negative x."""
    if not isinstance(formula, tuple):
        return formula
    name, *parts = formula[0], *map(_with_roots, formula[1:])
    exponent = _fraction(parts[1]) if name == "^" and variables(parts[0]) else None
    if exponent and exponent.denominator > 1 and exponent.denominator % 2:
        return ("^", ("root", Fraction(exponent.denominator), parts[0]), Fraction(exponent.numerator))
    return (name, *parts)


def _fraction(formula: Formula) -> Fraction | None:
    """The value of p/q or -p/q, without calculating anything larger."""
    match formula:
        case Fraction():
            return formula
        case ("/", top, Fraction() as bottom) if bottom and (value := _fraction(top)):
            return value / bottom
        case ("-", 0, rest) if value := _fraction(rest):
            return -value
    return None


def _agree(first: Formula, second: Formula) -> bool:
    if first == second:
        return True
    difference = ("-", first, second)
    points, num_equal = list(_points(difference)), 0
    for point in points:
        with suppress(*_UNDEFINED):
            rough = _Calculation(point, _LEAST_PRECISION)
            first_value, second_value = rough.value(first), rough.value(second)
            if min(point.values(), default=0) < 0 and first_value.imag and second_value.imag:
                continue  # where neither is real, the branch of a root does not matter
            gap = _Calculation(point, _LEAST_PRECISION + 4 * rough.size).value(difference)
            if gap and (isinstance(gap, Fraction) or mpmath.mag(gap) > 64 - _LEAST_PRECISION - 3 * rough.size):
                return False
            num_equal += 1
    return num_equal >= min(3, len(points))


def is_same_number(gold: Node, given: Node) -> bool:
    """Whether the values are the same, or one is the other as a calculator or a table of floats shows it."""
    if is_same_value(gold.formula, given.formula) or _is_rounded(gold, given) or _is_rounded(given, gold):
        return True
    if _is_computed(gold, given):
        return True
    short = real_number(given.formula) if re.fullmatch(r"-?[\d.]{16,38}", gold.text) else None
    if short is None or abs(short) > 1e38 or Fraction(f"{float(short):.6g}") != short:
        return False
    # 6.02e23 is stored as 601999999999999995805696, and 0.1 as 0.10000000149011612.
    return gold.text == (f"{float(short):.0f}" if short > 2**53 else repr(*struct.unpack("f", struct.pack("f", short))))


def _is_computed(gold: Node, given: Node) -> bool:
    """Whether the reference is a short number with the error of float64 arithmetic, such as 0.30000000000000004."""
    written = re.fullmatch(r"-?(\d*)\.(\d{6,50})(?: ?\* ?10\^\{-?\d\d?\})?", gold.text)
    if not written or not 15 <= len((written[1] + written[2]).lstrip("0")) <= 17:
        return False
    if (computed := real_number(gold.formula)) is None:
        return False
    short = Fraction(f"{float(computed):.10g}")
    return real_number(given.formula) == short and abs(computed - short) <= abs(short) / 10**12


def _is_rounded(decimal: Node, exact: Node) -> bool:
    places = re.fullmatch(r"-?\d*\.(\d{6,50})(?: ?\* ?10\^\{(-?\d\d?)\})?", decimal.text)
    written, number = (real_number(node.formula) if places else None for node in (decimal, exact))
    if not places or not written or not number:
        return False
    written, number = (unscaled / Fraction(10) ** int(places[2] or 0) for unscaled in (written, number))
    if abs(number - round(number, 60)) < abs(number) / 10**70:
        return False  # only a number whose digits never end is rounded
    error = max(Fraction(1, 2 * 10 ** len(places[1])), abs(number) / 2**52)
    return abs(number - written) <= min(error, abs(number) / 10**5)


def is_proportional(terms: Sequence[Formula], others: Sequence[Formula]) -> bool:
    """Whether the terms of one ratio are those of the other, times a factor that is not 0."""
    at = next((n for n, term in enumerate(terms) if not is_same_value(term, Fraction())), 0)
    if len(terms) != len(others) or is_same_value(("*", terms[at], others[at]), Fraction()):
        return False
    return all(is_same_value(("*", a, others[at]), ("*", b, terms[at])) for a, b in zip(terms, others, strict=True))


def real_number(formula: Formula) -> Fraction | None:
    """The value, to 75 digits if it is irrational. None if it is not a real number."""
    with suppress(*_UNDEFINED):
        number = _Calculation({}, _LEAST_PRECISION).value(formula)
        return number if isinstance(number, Fraction) else Fraction(*mpmath.libmp.to_rational(number._mpf_))
    return None


def variables(formula: Formula) -> list[str]:
    """The names of the variables, sorted."""
    return sorted({leaf for leaf in _leaves(formula) if isinstance(leaf, str)} - {"", *_CONSTANTS})


def summation_limits(formula: Formula) -> list[Formula]:
    """The lower and upper limits of all finite sums."""
    match formula:
        case ("series", _, start, term, end):
            return [start, end, *summation_limits(term)]
        case (_, *parts):
            return [limit for part in parts for limit in summation_limits(part)]
    return []


def _leaves(formula: Formula) -> list[Formula]:
    if not isinstance(formula, tuple):
        return [formula]
    if formula[0] == "series":
        _, index, start, term, *end = formula
        return [*_leaves(("limits", start, *end)), *(leaf for leaf in _leaves(term) if leaf != index)]
    return [leaf for part in formula[1:] for leaf in _leaves(part)]


def _points(formula: Formula) -> Iterator[dict[str, Fraction]]:
    """Values from below 1 to beyond all numbers in the formula. Integers, if a function or a sum needs them."""
    names, draw = variables(formula), random.Random(0).randint
    is_whole = any(f"('{name}'" in str(formula) for name in _OF_INTEGERS)
    counts = {name for limit in summation_limits(formula) for name in variables(limit)}
    far = 9 + 4 * math.ceil(max((leaf for leaf in _leaves(formula) if isinstance(leaf, Fraction)), default=0))
    for at, scale in enumerate((1, 4, 20, far, 1, 9, far, far) if names else [1]):
        sizes = (Fraction(draw(1, 9) + 3 * at) if is_whole else Fraction(draw(40, 96) * scale, 97) for _ in names)
        signs = (-1 if at > 3 and n % 4 == at % min(len(names), 4) else 1 for n in range(len(names)))
        point = zip(names, map(mul, signs, sizes, strict=True), strict=True)
        yield {name: Fraction(math.ceil(abs(value)) + at) if name in counts else value for name, value in point}


def _size(x: Any) -> int:
    return max(abs(x.numerator), x.denominator).bit_length() if isinstance(x, Fraction) else abs(mpmath.mag(x or 1))


class _Calculation:
    def __init__(self, point: dict[str, Fraction], precision: int) -> None:
        self._point, self._precision, self.size, self._work = point, precision, 0, 0

    def value(self, formula: Formula) -> Any:
        with mpmath.workprec(min(self._precision, _MOST_PRECISION)):
            if isinstance(formula, tuple):
                name, *parts = formula
                number = self._series(*parts) if name == "series" else self._apply(name, *map(self.value, parts))
            else:
                number = +(_CONSTANTS | self._point)[formula] if isinstance(formula, str) else formula
        return self._count_work(number)

    def _count_work(self, number: Any) -> Any:
        self.size, self._work = max(self.size, _size(number)), self._work + max(_size(number) ** 2, _LEAST_WORK)
        is_too_rough = self._precision > _MOST_PRECISION and not isinstance(number, Fraction)
        if is_too_rough or self.size > _MOST_EXACT_BITS or self._work > _MOST_WORK:
            raise OverflowError
        return number

    def _apply(self, name: str, *numbers: Any) -> Any:
        is_exact, first, last = all(isinstance(number, Fraction) for number in numbers), numbers[0], numbers[-1]
        if name == "^" and abs(last) * max(_size(first) - 1, abs(first) != 1) > _MOST_EXACT_BITS:
            raise OverflowError
        if is_exact and name == "^" and last.denominator == 1:
            return first ** int(last)
        if is_exact and name in _OF_INTEGERS and all(n.denominator == 1 and n < 5000 for n in numbers):
            return Fraction(_OF_INTEGERS[name](*map(int, numbers)))
        if name in _PLAIN:
            return _PLAIN[name](*(numbers if is_exact else map(mpmath.mpmathify, numbers)))
        if name in _OF_INTEGERS or max(map(_size, numbers)) > _MOST_PRECISION // 2:
            raise OverflowError
        if name == "gamma" and (self._precision > 1000 or abs(last) > 100):  # it takes seconds
            raise OverflowError
        self._work += 16 * self._precision**2
        if name == "root":  # an odd one of a negative number is negative
            sign = -1 if first % 2 == 1 and not last.imag and last < 0 else 1
            return sign * mpmath.power(sign * last, 1 / first)
        if name in ("floor", "ceil") and abs(mpmath.nint(last) - last) < mpmath.eps**0.9:
            name = "nint"  # an integer, but for rounding
        return getattr(mpmath, "power" if name == "^" else name.replace("arc", "a"))(*map(mpmath.mpmathify, numbers))

    def _series(self, index: str, start: Formula, term: Formula, end: Formula | None = None) -> Any:
        """A finite sum, or a rational geometric series. Any other gets a number that only stands for its terms."""
        first = self.value(start)
        length = Fraction(1, 3) if end is None else self.value(end) - first + 1
        if length < 0:
            raise ValueError("the limits are reversed")
        is_symbolic = any(name != index and index in re.sub(r"\\[a-zA-Z]+", "", name) for name in variables(term))
        if length <= _MOST_TERMS and length == int(length) and not is_symbolic:
            total = Fraction()
            for step in range(int(length)):
                total = self._count_work(self._apply("+", total, self._term(term, index, first + step)))
            return total
        terms = {step: self._term(term, index, first + step) for step in (0, 1, 2, 3, 10, 31)}
        ratio = terms[1] / (terms[0] or 1)
        if end is None and all(term_value == terms[0] * ratio**step for step, term_value in terms.items()):
            if abs(ratio) >= 1:
                raise ValueError("the series diverges")
            return terms[0] / (1 - ratio)
        if end is not None:
            terms[-1] = self._term(term, index, first + length - 1)
        extent = length + first / 997 if is_symbolic else length  # a_k does not change with k here
        return sum(term_value * (extent + Fraction(1, 1009 + step)) for step, term_value in terms.items())

    def _term(self, term: Formula, index: str, at: Fraction) -> Any:
        outside, self._point = self._point, self._point | {index: at}
        number, self._point = self.value(term), outside
        return number
