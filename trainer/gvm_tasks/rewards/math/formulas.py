r"""Parses a formula in the spelling of `tex`, completely or not at all. It calculates nothing.

sum     = product {("+" | "-") product}
product = factors {("*" | "/") factors}
factors = ["+" | "-"] power {power}        no number after the first, except as the base of a power
power   = atom ["!" | "°"] ["^" group]
atom    = number | mixed number | variable | (sum) | |sum| | \frac | \sqrt | \binom | function | series
"""

import re
from decimal import Decimal
from fractions import Fraction
from typing import Any

from gvm_tasks.rewards.math.tex import GREEK

type Formula = Fraction | str | tuple[Any, ...]
"""A number, the name of a variable or constant, or an operation with its operands: ("+", "x", Fraction(1))."""

FUNCTIONS = "(?:arc)?(?:sin|cos|tan|cot)h?|sec|csc|exp|ln|log|gcd|lcm|max|min"
WORD = r"(?![a-d]+\b)(?:[A-Za-z]{5}|(?=[A-Za-z]{3})(?:[A-Za-z]*[eiou]|[A-Za-z]+a))[A-Za-z]*"
"""Letters that are no product of variables: five or more, or three with a vowel."""

IMPLICIT_TIMES = "\N{INVISIBLE TIMES}"
"""Separates letters that are factors."""
NAMED_SYMBOL = (
    r"\\(?:vec|hat|bar|tilde|d?dot|overline|math(?:cal|scr))\{\\?[A-Za-z]+(?:_\{\w+\})?\}"
    r"|(?<![^\W\d])(?<!\d(?=[A-Zgh]))[fghA-Z]'* ?\([^-+()]+\)"
    r"|\\frac\{d(?:\^\{\d\})? ?\\?[A-Za-z]+\}\{d ?[a-z](?:\^\{\d\})?\}"
)
"""Counts as one variable: a letter with an accent, the value of an unknown function such as f(2), or a derivative."""

_GREEK = rf"\\(?:var)?(?i:{'|'.join(GREEK)}|ell|hbar)"
# AB is one name, and differs from BA.
_VARIABLE = rf"(?:{NAMED_SYMBOL}|[A-Z]+|[a-zα-ωµΩ]|{_GREEK}(?![a-zA-Z]))(?:_\{{[^{{}}]+\}})?'*"
_NUMBER = r"[0-9]*\.[0-9]*\\(?:overline|bar)\{[0-9]+\}|[0-9]*\.?[0-9]+"
_TOKEN = re.compile(
    rf"\\?(?:{FUNCTIONS})(?![a-zA-Z])|{WORD}|{_VARIABLE}|[0-9]+ ?\\frac\{{\d+\}}\{{\d+\}}|{_NUMBER}|\\[a-zA-Z]+|\S"
)
# Codes (0xFF, 1F), ordinals, periods (0.1(3)), and the functions and derivatives that are no NAMED_SYMBOL.
_NO_PRODUCT = re.compile(
    r"(?<![\d.])0 ?(?!i\b)[A-Za-z]|^1[A-Za-z]+$|\d(?:st|nd|rd|th)\b|\.\d+\(\d+\)|\b[fghA-Z] ?\([^-+)]*\)"
    r"|\{d[^{}]*\}\{d[a-z]"
)
_ENCLOSED = {"(": (")", ""), "[": ("]", ""), "{": ("}", ""), "|": ("|", "abs"), r"\lfloor": (r"\rfloor", "floor"),
             r"\lceil": (r"\rceil", "ceil")}  # fmt: skip
_ENDS_FACTORS = {"", *"+-*/,)]}", r"\rfloor", r"\rceil", r"\over", r"\choose"}


def parse_formula(text: str) -> Formula:
    """The tree of a formula. Raises SyntaxError unless all of the text is one."""
    if _NO_PRODUCT.search(re.sub(NAMED_SYMBOL, "?", text)):
        raise SyntaxError(text)
    return _Parser(text).sum_until("")


