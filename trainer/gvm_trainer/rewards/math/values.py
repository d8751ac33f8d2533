"""Decides whether formulas have the same value, with bounded work: what is too large to calculate equals nothing else.

Rational numbers are exact. Others get four times the bits of the largest or smallest number in their calculation, so no
term is lost in rounding. Formulas with variables must agree at eight points, some with a negative variable.
"""

import math
import operator
import random
import re
import struct
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from fractions import Fraction
from typing import Any

import mpmath  # type: ignore[import-untyped]  # has no type hints

from gvm_trainer.rewards.math.formulas import Formula
from gvm_trainer.rewards.math.grammar import Node

_MOST_EXACT_BITS, _MOST_INEXACT_BITS, _SPARE_BITS = 50_000, 2_500, 256
_MOST_WORK = 2e10  # squared bits, over all operations of a calculation
_FEWEST_POINTS = 3
_CONSTANTS = {r"\pi": mpmath.pi, "e": mpmath.e, "i": mpmath.j}
_PLAIN: dict[str, Callable[..., Any]] = {"+": operator.add, "-": operator.sub, "*": operator.mul, "/": operator.truediv,
                                         "abs": abs, "max": max, "min": min}  # fmt: skip
_OF_INTEGERS: dict[str, Callable[..., int]] = {"factorial": math.factorial, "binom": math.comb, "gcd": math.gcd,
                                               "lcm": math.lcm}  # fmt: skip
_UNDEFINED = (ArithmeticError, ValueError, TypeError, AttributeError)  # the last two: max(i, 1), and \sec^{-1}


def is_same_value(first: Formula, second: Formula) -> bool:
    """Whether two formulas are the same number, or the same function of their variables."""
    if "" in _leaves(("", first, second)):  # of a node that is no formula
        return False
    if first == second or (isinstance(first, Fraction) and isinstance(second, Fraction)):
        return first == second
    points, num_equal = _points((first, second)), 0
    for point in points:
        with suppress(*_UNDEFINED):
            rough = _Calculation(point, _SPARE_BITS)
            one, other = rough.value(first), rough.value(second)
            if min(point.values(), default=0) < 0 and one.imag and other.imag:
                continue  # where neither is real, the branch of a root does not matter
            if not rough.is_exact and rough.size > _MOST_INEXACT_BITS:
                continue
            fine = _Calculation(point, _SPARE_BITS + 4 * rough.size)
            gap = one != other if rough.is_exact else abs(fine.value(("-", first, second)))
            if gap and (rough.is_exact or _inexact(gap) > mpmath.ldexp(1, rough.size + 64 - fine.bits)):
                return False
            num_equal += 1
    return num_equal >= min(_FEWEST_POINTS, len(points))


def is_same_number(gold: Node, given: Node) -> bool:
    """Whether the values are the same, or one is the other as a calculator or a table of floats shows it."""
    if is_same_value(gold.formula, given.formula) or _is_rounded(gold, given) or _is_rounded(given, gold):
        return True
    short = real_number(given.formula) if re.fullmatch(r"-?[\d.]{16,38}", gold.text) else None
    if short is None or abs(short) > 1e38 or Fraction(f"{float(short):.6g}") != short:
        return False
    # 6.02e23 is stored as 601999999999999995805696, and 0.1 as 0.10000000149011612.
    return gold.text == (f"{float(short):.0f}" if short > 2**53 else repr(*struct.unpack("f", struct.pack("f", short))))


def _is_rounded(decimal: Node, exact: Node) -> bool:
    places = re.fullmatch(r"-?\d*\.(\d{6,50})", decimal.text)
    written, number = (real_number(node.formula) if places else None for node in (decimal, exact))
    if not places or not written or not number or abs(number - round(number, 60)) < abs(number) / 10**70:
        return False  # only a number whose digits never end is rounded
    error = max(Fraction(1, 2 * 10 ** len(places[1])), abs(number) / 2**52)
    return abs(number - written) <= min(error, abs(number) / 10**5)


def is_proportional(terms: Sequence[Formula], others: Sequence[Formula]) -> bool:
    """Whether the terms of one ratio are those of the other, times a factor that is not 0."""
    at = next((n for n, term in enumerate(terms) if not is_same_value(term, Fraction())), 0)
    if len(terms) != len(others) or is_same_value(("*", terms[at], others[at]), Fraction()):
        return False
    return all(is_same_value(("*", a, others[at]), ("*", b, terms[at])) for a, b in zip(terms, others, strict=True))


def is_multiple(first: Formula, second: Formula) -> bool:
    """Whether one formula with variables is a constant multiple of the other."""
    return bool(variables(first)) and is_proportional([first, _renamed(first)], [second, _renamed(second)])


def _renamed(formula: Formula) -> Formula:
    if isinstance(formula, tuple):
        return (formula[0], *map(_renamed, formula[1:]))
    return f"{formula}*" if formula and variables(formula) else formula


