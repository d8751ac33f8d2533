"""Warns of kinds of answers that a built-in reward misreads, such as sentences, JSON and padded digits."""

import re
from collections.abc import Iterator

from gvm_api.errors import SpecWarning
from gvm_api.figures.wording import quoted
from gvm_api.spec.reward import RewardPart
from gvm_trainer.dry_run.task.answer_kinds import AnswerKind, are_padded_digits, has_free_wording
from gvm_trainer.dry_run.task.sample import Task
from gvm_trainer.rewards.built_in import references

_JSON = re.compile(r"""(?s)\{\s*["'].*:.*\}|\[.*,.*\]""")
CHANCE = 0.05
"""The share of rows in which a rule may apply by chance, as when a question's last number is its answer."""


def kind_warnings(part: RewardPart, task: Task) -> Iterator[str]:
    """Warnings about answers for which the reward's type is not made. Any text equals itself, so trying cannot tell."""
    rows, column = [row for row in task.rows if row.final], task.problems.data.answer_field
    if len(unequal := [row for row in rows if not row.kind.is_comparable]) > CHANCE * len(rows):
        kind = unequal[0].kind
        yield SpecWarning(
            "spec.reward",
            f"a correct response will hardly equal the answer {task.where(unequal)}, because the column {column!r} has "
            f"{kind}, such as {quoted(unequal[0].final, 60)}",
            f"set answerField: {column}.items to read them as arrays"
            if kind == AnswerKind.LIST
            else "remove such rows, or use a reward of your own (--reward for gvm init)",
        )
    elif part.type != "math" and not task.labels:
        worded = [row for row in rows if row.kind == AnswerKind.PLAIN and has_free_wording(row.final, row.text)]
        if 3 * len(worded) > len(rows):
            yield SpecWarning(
                "spec.reward",
                f"the answer has several words {task.where(worded)} ({quoted(worded[0].final, 60)}), and "
                f"{part.type} gives 0 to any other wording",
                "if another can be correct, use a reward of your own (--reward for gvm init)",
            )
    words = [row for row in rows if row.kind == AnswerKind.PLAIN and row.final == references(row.problem.answer)[0]]
    if part.type == "math" and 2 * len(words) > len(rows):
        yield SpecWarning(
            "spec.reward",
            f"type math is for numbers and formulas, but most answers in {task.problems.rows.source} are not, such as "
            f"{words[0].final[:40]!r}",
            "use type exact, or a function of your own",
        )
    if part.type == "math" and are_padded_digits([row.final for row in rows]):
        padded = max((row.final for row in rows if int(row.final[0]) == 0), key=len)
        yield SpecWarning("spec.reward", f"math ignores the leading zeros of {quoted(padded, 60)}", "use type exact")
    in_json = [row for row in rows if row.kind.is_comparable and _JSON.fullmatch(row.final)]
    if part.type != "math" and not part.needs_all_parts and 2 * len(in_json) > len(rows):
        yield SpecWarning(
            "spec.reward",
            f"{part.type} compares JSON such as {quoted(in_json[0].final, 60)} as text, so a correct response with "
            "other spaces, quotes or order of keys gets 0",
            "show the exact layout in the prompt, or use a reward of your own (--reward for gvm init)",
        )
    for row in rows[:1] if part.type != "regex" and part.pattern is None else ():
        tag = re.search(r"(?i)</(\w*(?:answer|solution|result|final)\w*)>\Z", row.final)
        if tag and f"<{tag[1]}>" not in row.text:
            yield SpecWarning(
                "spec.reward",
                f"the answer in {task.problems.rows.where(row.problem.number)} is inside <{tag[1]}> tags, which a "
                "response would have to repeat, and the prompt does not ask for them",
                f"remove them from the column {column!r}, or rename them to <answer>",
            )
