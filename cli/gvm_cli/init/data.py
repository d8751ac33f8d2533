"""Reads a data set as the learner will, and decides how a new job uses it."""

import itertools
import json
import math
import random
import shlex
from collections.abc import Iterator
from dataclasses import replace

from gvm_api.errors import missing_package
from gvm_api.spec import DatasetSpec, EvaluationDataset
from gvm_api.wording import counted, quoted
from gvm_checks.dry_run.task.sample import Task
from gvm_checks.hub_data import UnknownConfigError, preview
from gvm_cli.init.answer_parts import read_parts
from gvm_cli.init.known_rates import rates_column
from gvm_cli.init.plan import ANSWERS, DEFAULT_DATASET, QUESTIONS, DataOptions, DataPlan
from gvm_cli.init.prompt import with_line_breaks
from gvm_cli.init.table import Table
from gvm_cli.init.task import read_task
from gvm_tasks.prompts.copies.search import affordable_hold_out
from gvm_tasks.prompts.evaluation_sets import placeholder_answer
from gvm_tasks.prompts.file_checks import is_here
from gvm_tasks.prompts.job_problems import evaluation_problems
from gvm_tasks.prompts.problems import Problems
from gvm_tasks.prompts.row_images import RowImages
from gvm_tasks.prompts.rows import Rows, check_path, open_rows

_NUM_ANSWERS = 1000
_NUM_TOKENISED = 1000
_MAX_HUB_ROWS = 40_000
"""More than an iteration considers."""
_MAX_IMAGE_ROWS = 500
"""Only these first rows are checked, because their images are decoded."""


def read_data(path: str, config: str, options: DataOptions) -> tuple[DataPlan, Rows | None]:
    """The rows, and a plan that only names the data set. Without rows, the plan has what is assumed about them.

    Raises:
        ValueError: the data set cannot be used. The message names the fix.
    """
    config = config or ("all" if path == DEFAULT_DATASET else "")
    data, plan = DatasetSpec(path=path, config=config or None), DataPlan(path=path, config=config)
    check_path(data, field="spec.dataset")
    if is_here(data):
        named = filter(None, (options.prompt_field, options.answer_field))
        try:
            rows = open_rows(data, field="spec.dataset", columns=[*named, *QUESTIONS, *ANSWERS])
        except ModuleNotFoundError as error:  # `datasets`, which finds the files of a folder
            raise missing_package(error.name or "") from error
        _refuse_one_object(rows, options)
        return replace(plan, num_prompts=len(rows.rows), is_counted=True), rows
    try:
        first_rows, num_rows = preview(data, max_rows=_MAX_HUB_ROWS)
    except UnknownConfigError:
        raise
    except ValueError as error:
        return _plan_without_reading(plan, options, error), None
    plan = replace(plan, num_prompts=num_rows or len(first_rows), is_counted=num_rows is not None)
    return plan, Rows(source=path, columns=tuple(first_rows[0]), rows=first_rows)


def _refuse_one_object(rows: Rows, options: DataOptions) -> None:
    """Refuse a file whose only object contains the rows or the columns, because no option can help with that."""
    if len(rows.rows) > 1 or rows.conversation_column:
        return
    table, only = Table(rows), rows.rows[0]
    lists = [name for name, cell in only.items() if isinstance(cell, list) and cell and isinstance(cell[0], dict)]
    chats = [name for name in lists if "role" in only[name][0]]
    nested = [name for name, cell in only.items() if isinstance(cell, list | dict) and name not in chats]
    questions = [name for name in table.named([options.prompt_field, *QUESTIONS]) if name not in nested]
    if not nested or (questions and (lists == chats or table.named(ANSWERS))):  # a single row
        return
    fix = 'save a list of rows instead, in pandas with orient="records"'
    if lists:
        longest = f".[{json.dumps(max(lists, key=lambda name: len(only[name])), ensure_ascii=False)}]"
        fix = f"save the list of rows by itself, as with {shlex.join(['jq', longest, rows.source])} > rows.json"
    raise ValueError(f"{rows.source} is one object, and not a list of rows; {fix}")


