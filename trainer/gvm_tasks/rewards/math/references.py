"""Checks a data set's answers before any response is judged. It needs none of the learner's packages."""

import re
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

from gvm_tasks.rewards.built_in import references
from gvm_tasks.rewards.math.answers import expected_answer
from gvm_tasks.rewards.math.grammar import Node, parse, split_choice

_DECIMAL_COMMA = re.compile(r"-?\d[\d.]*,\d+(?:\s*[^\d\s,]+)?")


def is_mathematics(answer: Any) -> bool:
    """Whether a row's answer parses in the grammar, and is more than words. A choice's letter counts."""
    return any(
        node and any(part.kind != "words" for part in node.parts or [node]) for node in _parse_references(answer)
    )


def decimal_comma_example(answers: Iterable[Any]) -> str:
    """An answer such as 2,5, if nearly all answers that `math` reads as lists look like that. Otherwise empty."""
    lists = [expected_answer(references(answer)[0]).strip() for answer in answers if is_written_list(answer)]
    decimals = list(filter(_DECIMAL_COMMA.fullmatch, lists))
    return decimals[0] if len(decimals) > 0.9 * len(lists) else ""


def is_written_list(answer: Any) -> bool:
    """Whether an answer has several values without brackets around them, as "9, 2" does."""
    return any(node and node.kind == "list" for node in _parse_references(answer))


def _parse_references(answer: Any) -> list[Node | None]:
    with suppress(TypeError, RecursionError):  # an object, or hundreds of brackets
        return [parse(split_choice(text)[1]) for text in map(expected_answer, references(answer)) if len(text) < 1000]
    return []
