"""Two answers are equal if their normalised text is, or if both parse completely and have the same value."""

import re
from collections.abc import Sequence
from fractions import Fraction

from gvm_tasks.rewards.math import units, values
from gvm_tasks.rewards.math.formulas import Formula
from gvm_tasks.rewards.math.grammar import Node, parse, split_choice
from gvm_tasks.rewards.math.intervals import is_same_set
from gvm_tasks.rewards.math.letters import interpretations

_OF_SETS = re.compile(r"[<>≤≥≠∪∩∖]|\\mathbb\{R\}")
_OF_A_MATRIX = re.compile(r"[A-Z]\^\{(?:-1|T|\d+)\}")
_RATIO_OF_QUANTITIES = re.compile(r"\\frac\{[a-w]\}\{[a-w]\}|[a-w] ?/ ?[a-w]")  # y/x = 2 is a line
_IDLE_SPACE = re.compile(r"(?!(?<=\d,) \d{3}(?!\d))(?:(?<![\d.]) | (?![\d.]))")  # 1, 250 is not 1,250
_REVERSED = str.maketrans("<>≤≥", "><≥≤")


def is_equal(reference: str, answer: str, *, require_order: bool = False) -> bool:
    """Whether an answer equals the reference. Not symmetric, because the reference's form shows what was asked for."""
    (gold_letter, gold), (letter, given) = split_choice(reference), split_choice(answer)
    if gold_letter and letter:
        return gold_letter == letter and _is_same_text(gold, given, require_order)
    return any(_is_same_text(a, b, require_order) for a in (gold, gold_letter) for b in (given, letter) if a and b)


def _is_same_text(gold: str, given: str, require_order: bool) -> bool:
    return any(_is_same_reading(*pair, require_order) for pair in dict.fromkeys(interpretations(gold, given)))


def _is_same_reading(gold: str, given: str, require_order: bool) -> bool:
    if _spelling(gold) == _spelling(given):
        return True
    # If the reference is a list with spaces, commas may be separators: 101,102 is then no number.
    for prefers_lists in {False, ", " in gold}:
        first, second = parse(gold, prefers_lists=prefers_lists), parse(given, prefers_lists=prefers_lists)
        if first and second and not _is_question(first, second):
            is_sequence = require_order and first.kind == "list"
            if _is_same(first._replace(kind="tuple", signs=()) if is_sequence else first, second):
                return True
    return False


def _is_question(gold: Node, given: Node) -> bool:
    """48 + 24 is no answer to "What is 48 + 24?", and a sum in sigma notation is none if its value was asked for."""
    if _has_unevaluated_sum(given):
        return not _has_unevaluated_sum(gold)
    is_sum = re.fullmatch(r"(?:[a-zA-Z] ?= ?)?\(?[\d.]+(?: ?[-+] ?[\d.]+)+\)?", given.without_unit.text)
    return is_sum is not None and (isinstance(gold.without_unit.formula, Fraction) or _has_unevaluated_sum(gold))


def _has_unevaluated_sum(node: Node) -> bool:
    """Whether it has a finite sum, other than in an equation with that sum's value."""
    sums = [part for part in node.parts if _has_unevaluated_sum(part)]
    if sums and node.kind == "equation":
        return not any(_is_same(sums[0], side) for side in node.parts if side not in sums)
    return bool(sums or values.summation_limits(node.formula))


def _spelling(text: str) -> str:
    r"""Without \text, spaces that separate no numbers, and capitals that only begin a word."""
    text = " ".join(re.sub(r"\\text\{([^{}]*)\}", r" \1 ", text).split()).rstrip(".")
    return re.sub(_IDLE_SPACE, "", re.sub(r"(?<!\\)\b[A-Z][a-z]{2,}\b", lambda m: m[0].lower(), text))


