"""Checks that the prompts tell the model all that it needs: the question, the instruction, and the possible answers."""

from collections.abc import Iterator, Sequence

from gvm_api.errors import SpecProblem
from gvm_api.spec.reward import RewardPart
from gvm_api.wording import counted, quoted
from gvm_checks.dry_run.task.answers import reward_warnings
from gvm_checks.dry_run.task.labels import with_unoffered_labels
from gvm_checks.dry_run.task.sample import CHANCE, Task


def task_warnings(task: Task, parts: Sequence[RewardPart], *, has_environment: bool = False) -> Iterator[SpecProblem]:
    """Reasons why a job might not learn this task from these parts of its reward."""
    system = (task.system_prompt or "").strip()
    if without_system := [row for row in task.rows if system and system not in row.messages[0]["content"]]:
        yield SpecProblem(
            "spec.dataset.systemPrompt",
            f"does not reach the model {task.where(without_system)}, because the row has a system message of its own",
            "move the text to promptTemplate, after {prompt}",
        )
    if not has_environment:  # which may give the model what its prompt lacks
        yield from _question_warnings(task)
    for part in parts:
        yield from reward_warnings(part, task) if part.needs_answer else ()


def _question_warnings(task: Task) -> Iterator[SpecProblem]:
    """Warnings if the prompts do not determine the answers, so that a part of the question may be missing."""
    field, repeats = task.problems.field_name, task.repeats
    if len(repeats.conflicts) > CHANCE * repeats.num_rows:
        earlier, later = repeats.conflicts[0]
        yield SpecProblem(
            f"{field}.promptField",
            f"{task.problems.rows.where(later)} has the prompt of row {earlier} but another answer, as "
            f"{len(repeats.conflicts):,} of {repeats.num_rows:,} rows do, which have "
            f"{counted(repeats.num_prompts, 'different prompt')}",
            "if a part of the question is in another column, name it here or in promptTemplate",
        )
    if rows := with_unoffered_labels(task):
        yield SpecProblem(
            f"{field}.answerField",
            f"the answer is a label that the prompt does not offer {task.where(rows)} ({quoted(rows[0].final, 60)})",
            "show the choices in promptTemplate, labelled as the answers count them, unless your reward does that",
        )
