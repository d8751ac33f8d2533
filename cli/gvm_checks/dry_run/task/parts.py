"""Answers with several parts, which may be alternatives, all required, or ordered. Only the user knows which."""

from collections.abc import Iterator, Sequence

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec.reward import RewardPart
from gvm_api.wording import quoted
from gvm_checks.dry_run.task.sample import CHANCE, Task, TaskRow
from gvm_tasks.prompts.cells import ALTERNATIVES, ITEMS
from gvm_tasks.rewards.math.references import is_written_list

_FEW = 0.2
"""Sets of ordinary mathematics have up to this share of lists, such as the roots of an equation, in no order."""


def is_array(row: TaskRow) -> bool:
    """Whether the row's answer is an array of different items."""
    return isinstance(answer := row.problem.answer, list) and len(set(map(str, answer))) > 1


def with_parts(rows: Sequence[TaskRow], *, is_mathematics: bool) -> list[TaskRow]:
    """The rows whose answers are arrays or, in mathematics, lists such as "9, 2"."""
    return [row for row in rows if is_array(row) or (is_mathematics and is_written_list(row.problem.answer))]


def are_many(some: Sequence[TaskRow], rows: Sequence[TaskRow]) -> bool:
    """Whether they are more than the few lists of ordinary mathematics."""
    num_sequences = sum(";" in row.final for row in some)  # such as the answers for several blanks
    return len(some) > _FEW * len(rows) or num_sequences > max(1, CHANCE * len(rows))


def unstated_parts(task: Task, parts: Sequence[RewardPart], *, is_new: bool) -> Iterator[SpecError | SpecProblem]:
    """An error if many answers have parts, and the job does not say how to read them. A few arrays get a warning.

    So does a run that is not new, which must be able to continue.
    """
    column = task.problems.data.answer_field
    for part in parts:
        is_stated = part.require_order is not None or part.needs_all_parts or column.endswith((ITEMS, ALTERNATIVES))
        if part.type not in ("math", "exact") or is_stated:
            continue
        rows = with_parts(task.rows, is_mathematics=part.type == "math")
        arrays = list(filter(is_array, rows))
        if arrays or are_many(rows, task.rows):
            rows = arrays if 2 * len(arrays) >= len(rows) or not are_many(rows, task.rows) else rows
            accepted = "any one of them" if rows is arrays else "them in any order"
            warning = SpecProblem(
                "spec.reward.requireOrder",
                f"is unset, but the answer has several parts {task.where(rows)} "
                f"({quoted(rows[0].problem.answer, 60)}), and {part.type} would accept {accepted}",
                "if that is right, set it to false; to require all parts in their order, set it to true; for all parts "
                "in any order, set reward.ignore: [order]",
            )
            yield SpecError.wrapping(warning) if is_new and are_many(rows, task.rows) else warning
