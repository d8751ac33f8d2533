"""The value of a reference that is an integral, a limit, a derivative, a series, a remainder or a matrix's inverse.

SymPy calculates it. Unlike the rest of the reward, that may not finish, so it needs a worker with a time limit.
Responses are never evaluated, because one in such a form may repeat the question.
"""

import logging
import re
from contextlib import suppress
from functools import lru_cache
from typing import Any

from gvm_tasks.rewards.math import tex

logger = logging.getLogger(__name__)

_OPERATION = re.compile(
    r"\\(?:int|lim|det)(?![a-z])|\\frac\{d\}\{d ?[a-z]\}|\\(?:sum|prod)_.*\\infty|^\d+ ?\\mod ?\d+$|vmatrix"
    r"|^(?!.*\\begin.*\\begin).*matrix\} ?\^"  # a product of matrices is a factorisation, and its value the question
)
_ONE_SIDED = re.compile(r"\^\{[-+]\}")


def has_operation(formula: str) -> bool:
    """Whether a formula in TeX has one of these operations."""
    return _OPERATION.search(_plain(formula)) is not None


@lru_cache(maxsize=4096)
def closed_form(formula: str) -> str | None:
    """The value in TeX. None if the formula has no such operation, has words, or has no certain value."""
    if not has_operation(formula) or r"\text" in (text := _plain(formula)):
        return None
    try:
        return _calculate(text)
    except Exception as error:  # noqa: BLE001 (the parser raises a plain Exception, and SymPy many kinds)
        logger.warning(
            "math: the value of the reference %.100r cannot be calculated (%s: %.100s), so responses must give it in "
            "this form; put its value into the data set",
            formula,
            type(error).__name__,
            " ".join(str(error).split()),
        )
        return None


def _calculate(text: str) -> str | None:
    # These take a second to import, and few data sets need them.
    import sympy  # type: ignore[import-untyped]  # has no type hints
    from latex2sympy2_extended import latex2sympy2 as parser  # type: ignore[import-untyped]

    parsed = parser.latex2sympy(text, conversion_config=parser.ConversionConfig(lowercase_symbols=False))
    if not isinstance(parsed, sympy.Expr | sympy.MatrixBase) or _has_parameters(parsed):
        return None
    exact = {number: sympy.Rational(str(number)) for number in parsed.atoms(sympy.Float)}
    if not _ONE_SIDED.search(text):  # the parser takes every limit from the right
        parsed = parsed.replace(sympy.Limit, lambda *parts: sympy.Limit(*parts[:3], "+-"))
    if (number := _by_quadrature(parsed := parsed.xreplace(exact))) is not None:
        return number
    value = parsed.doit()
    if value.has(sympy.nan, sympy.zoo, sympy.AccumBounds):
        return None
    explicit = value.as_explicit() if isinstance(value, sympy.MatrixExpr) else value
    return str(sympy.latex(explicit, ln_notation=True, inv_trig_style="full"))


def _by_quadrature(expression: Any) -> str | None:
    """A definite integral to 30 digits. Looking for its antiderivative could take minutes."""
    import sympy

    if expression.has(sympy.Integral) and not expression.free_symbols:
        with suppress(sympy.PrecisionExhausted):  # it diverges, or is 0
            if (number := expression.evalf(30, strict=True)).is_Float:
                near = sympy.Rational(number).limit_denominator(10**9)
                return str(
                    sympy.latex(near if abs(near - number) < abs(number) / 10**27 else number, mul_symbol="times")
                )
    return None


def _plain(formula: str) -> str:
    return re.sub(r"\\text\{ ?d ?\} ?", " d", tex.normalise(formula)).replace(r"\bmod", r"\mod")


def _has_parameters(expression: Any) -> bool:
    """Whether an operand has a further variable.

    Such a variable may not be a constant. And if the answer is a power series, its function is usually the question.
    """
    import sympy

    operations = expression.atoms(sympy.Integral, sympy.Derivative, sympy.Sum, sympy.Product, sympy.Limit)
    bound_variables = {
        name
        for operation in operations
        for name in (operation.args[1:2] if isinstance(operation, sympy.Limit) else operation.variables)
    }
    return any(operation.args[0].free_symbols - bound_variables for operation in operations)
