"""Reads the rows of a new job as questions and answers, and asks if the prompts cannot determine the answers."""

from gvm_api.figures.wording import quoted
from gvm_api.spec import DatasetSpec
from gvm_cli.init.columns import answer_column, question_column, which_answers
from gvm_cli.init.plan import ONLY_ANSWERS, DataOptions, DataPlan
from gvm_cli.init.prompt import Layout, stated_prompt
from gvm_cli.init.table import Table, is_one_of
from gvm_trainer.dry_run.task import Task
from gvm_trainer.dry_run.task.kind_warnings import CHANCE
from gvm_trainer.dry_run.task.labels import NEARLY_ALL
from gvm_trainer.dry_run.task.offered import offers_its_answer, with_placeholder, without_labels
from gvm_trainer.prompts.cells import as_tools
from gvm_trainer.prompts.image_columns import image_columns
from gvm_trainer.prompts.problems import TOOLS_COLUMN, VARIABLES_COLUMN, Problems
from gvm_trainer.prompts.rows import Rows
from gvm_trainer.prompts.template import find_placeholders


def read_task(
    plan: DataPlan, rows: Rows, options: DataOptions, *, is_compared: bool, rates: str
) -> tuple[Problems, list[str]]:
    """The training problems without their images, and the columns with those. `rates` is a column too.

    Raises:
        OpenQuestionError: the columns have several readings.
    """
    table = Table(rows)
    question = question_column(table, options.prompt_field)
    answer = answer_column(table, options.answer_field, question=question, is_needed=is_compared)
    table = Table(rows, answer)
    question, template = (
        stated_prompt(table, options.prompt_template, question) if options.prompt_template else (question, "")
    )
    data = DatasetSpec(path=plan.path, config=plan.config or None)
    data = data.model_copy(update={"prompt_field": question, "answer_field": answer})
    images = image_columns(rows, data)
    tools = [TOOLS_COLUMN] if any(map(as_tools, table.filled(TOOLS_COLUMN))) else []
    layout = Layout(
        table=table,
        question=question,
        is_question_named=bool(options.prompt_field),
        is_answer_named=bool(options.answer_field),
        is_compared=is_compared,
        not_text=[*images, *tools, VARIABLES_COLUMN, rates],
    )
    data = data.model_copy(update={"prompt_template": template or layout.template()})
    placeholders = find_placeholders(data, rows)
    problems = Problems(
        rows=rows, data=data, field_name="spec.dataset", template=data.prompt_template, placeholders=placeholders
    )
    task, are_classes = Task(problems), bool(answer) and not is_one_of(answer, ONLY_ANSWERS) and table.recurs(answer)
    rivals = layout.possible_answers(data.prompt_template) if are_classes and not options.answer_field else []
    if rivals and sum(map(offers_its_answer, task.rows)) < NEARLY_ALL * len(task.rows):
        reason = f"{answer} has classes that the prompts do not offer, so the answers may be in another column"
        raise which_answers(table, question, [*rivals, answer], reason)
    if not (template or images) and layout.unused and (reason := _missing_part(task)):
        raise layout.question_about(layout.unused, reason)
    if is_compared and (unanswered := with_placeholder(task, are_classes=are_classes)):
        raise ValueError(
            f"column {answer!r} has {quoted(unanswered[0].final, 40)} {task.where(unanswered)}, which usually means "
            "that a row has no answer; remove those rows or empty their answers. If it is a class, say what it means "
            "in --prompt-template"
        )
    return problems, images


def _missing_part(task: Task) -> str:
    """What shows that the prompts lack something. Empty if nothing does."""
    if len(task.repeats.conflicts) > CHANCE * task.repeats.num_rows:
        return "rows {} and {} have the same prompt and different answers".format(*task.repeats.conflicts[0])
    return "the answers are labels that the prompts do not offer" if without_labels(task.rows) else ""
