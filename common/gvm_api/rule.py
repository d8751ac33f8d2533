"""A validation rule, whose condition is both evaluated in Python and written in CEL for the API server.

Paths are spelled as in a job file, relative to the section that has the rule. The CEL works on Kubernetes 1.25.
"""

import json
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from operator import attrgetter
from typing import Any

from pydantic.alias_generators import to_snake

from gvm_api.errors import SpecError
from gvm_api.paths import is_stated

_PLACEHOLDER = re.compile(r"(?P<space> ?)<(?P<path>[\w.]+)(?P<quoted>!r)?(\|(?P<general>[^>]+))?>")


@dataclass(frozen=True, slots=True)
class Expression:
    """A function of a section, and the same in CEL. Conditions combine with &, | and ~; numbers with +, *, < and >."""

    evaluate: Callable[[Any], Any]
    cel: str

    def __and__(self, other: Expression) -> Expression:
        return Expression(lambda part: self.evaluate(part) and other.evaluate(part), f"{self.cel} && {other.cel}")

    def __or__(self, other: Expression) -> Expression:
        return Expression(lambda part: self.evaluate(part) or other.evaluate(part), f"({self.cel} || {other.cel})")

    def __invert__(self) -> Expression:
        return Expression(lambda part: not self.evaluate(part), f"!({self.cel})")

    def __add__(self, other: Expression) -> Expression:
        return Expression(lambda part: self.evaluate(part) + other.evaluate(part), f"{self.cel} + {other.cel}")

    def __mul__(self, other: Expression) -> Expression:
        return Expression(lambda part: self.evaluate(part) * other.evaluate(part), f"({self.cel}) * ({other.cel})")

    def differs(self, other: Expression) -> Expression:
        """Whether two values differ."""
        return Expression(lambda part: self.evaluate(part) != other.evaluate(part), f"({self.cel}) != ({other.cel})")

    def __lt__(self, other: Expression | float) -> Expression:
        bound = _operand(other)
        return Expression(lambda part: self.evaluate(part) < bound.evaluate(part), f"{self.cel} < {bound.cel}")

    def __gt__(self, other: Expression | float) -> Expression:
        return _operand(other) < self


def _operand(operand: Expression | float) -> Expression:
    return operand if isinstance(operand, Expression) else constant(operand)


def constant(number: float) -> Expression:
    """A number."""
    return Expression(lambda _: number, repr(float(number)))


def value(path: str) -> Expression:
    """A field. If it may be unset, test `has` first."""
    # `class` is a reserved word in Python, and `function` in CEL.
    attribute = "class_" if path == "class" else to_snake(path)
    return Expression(attrgetter(attribute), f"self.{'__function__' if path == 'function' else path}")


def number(path: str) -> Expression:
    """A numeric field. CEL only compares numbers of one type."""
    return Expression(value(path).evaluate, f"double(self.{path})")


def has(path: str) -> Expression:
    """Whether an optional field is set."""
    field = value(path)
    return Expression(lambda part: field.evaluate(part) is not None, f"has({field.cel})")


def stated(path: str) -> Expression:
    """Whether the job gives a field whose default is derived, and may so far only be the one of its section."""
    return Expression(lambda part: is_stated(part, path), f"has(self.{path})")


def filled(path: str) -> Expression:
    """Whether a text, a list or a map is not empty."""
    return has(path) & Expression(value(path).evaluate, f"size(self.{path}) != 0")


def equals(path: str, *choices: str | float) -> Expression:
    """Whether a field has one of these values."""
    field = value(path)
    return Expression(lambda part: field.evaluate(part) in choices, f"{field.cel} in {list(choices)}")


def matches(path: str, pattern: str, *, in_cel: str = "") -> Expression:
    """The first match in a text. `in_cel` is the pattern for RE2, if that needs another one."""
    field = value(path)
    cel = f"{field.cel}.matches({json.dumps(in_cel or pattern)})"
    return Expression(lambda part: (match := re.search(pattern, field.evaluate(part))) and match[0], cel)


@dataclass(frozen=True, slots=True)
class Rule:
    """Refuses a section for which `when` is true.

    The texts may show a field's value, as `<policy>` or `<policy!r>`. The API server cannot do that, so the CRD has
    nothing in its place, or the text after a bar, as in `<policy|other than uniform>`.
    """

    when: Expression
    field: str
    reason: str
    fix: str
    values: Mapping[str, Callable[[Any], object]] | None = None
    """Placeholders that are not fields. `<match>` is always available: the result of `when`."""

    def check(self, part: Any) -> None:
        """Raise SpecError if the section breaks the rule."""
        if not self.when.evaluate(part):
            return

        def fill_in(placeholder: re.Match[str]) -> str:
            path, values = placeholder["path"], {"match": self.when.evaluate, **(self.values or {})}
            filler = values.get(path, value(path).evaluate)(part)
            text = f"{filler:g}" if isinstance(filler, float) else str(filler)
            return placeholder["space"] + (repr(filler) if placeholder["quoted"] else text)

        raise SpecError(*(_PLACEHOLDER.sub(fill_in, text) for text in (self.field, self.reason, self.fix)))

    @property
    def general(self) -> SpecError:
        """The error without values, for the CRD and the documentation."""

        def fill_in(placeholder: re.Match[str]) -> str:
            return placeholder["space"] + placeholder["general"] if placeholder["general"] else ""

        return SpecError(*(_PLACEHOLDER.sub(fill_in, text).strip() for text in (self.field, self.reason, self.fix)))
