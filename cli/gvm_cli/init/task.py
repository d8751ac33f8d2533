"""Reads the rows of a new job as questions and answers, and asks if the prompts cannot determine the answers."""

from collections.abc import Iterator, Set
from dataclasses import replace

from gvm_api.spec import DatasetSpec
from gvm_api.wording import quoted
from gvm_checks.dry_run.task.labels import NEARLY_ALL, offered_labels, offers_its_answer
from gvm_checks.dry_run.task.sample import CHANCE, Task
from gvm_cli.init.columns import agrees, answer_column, has_final_answers, question_column, which_column
from gvm_cli.init.other_columns import is_in_question, is_metadata
from gvm_cli.init.plan import ONLY_ANSWERS, DataOptions, DataPlan
from gvm_cli.init.prompt import Layout, stated_prompt
from gvm_cli.init.question import MOST_REPLIES, OpenQuestionError
from gvm_cli.init.reward import takes_answers
from gvm_cli.init.table import Table, is_one_of, text_of
from gvm_tasks.prompts.cells import as_tools
from gvm_tasks.prompts.image_columns import image_columns
from gvm_tasks.prompts.problems import TOOLS_COLUMN, VARIABLES_COLUMN, Problems
from gvm_tasks.prompts.rows import Rows
from gvm_tasks.prompts.template import find_placeholders


def read_task(
    plan: DataPlan, rows: Rows, options: DataOptions, *, is_compared: bool, rates: str
) -> tuple[Problems, list[str], list[str]]:
    """The training problems without their images, the columns with those, and notes. `rates` is a column too.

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
        is_answer_named=bool(options.answer_field),
        is_compared=is_compared,
        not_text=[*images, *tools, VARIABLES_COLUMN, rates],
    )
    if not answer and options.answer_field is None:
        _ask_for_answers(layout, options)
    if not question and (only := layout.only_text()):
        layout, data = replace(layout, question=only), data.model_copy(update={"prompt_field": only})
    data = data.model_copy(update={"prompt_template": template or layout.template()})
    placeholders = find_placeholders(data, rows)
    problems = Problems(
        rows=rows,
        data=data,
        field_name="spec.dataset",
        template=data.prompt_template,
        placeholders=placeholders,
        judges_calls=not is_compared,
    )
    task, are_classes = Task(problems), bool(answer) and not is_one_of(answer, ONLY_ANSWERS) and table.recurs(answer)
    if are_classes and not options.answer_field:
        _ask_about_rivals(task, layout)
    conflicts = [] if template or images or not layout.unused else task.repeats.conflicts
    if conflicts and len(conflicts) > CHANCE * task.repeats.num_rows:
        reason = "rows {} and {} have the same prompt and different answers".format(*conflicts[0])
        raise layout.question_about(layout.unused, reason)
    if is_compared:
        _refuse_placeholder(task, are_classes=are_classes)
    shown = {each.column for each in placeholders}
    return problems, images, list(_column_notes(layout, shown, is_stated=bool(template)))


def _column_notes(layout: Layout, shown: Set[str], *, is_stated: bool) -> Iterator[str]:
    """What the model does not see, and what gives the answer away in a template of the user's."""
    table, seen = layout.table, {*shown, *layout.not_text, layout.question, layout.table.answer}
    objects = {name.partition(".")[0] for name in (*seen, *table.columns)}
    rare = [name for name in table.rows.columns if name not in objects]  # they are empty in the sample
    unseen = [name for name in layout.others if not any(f"{name}.".startswith(f"{each}.") for each in seen)]
    if unseen := [name for name in unseen if not any(each.startswith(f"{name}.") for each in seen)] + rare:
        yield f"The model will not see {', '.join(unseen)}. If the questions need one of them, use --prompt-template."
    if is_stated and (revealing := layout.revealing(sorted(shown))):
        yield f"The model will see {', '.join(revealing)}, where the answer is stated, so it can copy that."


def _ask_for_answers(layout: Layout, options: DataOptions) -> None:
    """The user's function may expect answers from a column without a usual name. It would get empty ones."""
    table = layout.table
    left = [name for name in layout.telling if f"{{{name}}}" not in options.prompt_template]
    if len(left) > (0 if layout.question else 1) and takes_answers(options.reward):
        doubt = [f"{options.reward} takes an answer, and no column has a usual name for that:", *table.shown(left)]
        left.sort(key=lambda name: sum(len(text_of(row, name)) for row in table.sample))  # answers tend to be short
        replies = dict.fromkeys(left[: MOST_REPLIES - 1], "if this has the answers")
        raise OpenQuestionError("--answer-field", doubt, replies | {"": "if the function needs none"})


def _ask_about_rivals(task: Task, layout: Layout) -> None:
    """A label may be a row's difficulty, if a column that the prompt leaves out could have the answers."""
    table, question, shown = layout.table, layout.question, {each.column for each in task.problems.placeholders}
    left = [name for name in layout.others if name not in shown and table.num_values(name) > 1]
    left = [name for name in left if has_final_answers(table, name) and not is_metadata(table, name, question)]
    rivals = [name for name in left if not (is_in_question(table, [name], question) or agrees(table, name, question))]
    if rivals and sum(map(offers_its_answer, task.rows)) < NEARLY_ALL * len(task.rows):
        reason = f"{table.answer} has classes that the prompts do not offer, so the answers may be in another column"
        raise which_column(table, "--answer-field", [*rivals[: MOST_REPLIES - 1], table.answer], reason)


def _refuse_placeholder(task: Task, *, are_classes: bool) -> None:
    """Refuse a sign such as ? among named classes, or -1 among classes or choices that count from 0."""
    odd = [label for label in task.labels if not any(map(str.isalnum, label))]
    counts = {*task.labels} == set(map(str, range(-1, len(task.labels) - 1)))
    if counts and (are_classes or all(offered_labels(row.text) for row in task.rows)):
        odd = ["-1"]
    rows = [row for row in task.rows if [row.final] == odd and len(task.labels) > 2]
    if not all(map(offers_its_answer, rows)):
        raise ValueError(
            f"column {task.problems.data.answer_field!r} has {quoted(odd[0], 40)} {task.where(rows)}, which usually "
            "means that a row has no answer; remove those rows or empty their answers. If it is a class, say what it "
            "means in --prompt-template"
        )