def plan_data(
    plan: DataPlan, rows: Rows | None, options: DataOptions, *, most_held_out: int, reads_images: bool
) -> DataPlan:
    """Columns, template and evaluation for the results of `read_data`.

    Raises:
        ValueError: the data set cannot be used. The message names the fix.
        OpenQuestionError: it has several readings.
    """
    if rows is None:
        note = f"{most_held_out} rows are held out for evaluation."
        return replace(plan, num_held_out=most_held_out, evaluation_note=note)
    is_compared = options.is_compared
    rates, rate_notes = rates_column(rows, taken=(options.prompt_field, options.answer_field or ""))
    training, images, column_notes = read_task(plan, rows, options, is_compared=is_compared, rates=rates)
    training, parts = read_parts(training, options.answer_parts) if is_compared else (training, "")
    question, answer = training.data.prompt_field, training.data.answer_field
    plan = replace(plan, question=question, answer=answer, parts=parts, rates=rates, template=training.template)
    if images and reads_images:
        plan, training = _with_images(replace(plan, images=images[0]), training)
    elif images:
        plan = replace(plan, notes=[f"The column {images[0]} has images, but this model reads only text."])
    plan = _with_evaluation(plan, training, plan.num_prompts, most_held_out)
    numbers = training.rows.numbers
    spread = list(filter(None, map(training.at, numbers[:: -(-len(numbers) // _NUM_ANSWERS)])))
    return replace(
        plan,
        has_tools=any(problem.tools for problem in spread),
        task=Task(training),
        notes=[*column_notes, *rate_notes, *plan.notes],
    )


def _plan_without_reading(plan: DataPlan, options: DataOptions, cause: ValueError) -> DataPlan:
    """The plan for a data set that cannot be read here, but may be readable where the job will run."""
    is_default = plan.path == DEFAULT_DATASET
    answer, rates = ("solution", "llama8b_solve_rate") if is_default else (ANSWERS[0], "")
    return replace(
        plan,
        question=options.prompt_field or ("prompt" if is_default else "problem"),
        answer=answer if options.answer_field is None else options.answer_field,
        template=with_line_breaks(options.prompt_template) or plan.template,
        parts=options.answer_parts,
        rates=rates,
        notes=[
            f"The data set could not be read ({cause}), so it is assumed to be large, and was not searched for images "
            "or known rates.",
        ],
    )


def _with_images(plan: DataPlan, training: Problems) -> tuple[DataPlan, Problems]:
    """The first rows with their images. Faulty images only get a note, because the fix may be a field of the job."""
    rows = replace(training.rows, rows=training.rows.rows[:_MAX_IMAGE_ROWS])
    data = training.data.model_copy(update={"image_field": plan.images})
    assert isinstance(data, DatasetSpec)
    seeing = replace(training, rows=rows, data=data, images=RowImages.of(rows, data, data, field_name="spec.dataset"))
    note = f"The model sees the images in the column {plan.images}"
    try:
        num_images = max(len(problem.images) for problem in seeing)
    except ValueError as error:
        unchecked = replace(training, data=training.data.model_copy(update={"image_field": ""}))
        return replace(plan, images_per_prompt=1, notes=[f"{note}, once this is corrected: {error}."]), unchecked
    if len(training.rows.rows) > _MAX_IMAGE_ROWS:
        note += f"; the first {_MAX_IMAGE_ROWS} rows were checked"
    return replace(plan, images_per_prompt=max(1, num_images), notes=[f"{note}."]), seeing


def _with_evaluation(plan: DataPlan, training: Problems, total_rows: int, most: int) -> DataPlan:
    """Evaluate on the folder's split for that purpose, or else on a tenth of the prompts.

    `training` may have only the first of its `total_rows`. Rows with the same prompt count as one.
    """
    prompts = [(hash(problem.texts), (sum(map(len, problem.texts)), problem.number)) for problem in training]
    different, num_read = dict(prompts), len(training.rows.rows)
    # Rows that were not read are taken to have new prompts too, unless the last ones that were read had none.
    has_new = len(dict(prompts[: len(prompts) * 3 // 4])) < len(different)
    total_rows = total_rows if has_new else num_read
    num_different = (num_read - len(prompts) + len(different)) * total_rows // num_read
    notes = list(plan.notes)
    if len(different) < len(prompts):
        distinct = counted(len(different), "different prompt")
        notes.append(f"{len(prompts):,} rows have only {distinct}, and the budget counts each of them once.")
    splits = _other_splits(training, notes) if is_here(training.data) else ()
    for source, num_rows in itertools.chain(splits, _own_rows(training, min(num_different // 10, most), total_rows)):
        share_read = num_read / total_rows if source is training else 1.0
        held_out = source.spread(math.ceil(share_read * min(num_rows, most)))
        kept = different.keys() - set(map(hash, held_out))
        if held_out and 2 * len(kept) >= len(different):  # not so if the split repeats the training questions
            split = "" if source is training else source.data.split
            rows = counted(len(held_out) if share_read == 1 else min(num_rows, most), "row")
            origin = f" of the split {split}" if split else ""
            plan = replace(
                plan,
                num_held_out=min(num_rows, most),
                evaluation_split=split,
                evaluation_note=f"Evaluation uses {rows}{origin}, whose questions are not trained on.",
                held_out=list(filter(None, map(source.at, held_out.values()))),
            )
            break
    else:
        kept = set(different)
        note = "There are too few questions to hold any out, so accuracy is not measured; add spec.evaluation for that."
        plan = replace(plan, evaluation_note=note)
    by_length = sorted(different[key] for key in kept)
    drawn = random.Random(0).sample(by_length, min(len(kept), _NUM_TOKENISED))
    return replace(
        plan,
        lengths=[length for length, _ in by_length],
        sample=list(filter(None, map(training.at, sorted(number for _, number in drawn)))),
        num_prompts=len(kept) * total_rows // num_read,
        notes=notes,
    )


def _own_rows(training: Problems, num_rows: int, total_rows: int) -> Iterator[tuple[Problems, int]]:
    """The training set with the number of rows that a run holds out of it, as far as the rows that were read tell."""
    is_whole = len(training.rows.rows) == total_rows
    yield training, affordable_hold_out(training, num_rows) if is_whole else num_rows


def _other_splits(training: Problems, notes: list[str]) -> Iterator[tuple[Problems, int]]:
    """The first split for evaluation that the job can use, with its number of rows. `notes` gets those it passes."""
    same = training.data.model_dump(include={"path", "config", "prompt_field", "answer_field"})
    for split in ("validation", "valid", "val", "dev", "test", "eval"):
        data = EvaluationDataset.model_validate({**same, "name": "heldout", "split": split})
        try:
            problems = evaluation_problems(training, data, field_name="spec.evaluation.datasets[0]")
            num_rows = sum(1 for _ in problems)
        except ValueError:  # there is none, or it lacks the answers; its files are then named as left out
            continue
        if problems.rows.files == training.rows.files:
            continue
        if (answer := placeholder_answer(problems, training)) is not None:
            notes.append(f"The split {split} is not evaluated on, because {quoted(answer, 40)} hides its answers.")
            continue
        yield problems, num_rows
        return
