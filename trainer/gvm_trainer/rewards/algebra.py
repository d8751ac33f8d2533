"""Compares formulas with math-verify, and checks its result exactly.

math-verify rounds to six places and drops small terms, so that 2^{-1999} would equal 2^{-2000}. Nothing here has a time
limit, and it may hang (9^9^9^9), so it must run in a worker that can be killed.
"""

import logging
from collections.abc import Sequence
from contextlib import suppress
from typing import TypeAlias

import sympy  # type: ignore[import-untyped]  # has no type hints
from latex2sympy2_extended import NormalizationConfig
from math_verify import LatexExtractionConfig, parse, verify
from sympy import And, Basic, Eq, Expr, FiniteSet, Float, I, Intersection, MatrixBase, Rational, Rel, Union
from sympy.core.evalf import PrecisionExhausted  # type: ignore[import-untyped]

Formula: TypeAlias = Basic | MatrixBase

_ROUNDING = Rational(1, 10**5)
"""Relative error of a decimal that stands for a number with endless digits, as 0.333333 does for 1/3."""
_SMALL = Rational(1, 10**6)
"""Differences that math-verify may overlook are below this."""
_MOST_DIGITS = 2000
"""Irrational terms that cancel in so many digits are equal. Rational ones are compared exactly."""
_POINTS = (Rational(3, 7), Rational(1009, 11), Rational(-13, 5))
"""Values at which formulas with variables are compared."""
_SYMPY_ERRORS = (TypeError, ValueError, ArithmeticError, AttributeError, NotImplementedError)

# It would warn once per process that its own time limits, which use signals, are off.
logging.getLogger("math_verify").setLevel(logging.ERROR)


def is_equal(gold: str, given: str) -> bool:
    """Whether two values in TeX are equal."""
    # If a list contains spaces, the other answer's commas are separators too: "101,102" is then not a number.
    if ", " in gold or ", " in given:
        gold, given = (value.replace(",", ", ") for value in (gold, given))
    golds, givens = _parse(gold), _parse(given)
    if not golds or not givens:
        return False
    first, second = golds[0], givens[0]
    if not first.has(Rel) and not second.has(Rel):
        first, second = _with_imaginary_unit(first), _with_imaginary_unit(second)
    if _is_solved(first) and _is_solved(second) and first.lhs == second.lhs:
        first, second = first.rhs, second.rhs  # math-verify would spend seconds on solving them for every variable
    if _is_evidently_equal(first, second):
        return True
    is_verified = verify(first, second, allow_set_relation_comp=True, timeout_seconds=None)
    return bool(is_verified) and not _differs_slightly(first, second) and _is_same_equation(first, second)


def is_proportional(terms: Sequence[str], others: Sequence[str]) -> bool:
    """Whether the terms of one ratio are those of the other times one factor."""
    at = next((i for i, term in enumerate(terms) if not is_equal(term, "0")), None)
    if at is None or not all([*terms, *others]) or is_equal(others[at], "0"):
        return False
    products = (
        (rf"({term}) \cdot ({others[at]})", rf"({other}) \cdot ({terms[at]})")
        for term, other in zip(terms, others, strict=True)
    )
    return all(is_equal(*pair) for pair in products)


def is_within_one(value: str) -> bool:
    """Whether a value is a number between -1 and 1."""
    try:
        return all(abs(complex(number)) <= 1 for number in _parse(value))
    except (TypeError, ValueError, OverflowError):
        return False


def _parse(value: str) -> list[Formula]:
    # Boxes and units have already been handled. A number somewhere inside an answer does not count.
    normalization = NormalizationConfig(
        basic_latex=True, units=False, malformed_operators=True, nits=True, boxed="none", equations=False
    )
    config = LatexExtractionConfig(boxed_match_priority=-1, normalization_config=normalization)
    parsed = parse(f"${value}$", [config], fallback_mode="no_fallback", parsing_timeout=None)
    return [_as_intervals(expression, value) for expression in parsed]


def _as_intervals(expression: Formula, value: str) -> Formula:
    """The numbers that solve "x < 1 or x > 3". Anything else stays as it is."""
    join = Union if "or" in value else Intersection if "and" in value else None
    if join is None or not isinstance(expression, FiniteSet) or len(expression.free_symbols) != 1:
        return expression
    is_inequality = all(isinstance(part, Rel | And) and not isinstance(part, Eq) for part in expression)
    return join(*(part.as_set() for part in expression)) if is_inequality else expression


def _with_imaginary_unit(expression: Formula) -> Formula:
    return expression.subs({symbol: I for symbol in expression.free_symbols if symbol.name == "i"})


def _is_solved(formula: Formula) -> bool:
    """Whether it is an equation like y = 2x + 1."""
    return isinstance(formula, Eq) and formula.lhs.is_Symbol and formula.lhs not in formula.rhs.free_symbols