def _is_same(gold: Node, given: Node) -> bool:
    kinds = {gold.kind, given.kind}
    may_be_sets = "formula" not in kinds and (gold.kind != "tuple" or gold.signs)  # a list in order has no brackets
    if may_be_sets and _OF_SETS.search(gold.text + given.text) and is_same_set(gold, given):
        return True
    if compare := next((function for kind, function in _BY_KIND.items() if kind in kinds), None):
        return compare(gold, given)
    if kinds == {"formula"}:
        return values.is_same_number(gold, given)
    if kinds == {"words"} and _spelling(gold.text) == _spelling(given.text):
        return True
    if kinds == {"ratio"} and not re.fullmatch(r"\d{1,2}:\d\d(?::\d\d)?", gold.text):  # 10:30 is not 5:15
        terms, others = ([part.formula for part in node.parts] for node in (gold, given))
        return values.is_proportional(terms, others) or _is_same_sequence(gold.parts, given.parts)
    if kinds == {"inequality"}:
        return _is_same_inequality(gold, given)
    is_alike = gold.signs == given.signs or (kinds == {"tuple"} and (len(gold.parts) > 2 or not gold.signs))
    return len(kinds) == 1 and is_alike and _is_same_sequence(gold.parts, given.parts)


def _is_same_sequence(golds: Sequence[Node], givens: Sequence[Node]) -> bool:
    return len(golds) == len(givens) and all(map(_is_same, golds, givens, strict=True))


def _is_same_inequality(gold: Node, given: Node) -> bool:
    """Terms may change sides, unless the reference is solved: x + y < 5 may be the question for y < 5 - x."""
    if gold.signs != given.signs:
        given = given._replace(parts=given.parts[::-1], signs=tuple("".join(given.signs[::-1]).translate(_REVERSED)))
    if gold.signs != given.signs:
        return False
    first, second = (("-", *(side.formula for side in node.parts)) for node in (gold, given))
    is_general = len(gold.parts) == 2 and len(values.variables(first)) > 1
    is_general &= not any(isinstance(side.formula, str) for side in gold.parts)
    return _is_same_sequence(gold.parts, given.parts) or (is_general and values.is_same_value(first, second))


def _is_same_list(gold: Node, given: Node) -> bool:
    """Lists and sets have no order. Tuples have one, and so have the values of different variables."""
    gold, given = (n.parts[1] if n.is_assignment and n.parts[1].kind in ("set", "tuple") else n for n in (gold, given))
    golds, givens = (n.parts if n.kind in ("list", "set") else (n,) for n in (gold, given))
    if len(golds) == 1 and givens and all(_is_same(golds[0], item) for item in givens):
        return True  # the same value, perhaps said twice
    if "tuple" in (gold.kind, given.kind):
        whole, items = (gold, given) if gold.kind == "tuple" else (given, gold)
        is_point = items.kind == "list" and (len(whole.parts) > 2 or not {"[", "]"} & {*whole.signs})
        return is_point and _is_same_sequence(
            *(node.parts if not whole.signs else _parts_sorted_by_name(node) for node in (gold, given))
        )
    if len(golds) != len(givens) or (_OF_SETS.search(gold.text) and ("or" in gold.signs) != ("or" in given.signs)):
        return False
    if len(set(_names(gold))) == len(golds) > 1 and not _names(given) and given.kind == "list":
        return _is_same_sequence(golds, givens)
    for item in golds:
        givens = next(
            (givens[:n] + givens[n + 1 :] for n, candidate in enumerate(givens) if _is_same(item, candidate)), givens
        )
    return not givens


def _names(node: Node) -> str:
    return "".join(item.text[0] if item.text[0] != "\\" else item.text[1] for item in node.parts if item.is_assignment)


def _parts_sorted_by_name(node: Node) -> Sequence[Node]:
    """Assignments in the order of their variables, so that y = 2, x = 1 is the point (1, 2)."""
    is_sortable = len(_names(node)) == len(node.parts) and re.fullmatch("[x-z]+|[a-d]+", _names(node))
    return sorted(node.parts, key=lambda item: item.parts[0].text) if is_sortable else node.parts


