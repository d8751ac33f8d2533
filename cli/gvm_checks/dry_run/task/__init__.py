"""The part of a dry run that checks whether prompts, answers and reward fit one another."""

from collections.abc import Iterator, Sequence

from gvm_api.errors import SpecProblem
from gvm_api.spec.reward import RewardPart
from gvm_checks.dry_run.task.answers import reward_warnings
from gvm_checks.dry_run.task.questions import instruction_warnings, question_warnings
from gvm_checks.dry_run.task.sample import Task

__all__ = ["Task", "task_warnings"]


def task_warnings(task: Task, parts: Sequence[RewardPart], *, has_environment: bool = False) -> Iterator[SpecProblem]:
    """Reasons why a job might not learn this task from these parts of its reward."""
    yield from instruction_warnings(task)
    if not has_environment:  # which may give the model what its prompt lacks
        yield from question_warnings(task)
    for part in parts:
        yield from reward_warnings(part, task) if part.needs_answer else ()
