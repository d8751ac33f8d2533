"""Compares sets of real numbers that are written as intervals, unions or inequalities in one variable."""

import math
import re
from contextlib import suppress
from fractions import Fraction
from itertools import pairwise
from operator import ge, gt, le, lt, ne

from gvm_tasks.rewards.math.formulas import NAMED_SYMBOL, Formula
from gvm_tasks.rewards.math.grammar import Node, parse
from gvm_tasks.rewards.math.values import is_same_value, real_number, variables

_HOLDS = {"<": lt, "(": lt, ")": lt, "≤": le, "[": le, "]": le, ">": gt, "≥": ge, "≠": ne}


def is_same_set(gold: Node, given: Node) -> bool:
    """Whether both contain the same end points, and the same numbers between them. False if either is not a set."""
    if radius := re.fullmatch(r"\|([a-vxy])\| ?([<≤])([^<≤]+)", gold.text):  # z and w are complex
        gold = parse(f"-({radius[3]}){radius[2]}{radius[1]}{radius[2]}{radius[3]}") or gold
    ends: dict[Formula, Fraction | None] = {}  # None for the variable

    def number(node: Node, x: Fraction) -> Fraction | float:
        if node.kind == "literal" and "infty" in node.text:
            return -math.inf if "-" in node.text else math.inf
        if (end := (node.without_unit if node.unit == "°" else node).formula) not in ends:
            same, value = [v for other, v in ends.items() if is_same_value(other, end)], real_number(end)
            is_variable = variables(end) == [end] and not re.match(NAMED_SYMBOL, node.text)  # f(x) > 0 is not x > 0
            if not same and (value in ends.values() or (value is None and not is_variable)):
                raise SyntaxError(node.text)  # a second variable, or ends that are too close to be ordered
            ends[end] = same[0] if same else value
        return x if (value := ends[end]) is None else value

    def contains(node: Node, x: Fraction) -> bool:
        ways = set(node.signs) - {"±"}
        if node.kind in ("union", "set", "list") and len(ways) < 2 and not ways & {",", ";"}:  # "and", or "or"?
            in_parts = [contains(part, x) != (n > 0 and "∖" in ways) for n, part in enumerate(node.parts)]
            return all(in_parts) if ways & {"and", "∩", "∖"} else any(in_parts)
        if node.is_assignment and isinstance(node.parts[0].formula, str):
            return contains(node.parts[1], x)
        sides = [number(part, x) for part in node.parts if node.kind in ("inequality", "tuple")]
        if node.kind == "inequality" or (len(sides) == 2 and sides[0] < sides[1]):
            if node.kind == "tuple":
                sides.insert(1, x)
            return all(_HOLDS[sign](*pair) for sign, pair in zip(node.signs, pairwise(sides), strict=True))
        return node.text == r"\mathbb{R}" or x == number(node, x)

    with suppress(SyntaxError):
        is_alike = contains(gold, Fraction()) == contains(given, Fraction())  # which also finds the ends
        points = sorted({Fraction(), *filter(None, ends.values())})
        points += [points[0] - 1, points[-1] + 1, *((low + high) / 2 for low, high in pairwise(points))]
        return is_alike and all(contains(gold, x) == contains(given, x) for x in points)
    return False
