"""Tries a built-in reward on the rows themselves: it must accept their answers, and not their questions."""

import re
from collections.abc import Iterator, Sequence
from importlib.util import find_spec

from gvm_api.errors import SpecWarning
from gvm_api.spec.reward import RewardPart
from gvm_trainer.prompts.problems import Problem, Problems
from gvm_trainer.rewards.built_in import references
from gvm_trainer.rewards.exact import ExactReward
from gvm_trainer.rewards.math import tex
from gvm_trainer.rewards.math.answers import expected_answer
from gvm_trainer.rewards.math.calculus import has_operation
from gvm_trainer.rewards.math.formulas import FUNCTIONS
from gvm_trainer.rewards.pattern import requested_pattern
from gvm_trainer.rewards.regex import PLACEHOLDER
from gvm_trainer.rewards.worker import build_reward

_USUAL_FORMATS = (r"\boxed{{answer}}", "#### {answer}", "<answer>{answer}</answer>", "Answer: {answer}")
_CAPTURING_GROUP = re.compile(r"(?<!\\)\((?!\?[^P])(?:\\.|[^()\\]|\((?:\\.|[^()\\])*\))*\)")
_BETWEEN_FORMULAS = re.compile(
    rf"(?<![\\\w{{])(?!(?:{FUNCTIONS}|sqrt|[a-d]+|[x-z]+)\b)[^\W\d_]{{2,}}(?:'s)?|[$?=\n。？一-鿿]|\\[()\[\]]|[.:](?!\S)"
)
_MORE_THAN_AN_INTEGER = re.compile(r"[\w)}][-+*/^!%(]|\\[a-z]|\||\d,(?!\d{3})|\.\d*[1-9]$")
_MAX_FORMULAS, _MAX_QUESTION_CHARACTERS = 8, 4000
_CHANCE_MATCHES = 0.05
"""The share of questions in which a pattern may find the answer by chance, as their last number for example."""


def reward_warnings(
    part: RewardPart, problems: Problems, sample: Sequence[Problem], system_prompt: str = ""
) -> Iterator[str]:
    """Warnings about the rows in `sample` that no response can get right, or that need no solving."""
    if not part.needs_answer or problems.first_object or (part.type == "math" and find_spec("mpmath") is None):
        return
    reward, formats = build_reward(part), _formats(part)
    sample = [row for row in sample if references(row.answer)]
    if part.type == "math":  # SymPy would have no time limit here
        sample = [row for row in sample if not any(has_operation(expected_answer(x)) for x in references(row.answer))]
    name = part.type + (f" with the pattern {part.pattern!r}" if part.pattern else "")

    def where(rows: Sequence[Problem]) -> str:
        return f"in {len(rows)} of {len(sample)} rows tried, first {problems.rows.where(rows[0].number)}"

    rejected = [row for row in sample if not any(reward(text, row.answer) for text in _solutions(row, part, formats))]
    if rejected := [row for row in rejected if formats or _matches(part, references(row.answer)[0])]:
        yield SpecWarning(
            "spec.reward",
            f"{name} rejects the row's own answer {where(rejected)} ({rejected[0].answer!r:.60})",
            f"keep only the final answer in the column {problems.data.answer_field!r}, or change the reward's pattern "
            "or type",
        )
    if sample and part.type != "regex" and part.pattern is None:
        yield from _format_warnings(part, problems, sample[0], system_prompt)
    copies = {row.number: text for row in sample for text in _copies(row, part, formats) if reward(text, row.answer)}
    copied = [row for row in sample if row.number in copies]
    if len(copied) > (_CHANCE_MATCHES * len(sample) if part.pattern else 0):
        yield SpecWarning(
            "spec.reward",
            f"{name} accepts a copy of the question {where(copied)} ({copies[copied[0].number]!r:.60}), so the model "
            "can learn to repeat it",
            "use type exact with a pattern for a marked answer, or remove such rows",
        )


