"""Evaluates integrals, limits, derivatives, series, remainders and matrix expressions with SymPy.

Unlike the rest of the reward, this may not finish, so it needs a worker with a time limit.
"""

import re
from contextlib import suppress
from functools import lru_cache
from typing import Any

from gvm_trainer.rewards.math import tex

_OPERATION = re.compile(
    r"\\(?:int|lim|det|b?mod)(?![a-z])|\\frac\{d\}\{d ?[a-z]\}|\\(?:sum|prod)_.*\\infty|vmatrix|matrix\} ?[-+*^\\]"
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
    # These take a second to import, and few data sets need them.
    import sympy  # type: ignore[import-untyped]  # has no type hints
    from latex2sympy2_extended import latex2sympy2 as parser  # type: ignore[import-untyped]

    with suppress(Exception):  # the parser raises a plain Exception for what it cannot read
        parsed = parser.latex2sympy(text, conversion_config=parser.ConversionConfig(lowercase_symbols=False))
        if not isinstance(parsed, sympy.Expr | sympy.MatrixBase) or _has_parameters(parsed):
            return None
        exact = {number: sympy.Rational(str(number)) for number in parsed.atoms(sympy.Float)}
        if not _ONE_SIDED.search(text):  # the parser takes every limit from the right
            parsed = parsed.replace(sympy.Limit, lambda *parts: sympy.Limit(*parts[:3], "+-"))
        value = parsed.xreplace(exact).doit()
        if not value.has(sympy.nan, sympy.zoo, sympy.AccumBounds):
            explicit = value.as_explicit() if isinstance(value, sympy.MatrixExpr) else value
            return str(sympy.latex(explicit, ln_notation=True, inv_trig_style="full"))
    return None


def _plain(formula: str) -> str:
    return re.sub(r"\\text\{ ?d ?\} ?", " d", tex.normalise(formula)).replace(r"\bmod", r"\mod")


def _has_parameters(expression: Any) -> bool:
    """Whether an operand has a further variable.

    Such a variable may not be a constant. And if the answer is a power series, its function is usually the question.
    """
    import sympy

    operations = expression.atoms(sympy.Integral, sympy.Derivative, sympy.Sum, sympy.Product, sympy.Limit)
    own = {
        name for each in operations for name in (each.args[1:2] if isinstance(each, sympy.Limit) else each.variables)
    }
    return any(each.args[0].free_symbols - own for each in operations)
