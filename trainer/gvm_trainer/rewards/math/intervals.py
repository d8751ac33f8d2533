"""Compares sets of real numbers that are written as intervals, unions or inequalities in one variable."""

import itertools
import math
import operator
from collections.abc import Callable
from fractions import Fraction

from gvm_trainer.rewards.math.formulas import Formula, NotMathematicsError
from gvm_trainer.rewards.math.grammar import Node
from gvm_trainer.rewards.math.values import is_same_value, real_number, variables

_HOLDS = {"<": operator.lt, "(": operator.lt, ")": operator.lt, "≤": operator.le, "[": operator.le, "]": operator.le,
          ">": operator.gt, "≥": operator.ge, "≠": operator.ne}  # fmt: skip


def is_same_set(gold: Node, given: Node) -> bool:
    """Whether both contain the same end points, and the same numbers between them. False if one is no such set."""
    ends: dict[Formula, Fraction] = {}
    names: set[Formula] = set()

    def number(node: Node) -> Callable[[Fraction], Fraction | float]:
        node = node.without_unit if node.unit == "°" else node
        if node.kind == "literal" and "infty" in node.text:
            return lambda _: -math.inf if "-" in node.text else math.inf
        if node.formula and variables(node.formula) == [node.formula]:
            names.add(node.formula)
            return lambda x: x
        if (value := real_number(node.formula)) is None:
            raise NotMathematicsError(node.text)
        value = ends[node.formula] = next((v for end, v in ends.items() if is_same_value(end, node.formula)), value)
        if any(v == value and not is_same_value(end, node.formula) for end, v in ends.items()):
            raise NotMathematicsError(node.text)  # they are too close to be ordered
        return lambda _: value

    def test(node: Node) -> Callable[[Fraction], bool]:
        if node.kind in ("inequality", "tuple"):
            sides = [number(part) for part in node.parts]
            if node.kind == "tuple" and (len(sides) != 2 or sides[0](Fraction()) >= sides[1](Fraction())):
                raise NotMathematicsError(node.text)
            sides[1:1] = [lambda x: x] * (node.kind == "tuple")
            return lambda x: all(_HOLDS[sign](sides[n](x), sides[n + 1](x)) for n, sign in enumerate(node.signs))
        if node.kind == "equation" and len(node.parts) == 2 and isinstance(node.parts[0].formula, str):
            number(node.parts[0])
            return test(node.parts[1])
        if node.kind in ("union", "set", "list"):
            tests, ways = [test(part) for part in node.parts], set(node.signs) - {"±"}
            if len(ways) > 1 or ways & {",", ";"}:  # a comma may mean "and" or "or"
                raise NotMathematicsError(node.text)
            join = all if ways & {"and", "∩", "∖"} else any
            return lambda x: join(each(x) != (n > 0 and "∖" in ways) for n, each in enumerate(tests))
        point = (lambda x: x) if node.text == r"\mathbb{R}" else number(node)
        return lambda x: x == point(x)

    try:
        first, second = test(gold), test(given)
    except NotMathematicsError:
        return False
    points = sorted({Fraction(), *ends.values()})
    points += [points[0] - 1, points[-1] + 1, *((low + high) / 2 for low, high in itertools.pairwise(points))]
    return len(names) < 2 and all(first(x) == second(x) for x in points)