def _is_evidently_equal(gold: Formula, given: Formula) -> bool:
    """Whether they are the same number, or the same roots of variables, which math-verify does not always see."""
    if not (_is_term(gold) and _is_term(given)) or gold.free_symbols != given.free_symbols:
        return False
    if not gold.free_symbols:
        return _gap(gold, given) == 0
    has_roots = any(not power.exp.doit().is_integer for power in gold.atoms(sympy.Pow) | given.atoms(sympy.Pow))
    if (
        not has_roots
        or gold.has(sympy.Function, sympy.Min, sympy.Max)
        or given.has(sympy.Function, sympy.Min, sympy.Max)
    ):
        return False
    # Where neither is real, the branch of the root does not matter. But the root of x^2 is not x.
    return all(
        _gap(gold, given, at) == 0 or (at < 0 and not _value(gold, at).is_real and not _value(given, at).is_real)
        for at in _POINTS
    )


def _differs_slightly(gold: Formula, given: Formula) -> bool:
    """Whether two formulas that math-verify takes for equal contain terms that are only nearly so."""
    terms, others = _terms(gold), _terms(given)
    if len(terms) == len(others) and all(
        isinstance(each, sympy.Tuple | sympy.Interval | MatrixBase) or _is_term(each) for each in (gold, given)
    ):
        return any(map(_is_different, terms, others))
    return any(
        all(_is_different(term, other) is not False for other in second)
        and any((gap := _gap(term, other)) is not None and gap < _SMALL for other in second)
        for first, second in ((terms, others), (others, terms))
        for term in first
    )


def _is_different(gold: Expr, given: Expr) -> bool | None:
    """Whether two terms differ by more than a decimal's rounding. None if they have no value to compare."""
    gap = _gap(gold, given)
    if not gap:
        return None if gap is None else False
    is_rounded = any(
        decimal.has(Float) and not _has_last_digit(_value(other)) for decimal, other in ((gold, given), (given, gold))
    )
    return not (is_rounded and gap <= _ROUNDING * abs(_value(gold).evalf()))


def _gap(gold: Expr, given: Expr, at: Rational = _POINTS[0]) -> Expr | None:
    """The size of the difference, however small it is. None if it is no finite number."""
    symbols = gold.free_symbols | given.free_symbols
    try:
        difference = _value(gold, at, symbols) - _value(given, at, symbols)
        size = abs(difference if difference.is_Rational else _approximate(difference))
    except PrecisionExhausted:
        return sympy.S.Zero
    except _SYMPY_ERRORS:
        return None
    return size if size.is_Number and size.is_finite else None


def _approximate(number: Expr) -> Expr:
    """A decimal that is only 0 if the number is. With few digits, sympy takes ln(1 + 10^-500) for 0."""
    with suppress(PrecisionExhausted):
        if rough := number.evalf(strict=True):
            return rough
    return number.evalf(_MOST_DIGITS // 2, maxn=_MOST_DIGITS, strict=True)


def _value(term: Expr, at: Rational = _POINTS[0], symbols: set[Basic] | None = None) -> Expr:
    """The exact value, with decimals as they are written, and another value near `at` for each variable."""
    variables = sorted(symbols or term.free_symbols, key=str)
    exact = term.xreplace({number: Rational(str(number)) for number in term.atoms(Float)}).doit()
    return exact.subs({symbol: at * Rational(17 + 2 * i, 17) for i, symbol in enumerate(variables)})


def _has_last_digit(number: Expr) -> bool:
    return bool(number.is_Rational) and pow(10, number.q.bit_length(), number.q) == 0


def _terms(formula: Formula) -> list[Expr]:
    """The numbers and terms in a set, a tuple, a matrix or a relation, in their order."""
    if _is_term(formula):
        return [formula]
    return [term for part in (formula if isinstance(formula, MatrixBase) else formula.args) for term in _terms(part)]


def _is_term(formula: Formula) -> bool:
    return isinstance(formula, Expr) and not formula.is_Matrix


def _is_same_equation(gold: Formula, given: Formula) -> bool:
    """False for different equations that only have in common that no number solves them, or every number."""
    if not (isinstance(gold, Eq) and isinstance(given, Eq)):
        return True
    try:
        if sympy.solve(gold, gold.free_symbols):
            return True
    except (NotImplementedError, TypeError):
        return True  # math-verify cannot solve them either, and has compared their sides
    if any(side.is_Matrix for side in (*gold.args, *given.args)):
        return bool(gold.args == given.args)  # they cannot be divided
    ratio = sympy.simplify((gold.lhs - gold.rhs) / (given.lhs - given.rhs))
    return bool(gold.free_symbols and ratio.is_number and ratio.is_nonzero)