def _format_warnings(part: RewardPart, problems: Problems, row: Problem, system_prompt: str) -> Iterator[str]:
    """If the form in which the prompt asks for the answer is not the form in which the reward needs it."""
    texts = [*row.texts, problems.template, system_prompt]
    reference = references(row.answer)[0].strip()
    if part.type == "exact" and (pattern := requested_pattern(texts)):
        example = next(each for each in _USUAL_FORMATS if re.search(pattern, each.replace(PLACEHOLDER, "A")))
        if not ExactReward()(example.replace(PLACEHOLDER, expected_answer(reference)), row.answer):
            yield SpecWarning(
                "spec.reward",
                f"the prompts ask for an answer such as {example.replace(PLACEHOLDER, 'A')}, but without a pattern, "
                "exact compares the whole response",
                f"set its pattern to '{pattern}'",
            )
    tag = re.search(r"(?i)</(\w*(?:answer|solution|result|final)\w*)>\Z", expected_answer(reference))
    if tag and not any(f"<{tag[1]}>" in text for text in texts):
        yield SpecWarning(
            "spec.reward",
            f"the answer in {problems.rows.where(row.number)} is inside <{tag[1]}> tags, which a response would have "
            "to repeat, and the prompt does not ask for them",
            f"remove them from the column {problems.data.answer_field!r}, or rename them to <answer>",
        )


def _formats(part: RewardPart) -> list[str]:
    """Responses in which the reward finds an answer, with a placeholder for it. Empty if none is known."""
    if part.pattern is None:
        return [_USUAL_FORMATS[0] if part.type == "math" else PLACEHOLDER]
    literal = part.pattern if part.type == "regex" else _CAPTURING_GROUP.sub(PLACEHOLDER, part.pattern)
    escapes = {"s": " ", "n": "\n", "b": "", "A": "", "Z": ""}
    literal = re.sub(
        r"\(\?[a-z]+\)|(?:\\.|[^\\])[*?]\??|[$^+]|\\(.)", lambda match: escapes.get(match[1], match[1] or ""), literal
    )
    return [
        each
        for each in dict.fromkeys((literal, PLACEHOLDER, *_USUAL_FORMATS))
        if PLACEHOLDER in each and any(_matches(part, each.replace(PLACEHOLDER, value)) for value in ("1", "A", "yes"))
    ]


def _matches(part: RewardPart, text: str) -> bool:
    return part.pattern is not None and re.search(part.pattern.replace(PLACEHOLDER, ".{1,200}"), text) is not None


def _solutions(row: Problem, part: RewardPart, formats: Sequence[str]) -> Iterator[str]:
    answers = references(row.answer)
    for reference in [*answers, ", ".join(answers)] if part.require_order else answers:
        yield reference
        final = expected_answer(reference)
        if final != reference or not _matches(part, reference):  # no model writes the format twice
            yield from (each.replace(PLACEHOLDER, final) for each in formats)


def _copies(row: Problem, part: RewardPart, formats: Sequence[str]) -> Iterator[str]:
    """The question and, for `math`, its formulas. One that is written like the answer is a choice, and no copy."""
    messages = [{"role": "user", "content": row.question}] if isinstance(row.question, str) else row.question
    question = next((each["content"] for each in reversed(messages) if each["role"] == "user"), "")
    question = question[-_MAX_QUESTION_CHARACTERS:]
    yield question
    copies = [question]
    if part.type == "math":
        answers = {_spelling(expected_answer(each)) for each in references(row.answer)}
        pieces = [piece.strip(" ,") for piece in _BETWEEN_FORMULAS.split(question) if piece.strip(" ,")]
        copies = [
            each for each in pieces if _MORE_THAN_AN_INTEGER.search(text := _spelling(each)) and text not in answers
        ]
    yield from (each.replace(PLACEHOLDER, copy) for each in formats[:1] for copy in copies[-_MAX_FORMULAS:])


def _spelling(formula: str) -> str:
    return tex.normalise(formula[:200]).replace(" ", "")
