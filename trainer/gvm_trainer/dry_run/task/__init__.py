"""The part of a dry run that checks whether prompts, answers and reward fit one another."""

from collections.abc import Iterator, Sequence

from gvm_api.figures.wording import counted, quoted
from gvm_api.spec.reward import RewardPart
from gvm_trainer.dry_run.task.answers import reward_warnings
from gvm_trainer.dry_run.task.form_requests import recurring_sentence, requested_form
from gvm_trainer.dry_run.task.questions import conflict_warnings, form_warnings, instruction_warnings, label_warnings
from gvm_trainer.dry_run.task.sample import Task

__all__ = ["Task", "task_remarks", "task_warnings"]


def task_warnings(task: Task, parts: Sequence[RewardPart], *, has_environment: bool = False) -> Iterator[str]:
    """Reasons why a job might not learn this task from these parts of its reward."""
    yield from instruction_warnings(task)
    compared = [part for part in parts if part.needs_answer]
    if not has_environment:  # which may give the model what its prompt lacks
        yield from conflict_warnings(task)
    yield from label_warnings(task, compared, has_environment=has_environment)
    # The user's own pattern may be made for a form that is not recognised here.
    if any(part.pattern is None for part in compared) or (compared and any(row.form for row in task.rows)):
        yield from form_warnings(task)
    for part in compared:
        yield from reward_warnings(part, task)


def task_remarks(task: Task, parts: Sequence[RewardPart]) -> Iterator[str]:
    """What is worth knowing about a training set, although it need not be a fault."""
    source, repeats = task.problems.rows.source, task.repeats
    if repeats.num_prompts < repeats.num_rows:
        different = counted(repeats.num_prompts, "different prompt")
        conflicts = "".join(
            f"; rows {first} and {later} differ in the answer" for first, later in repeats.conflicts[:1]
        )
        yield f"{repeats.num_rows:,} rows of {source} have only {different}{conflicts}"
    if not any(part.needs_answer for part in parts):
        return
    written = task.written
    if not any(row.form for row in task.rows):
        yield f"cannot tell which form of the answer the prompts of {source} ask for, if any"
    elif not any(requested_form(text, task.forms) for text in written) and (shared := recurring_sentence(written)):
        example = quoted(shared, 160)
        yield f"cannot tell whether the rows of {source} ask for another form than the job does, with {example}"
