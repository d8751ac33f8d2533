"""Puts the questions and answers of a new job together, so that different answers have different prompts."""

from collections.abc import Sequence
from dataclasses import replace

from gvm_api.figures.wording import counted
from gvm_api.spec import DatasetSpec
from gvm_cli.init.columns import TemplateBuilder, other_question_columns
from gvm_trainer.dry_run.task import Task
from gvm_trainer.dry_run.task.answer_kinds import are_written_lists, need_all_items
from gvm_trainer.prompts.cells import ITEMS, value_of
from gvm_trainer.prompts.problems import Problems
from gvm_trainer.prompts.rows import Rows
from gvm_trainer.prompts.template import find_placeholders

_NUM_ROWS_TRIED = 1000


def read_task(
    rows: Rows, data: DatasetSpec, *, images: Sequence[str], is_question_given: bool, is_compared: bool
) -> tuple[Problems, list[str]]:
    """The training problems, without their images, and the notes for the user.

    `data` has the first choice of columns. `is_compared` says whether a built-in reward will read the answers.

    Raises:
        ValueError: no column with a usual name has the questions.
    """
    problems, notes = _with_template(rows, data, images, is_question_given=is_question_given)
    if not is_question_given and not images and _lacks_questions(problems):
        columns = other_question_columns(rows, taken=(data.prompt_field, data.answer_field))
        attempts = (_with_template(rows, data.model_copy(update={"prompt_field": name}), images) for name in columns)
        if better := next((attempt for attempt in attempts if not _lacks_questions(attempt[0])), None):
            problems, notes = better
        elif is_compared:
            raise ValueError(
                f"--prompt-field is required here, because the column {data.prompt_field!r} has "
                f"{counted(Task(problems).repeats.num_prompts, 'different text')} for rows with different answers; "
                f"choose the questions among the columns {', '.join(filter(None, rows.columns))}, and add any other "
                "part of the prompt to promptTemplate"
            )
    if is_compared and _has_written_lists(problems):
        column = data.answer_field
        problems = replace(problems, data=problems.data.model_copy(update={"answer_field": column + ITEMS}))
        notes.append(
            f"The answers in {column} are lists written as text, and any of their items counts as correct. If the "
            f"whole text is the answer, remove {ITEMS} from answerField."
        )
    return problems, notes


def _with_template(
    rows: Rows, data: DatasetSpec, images: Sequence[str], *, is_question_given: bool = False
) -> tuple[Problems, list[str]]:
    builder = TemplateBuilder(rows=rows, question=data.prompt_field, answer=data.answer_field, images=images)
    template = builder.build_with_choices() if is_question_given else builder.build()
    data = data.model_copy(update={"prompt_template": template})
    placeholders = find_placeholders(data, rows)
    problems = Problems(rows=rows, data=data, field_name="spec.dataset", template=template, placeholders=placeholders)
    return problems, builder.notes


def _lacks_questions(problems: Problems) -> bool:
    """Whether the rows share very few prompts, which do not determine their answers."""
    repeats = Task(problems).repeats
    return repeats.num_prompts <= max(1, repeats.num_rows // 10) and 4 * len(repeats.conflicts) >= repeats.num_rows > 0


def _has_written_lists(problems: Problems) -> bool:
    """Whether the answers are texts with lists of alternatives. It reads cells, as a question may contain an image."""
    rows, numbers = problems.rows, problems.rows.numbers
    sample = [rows.rows[number - 1] for number in numbers[:: -(-len(numbers) // _NUM_ROWS_TRIED)]]
    answers = [value_of(row, problems.data.answer_field) for row in sample]
    prompts = [str(value_of(row, problems.data.prompt_field)) for row in sample]
    return are_written_lists(answers) and not need_all_items(answers, prompts)