def _is_same_equation(gold: Node, given: Node) -> bool:
    golds, givens = (n.parts if n.kind == "equation" else (n,) for n in (gold, given))
    if len(golds) == 1:  # "x = 5" and "2 + 3 = 5" give the value 5, but "x^2 = 5" does not
        return all(_is_same(gold, side) for side in [side for side in givens if not side.is_name] or givens[-1:])
    if len(givens) == 1:  # but a number is not the line x + y = 5
        return _names_a_value(golds[0], given) and _is_same(golds[-1], given)
    if _spelling(golds[0].text) == _spelling(givens[0].text):
        return all(_is_same(golds[-1], side) for side in givens[1:]) or _is_same_sequence(golds[1:], givens[1:])
    if _is_same_sequence(golds, givens) or _is_same_sequence(golds, givens[::-1]):
        return True
    # One is a multiple of the other if their ratio stays the same when the variables get other names.
    first, second = (("-", *(side.formula for side in sides)) for sides in (golds, givens))
    # 2x = 10 only asks for x = 5.
    is_solved = isinstance(golds[0].formula, str) and not values.variables(golds[1].formula)
    is_general = len(golds) == len(givens) == 2 and bool(values.variables(first)) and not is_solved
    return is_general and values.is_proportional([first, _rename_variables(first)], [second, _rename_variables(second)])


def _names_a_value(side: Node, value: Node) -> bool:
    """Whether the left side of a reference only says which quantity its right side is."""
    if value.kind == "matrix" and _OF_A_MATRIX.fullmatch(side.text):
        return True
    if _RATIO_OF_QUANTITIES.fullmatch(side.text):
        return not values.variables(value.formula)
    return side.is_name and not re.search(r"x ?\+", side.text)


def _rename_variables(term: Formula) -> Formula:
    if isinstance(term, tuple):
        return (term[0], *map(_rename_variables, term[1:]))
    return f"{term}*" if values.variables(term) else term


def _is_same_approximation(gold: Node, given: Node) -> bool:
    """In "1/3 ≈ 0.33" the first value counts, if the second is near it. In "x ≈ 0.33" the second counts."""
    golds, givens = (n.parts[n.parts[0].is_name :] if n.kind == "rounded" else (n,) for n in (gold, given))
    exact, near = (values.real_number(side.without_unit.formula) or Fraction() for side in (givens[0], givens[-1]))
    return abs(near - exact) <= abs(exact) / 10 and all(map(_is_same, golds, givens, strict=False))


def _is_same_quantity(gold: Node, given: Node) -> bool:
    first, second, gold_unit, unit = gold.without_unit, given.without_unit, gold.unit, given.unit
    if (is_percent := "%" in units.canonical(gold_unit)) != ("%" in units.canonical(unit)):
        percent, other = (first, given) if is_percent else (second, gold)
        share = Node("formula", percent.text.replace(".", ".00"), formula=("/", percent.formula, Fraction(100)))
        # 50% is 50, but 0.5% is not 0.5.
        is_large = not other.unit and not -1 <= (values.real_number(second.formula) or 0) <= 1
        return values.is_same_number(share, other) or (is_large and values.is_same_number(first, second))
    if re.fullmatch(r"[a-zA-Z](?:\^\{\d\})?", gold_unit + unit):  # "3 m" may be 3·m
        products = [parse(node.text.replace(" ", "")) if node.unit else node for node in (gold, given)]
        if products[0] and products[1] and values.is_same_number(products[0], products[1]):
            return True
    is_asked = {*units.canonical(unit)} <= {*units.canonical(gold_unit)}
    may_be_millions = re.search(r"\d\\text\{M\}$", given.text)  # 12M, whereas 12 M is molar
    is_known = is_asked or second.text == "1" or (units.is_known(unit, second.text) and not may_be_millions)
    return is_known and units.is_same_unit(gold_unit, unit) and _is_same(first, second)


_BY_KIND = {
    "list": _is_same_list,
    "set": _is_same_list,
    "equation": _is_same_equation,
    "rounded": _is_same_approximation,
    "quantity": _is_same_quantity,
}