class _Parser:
    def __init__(self, text: str) -> None:
        self._ahead: list[str] = ["", "", *(token for token in _TOKEN.findall(text)[::-1] if token != IMPLICIT_TIMES)]
        self._closing: list[str] = []
        self._degree: Formula = Fraction(1)  # outside of functions, 90° - x is 90 - x

    def sum_until(self, closing: str) -> Formula:
        self._closing.append(closing)
        total = self._sum()
        self._expect(self._closing.pop())
        return total

    def _sum(self) -> Formula:
        total = self._product()
        while sign := self._skip("+", "-"):
            total = (sign, total, self._product())
        if infix := self._skip(r"\over", r"\choose"):
            total = ("/" if infix == r"\over" else "binom", total, self._product())
        return total

    def _product(self) -> Formula:
        product = self._factors()
        while sign := self._skip("*", "/"):
            product = _times(product, self._factors()) if sign == "*" else (sign, product, self._factors())
        return product

    def _factors(self, *, is_argument: bool = False) -> Formula:
        sign, product = self._skip("+", "-"), self._power()
        while (token := self._ahead[-1]) not in (*_ENDS_FACTORS, self._closing[-1]):
            if is_argument and re.fullmatch(FUNCTIONS, token.lstrip("\\")):
                break
            is_number = re.match(r"\{?[\d.]", token + self._ahead[-2])
            if is_number and (self._ahead[-2] not in ("^", "!") or isinstance(product, Fraction)):
                raise SyntaxError(token)
            product = _times(product, self._power())
        return ("-", Fraction(0), product) if sign == "-" else product

    def _power(self) -> Formula:
        base = self._atom()
        if suffix := self._skip("!", "°"):
            base = ("factorial", base) if suffix == "!" else ("*", base, self._degree)
        return ("^", base, self._atom()) if self._skip("^") else base

    def _atom(self) -> Formula:
        token = self._ahead.pop()
        if token in _ENCLOSED:
            closing, function = _ENCLOSED[token]
            return (function, self.sum_until(closing)) if function else self.sum_until(closing)
        if token in (r"\frac", r"\binom"):
            return ("/" if token == r"\frac" else "binom", self._atom(), self._atom())
        if token == r"\sqrt":
            return ("root", self._atom() if self._ahead[-1] == "[" else Fraction(2), self._atom())
        if token in (r"\sum", r"\prod"):
            return self._series(is_product=token == r"\prod")
        if re.fullmatch(FUNCTIONS, token.lstrip("\\")):
            return self._function(token.lstrip("\\"))
        if token in (r"\Gamma", "floor", r"\floor", "ceil", r"\ceil") and self._ahead[-1] == "(":
            return (token.lstrip("\\").lower(), self._atom())
        is_variable = re.fullmatch(_VARIABLE, token) and not re.match("[A-Z]{4}", token)
        return token.replace(" ", "") if is_variable else _number(token)

    def _series(self, *, is_product: bool) -> Formula:
        """A sum, or a finite product as the exponential of a sum of logarithms."""
        index = self._expect("_", "{", self._ahead[-3] if len(self._ahead) > 3 else "", "=")[2]
        start, _ = self.sum_until("}"), self._expect("^", "{")
        is_infinite = not is_product and self._skip(r"\infty") and self._expect("}")
        end = [] if is_infinite else [self.sum_until("}")]
        if is_product:
            return ("exp", ("series", index, start, ("ln", self._product()), *end))
        return ("series", index, start, self._product(), *end)

    def _function(self, name: str) -> Formula:
        if name in ("gcd", "lcm", "max", "min"):
            self._expect("(")
            operands = [self.sum_until(","), self._sum()]
            while self._skip(","):
                operands.append(self._sum())
            self._expect(")")
            return (name, *operands)
        base = self._atom() if name == "log" and self._skip("_") else Fraction(10)
        exponent = self._atom() if self._skip("^") else Fraction(1)
        if exponent == ("-", 0, 1):
            name, exponent = f"arc{name}", Fraction(1)
        outside, self._degree = self._degree, ("/", r"\pi", Fraction(180))
        argument = self._atom() if self._ahead[-1] == "(" else self._factors(is_argument=True)
        self._degree = outside
        return ("^", ("/", ("ln", argument), ("ln", base)) if name == "log" else (name, argument), exponent)

    def _skip(self, *tokens: str) -> str:
        return self._ahead.pop() if self._ahead[-1] in tokens else ""

    def _expect(self, *tokens: str) -> tuple[str, ...]:
        if any(self._ahead.pop() != token for token in tokens):
            raise SyntaxError(*tokens)
        return tokens


def _times(left: Formula, right: Formula) -> Formula:
    """A product of vectors or operators becomes a variable, because the rules for numbers do not hold for it."""
    for accent, factors in ((r"\vec", frozenset((left, right))), (r"\hat", (left, right))):
        if _has_accent(right, accent) and _has_accent(left, accent):
            return f"{accent}{hash(factors)}"
    return ("*", left, right)


def _has_accent(formula: Formula, accent: str) -> bool:
    if isinstance(formula, tuple):
        return any(_has_accent(part, accent) for part in formula[1:])
    return isinstance(formula, str) and formula.startswith(accent)


def _number(token: str) -> Fraction:
    if (mixed := re.fullmatch(r"(\d+) ?\\frac\{(\d+)\}\{(\d+)\}", token)) and int(mixed[2]) < int(mixed[3]):
        return int(mixed[1]) + Fraction(int(mixed[2]), int(mixed[3]))
    if not re.fullmatch(_NUMBER, token):
        raise SyntaxError(token)
    digits, _, period = re.sub(r"\\[a-z]+|\}", "", token).partition("{")
    step = Fraction(int(period or 0), 10 ** len(digits.partition(".")[2]) * (10 ** len(period) - 1 or 1))
    return Fraction(Decimal(f"0{digits}")) + step