def real_number(formula: Formula) -> Fraction | None:
    """The value, to 75 digits if it is irrational. None if it is no real number."""
    with suppress(*_UNDEFINED, KeyError):
        number = _Calculation({}, _SPARE_BITS).value(formula)
        return number if isinstance(number, Fraction) else Fraction(*mpmath.libmp.to_rational(number._mpf_))
    return None


def variables(formula: Formula) -> list[str]:
    """The names of the variables, sorted."""
    return sorted({leaf for leaf in _leaves(formula) if isinstance(leaf, str)} - _CONSTANTS.keys())


def _leaves(formula: Formula) -> Iterator[Fraction | str]:
    yield from (leaf for part in formula[1:] for leaf in _leaves(part)) if isinstance(formula, tuple) else [formula]


def _points(pair: tuple[Formula, Formula]) -> list[dict[str, Fraction]]:
    """Values below 1, and beyond all numbers in the formulas. Integers, if a function needs them."""
    names, chance, is_whole = (
        variables(("", *pair)),
        random.Random(0),
        any(f"('{f}'" in str(pair) for f in _OF_INTEGERS),
    )
    far = 9 + 4 * math.ceil(max((leaf for leaf in _leaves(("", *pair)) if isinstance(leaf, Fraction)), default=0))
    points = []
    for at, scale in enumerate((1, 4, 20, far, 1, 9, far, far) if names else [1]):
        sizes = [Fraction(chance.randint(40, 96), 97) * scale for _ in names]
        sizes = [Fraction(chance.randint(1, 9) + 3 * at) for _ in names] if is_whole else sizes
        points.append(
            {name: -sizes[n] if at > 3 and n % 4 == at % min(len(names), 4) else sizes[n] for n, name in enumerate(names)}
        )
    return points


def _inexact(number: Any) -> Any:
    return mpmath.mpf(number.numerator) / number.denominator if isinstance(number, Fraction) else number


def _size(number: Any) -> int:
    is_exact = isinstance(number, Fraction)
    return (
        max(abs(number.numerator), number.denominator).bit_length() if is_exact else abs(int(mpmath.mag(number or 1)))
    )


class _Calculation:
    def __init__(self, point: dict[str, Fraction], bits: int) -> None:
        self._point, self.bits, self.size, self._work, self.is_exact = point, bits, 0, 0, True

    def value(self, formula: Formula) -> Any:
        with mpmath.workprec(self.bits):
            if isinstance(formula, tuple):
                name, *parts = formula
                number = self._series(*parts) if name == "series" else self._apply(name, *map(self.value, parts))
            else:
                number = +(_CONSTANTS | self._point)[formula] if isinstance(formula, str) else formula
        self.is_exact &= isinstance(number, Fraction)
        self.size, self._work = max(self.size, _size(number)), self._work + _size(number) ** 2
        if self.size > _MOST_EXACT_BITS or self._work > _MOST_WORK:
            raise OverflowError
        return number

    def _apply(self, name: str, *numbers: Any) -> Any:
        is_exact, first, last = all(isinstance(each, Fraction) for each in numbers), numbers[0], numbers[-1]
        if name in _PLAIN:
            return _PLAIN[name](*(numbers if is_exact else map(_inexact, numbers)))
        if name in _OF_INTEGERS:
            if not all(each.denominator == 1 and each < _MOST_EXACT_BITS // 10 for each in numbers):
                raise OverflowError
            return Fraction(_OF_INTEGERS[name](*map(int, numbers)))
        if name in ("floor", "ceil"):
            near = last if is_exact or abs(last - mpmath.nint(last)) > mpmath.eps**0.9 else mpmath.nint(last)
            return Fraction(int(getattr(math if is_exact else mpmath, name)(near)))
        if name == "^" and abs(last) * max(_size(first) - 1, abs(first) != 1) > _MOST_EXACT_BITS:
            raise OverflowError
        if name == "^" and is_exact and last.denominator == 1:
            return first ** int(last)
        self._work += 16 * self.bits**2
        if max(map(_size, numbers)) > _MOST_INEXACT_BITS + self.bits // 2:
            raise OverflowError
        if name == "root":
            sign = -1 if first % 2 == 1 and not last.imag and last < 0 else 1
            return sign * mpmath.power(_inexact(sign * last), _inexact(1 / first))
        return getattr(mpmath, "power" if name == "^" else name.replace("arc", "a"))(*map(_inexact, numbers))

    def _series(self, index: str, start: Formula, term: Formula) -> Any:
        """The sum of a geometric series with rational terms."""
        outside, first, terms = self._point, self.value(start), {}
        for step in (0, 1, 2, 3, 10, 31):
            self._point = outside | {index: first + step}
            terms[step] = self.value(term)
        self._point, ratio = outside, terms[1] / terms[0]
        if abs(ratio) >= 1 or any(each != terms[0] * ratio**step for step, each in terms.items()):
            raise ValueError("no geometric series")
        return terms[0] / (1 - ratio)
