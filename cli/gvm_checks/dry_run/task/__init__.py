"""The part of a dry run that checks whether prompts, answers and reward fit one another."""

from collections.abc import Iterator, Sequence

from gvm_api.spec.reward import RewardPart
from gvm_api.wording import counted
from gvm_checks.dry_run.task.answers import reward_warnings
from gvm_checks.dry_run.task.questions import instruction_warnings, question_warnings
from gvm_checks.dry_run.task.sample import Task

__all__ = ["Task", "task_remarks", "task_warnings"]


def task_warnings(task: Task, parts: Sequence[RewardPart], *, has_environment: bool = False) -> Iterator[str]:
    """Reasons why a job might not learn this task from these parts of its reward."""
    yield from instruction_warnings(task)
    if not has_environment:  # which may give the model what its prompt lacks
        yield from question_warnings(task)
    for part in parts:
        yield from reward_warnings(part, task) if part.needs_answer else ()


def task_remarks(task: Task) -> Iterator[str]:
    """What is worth knowing about a training set, although it need not be a fault."""
    if (repeats := task.repeats).num_prompts < repeats.num_rows:
        different = counted(repeats.num_prompts, "different prompt")
        conflict = "; rows {} and {} differ in the answer".format(*repeats.conflicts[0]) if repeats.conflicts else ""
        yield f"{repeats.num_rows:,} rows of {task.problems.rows.source} have only {different}{conflict}"
