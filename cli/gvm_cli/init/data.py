"""Reads a data set as the learner will, and decides how a new job uses it."""

import math
import random
from collections.abc import Collection, Iterator
from dataclasses import replace

from gvm_api.figures.wording import counted
from gvm_api.spec import DatasetSpec, EvaluationDataset
from gvm_cli.checks.hub_data import UnknownConfigError, preview
from gvm_cli.init.columns import choose_columns
from gvm_cli.init.known_rates import rates_column
from gvm_cli.init.plan import ANSWERS, DEFAULT_DATASET, QUESTIONS, DataPlan
from gvm_cli.init.task import read_task
from gvm_trainer.dry_run.task import Task
from gvm_trainer.prompts.file_checks import is_here
from gvm_trainer.prompts.image_columns import image_columns
from gvm_trainer.prompts.job_problems import evaluation_problems
from gvm_trainer.prompts.problems import TOOLS_COLUMN, VARIABLES_COLUMN, Problems
from gvm_trainer.prompts.row_images import RowImages
from gvm_trainer.prompts.rows import Rows, check_path, open_rows

_NUM_ANSWERS = 1000
_NUM_TOKENISED = 1000
_MAX_HUB_ROWS = 40_000
"""More than an iteration considers."""
_MAX_IMAGE_ROWS = 500
"""Only these first rows are checked, because their images are decoded."""


def plan_data(
    path: str, config: str, *, question: str, answer: str, needs_answer: bool, most_held_out: int, reads_images: bool
) -> DataPlan:
    """Columns, template and evaluation for a data set. `question` and `answer` are columns, or empty to find them.

    Raises:
        ValueError: the data set cannot be used. The message names the fix.
    """
    config = config or ("all" if path == DEFAULT_DATASET else "")
    data = DatasetSpec(path=path, config=config or None)
    check_path(data, field="spec.dataset")
    num_rows: int | None
    if is_here(data):
        rows = open_rows(data, field="spec.dataset", columns=[*filter(None, (question, answer)), *QUESTIONS, *ANSWERS])
        num_rows = len(rows.rows)
    else:
        try:
            first_rows, num_rows = preview(data, max_rows=_MAX_HUB_ROWS)
        except UnknownConfigError:
            raise
        except ValueError as error:
            return _plan_without_reading(
                DataPlan(path=path, config=config, question=question, answer=answer), most_held_out, error
            )
        rows = Rows(source=path, columns=tuple(first_rows[0]), rows=first_rows)
    is_given = bool(question)
    question, answer = choose_columns(rows, question=question, answer=answer, needs_answer=needs_answer)
    data = data.model_copy(update={"prompt_field": question, "answer_field": answer})
    images = image_columns(rows, data)
    training, task_notes = read_task(rows, data, images=images, is_question_given=is_given, is_compared=needs_answer)
    question, answer = training.data.prompt_field, training.data.answer_field
    data = data.model_copy(update={"answer_field": answer, "prompt_template": training.template})
    rates, rate_notes = rates_column(rows, taken=(question, answer))
    plan = DataPlan(path=path, config=config, question=question, answer=answer, rates=rates, template=training.template)
    if images and reads_images:
        plan, training = _with_images(replace(plan, images=images[0]), training, data)
    elif images:
        plan = replace(plan, notes=[f"The column {images[0]} has images, but this model reads only text."])
    plan, evaluated = _with_evaluation(plan, training, num_rows or len(rows.rows), most_held_out)
    evaluation_files = {file.resolve() for file, _ in evaluated.rows.files}
    warnings = [*rows.remarks_on_files(field="spec.dataset", known=evaluation_files), *training.remarks()]
    numbers = training.rows.numbers
    spread = list(filter(None, map(training.at, numbers[:: -(-len(numbers) // _NUM_ANSWERS)])))
    column_notes = _notes_on_columns(training, is_compared=needs_answer, not_text=(rates, *images))
    return replace(
        plan,
        has_tools=any(problem.tools for problem in spread),
        task=Task(training),
        is_counted=num_rows is not None,
        notes=[*column_notes, *task_notes, *rate_notes, *plan.notes, *warnings],
    )


def _plan_without_reading(plan: DataPlan, num_held_out: int, cause: ValueError) -> DataPlan:
    """The plan for a data set that cannot be read here, but may be readable where the job will run."""
    is_default = plan.path == DEFAULT_DATASET
    question, answer, rates = (
        ("prompt", "solution", "llama8b_solve_rate") if is_default else (QUESTIONS[0], ANSWERS[0], "")
    )
    return replace(
        plan,
        question=plan.question or question,
        answer=plan.answer or answer,
        rates=rates,
        evaluation={"holdOut": num_held_out},
        notes=[
            f"The data set could not be read ({cause}), so it is assumed to be large, and was not searched for images "
            "or known rates.",
        ],
        evaluation_note=f"{num_held_out} rows are held out for evaluation.",
    )


def _with_images(plan: DataPlan, training: Problems, data: DatasetSpec) -> tuple[DataPlan, Problems]:
    """The first rows with their images. Faulty images only get a note, because the fix may be a field of the job."""
    rows = replace(training.rows, rows=training.rows.rows[:_MAX_IMAGE_ROWS])
    data = data.model_copy(update={"image_field": plan.images})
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


def _with_evaluation(plan: DataPlan, training: Problems, total_rows: int, most: int) -> tuple[DataPlan, Problems]:
    """Evaluate on the folder's split for that purpose, or else on a tenth of the prompts. Also returns their source.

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
    splits = _other_splits(training) if is_here(training.data) else ()
    for source, num_rows in (*splits, (training, num_different // 10)):
        share_read = num_read / total_rows if source is training else 1.0
        held_out = source.spread(math.ceil(share_read * min(num_rows, most)))
        kept = different.keys() - set(map(hash, held_out))
        if held_out and 2 * len(kept) >= len(different):  # not so if the split repeats the training questions
            split = {} if source is training else {"split": source.data.split}
            rows = counted(len(held_out) if share_read == 1 else min(num_rows, most), "row")
            origin = f" of the split {source.data.split}" if split else ""
            plan = replace(
                plan,
                evaluation={**split, "holdOut": min(num_rows, most)},
                evaluation_note=f"Evaluation uses {rows}{origin}, whose questions are not trained on.",
                held_out=list(filter(None, map(source.at, held_out.values()))),
            )
            break
    else:
        source, kept = training, set(different)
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
    ), source


def _other_splits(training: Problems) -> Iterator[tuple[Problems, int]]:
    """The first split for evaluation that the job can use, with its number of rows."""
    same = training.data.model_dump(include={"path", "config", "prompt_field", "answer_field"})
    for split in ("validation", "test", "eval"):
        data = EvaluationDataset.model_validate({**same, "name": "heldout", "split": split})
        try:
            problems = evaluation_problems(training, data, field_name="spec.evaluation.datasets[0]")
            num_rows = sum(1 for _ in problems)
        except ValueError:  # there is none, or it lacks the answers; its files are then named as left out
            continue
        if problems.rows.files != training.rows.files:
            yield problems, num_rows
            return


def _notes_on_columns(training: Problems, *, is_compared: bool, not_text: Collection[str]) -> Iterator[str]:
    data, used = training.data, [placeholder.column for placeholder in training.placeholders]
    if used:
        yield f"The prompt also contains: {', '.join(used)}."
    used += not_text
    used += [TOOLS_COLUMN] if next(iter(training)).tools else []
    named = (*used, data.prompt_field, data.answer_field)
    taken = {"", VARIABLES_COLUMN, *named, *(name.partition(".")[0] for name in named)}
    if unused := [name for name in training.rows.columns if name not in taken]:
        yield (
            f"The model does not see these columns: {', '.join(unused)}. If one is part of the question, add it to "
            "promptTemplate in braces. Worked solutions belong in sft.responseField."
        )
    if training.first_object and is_compared:
        yield "The answers are objects, which only a reward of your own can judge; give --reward module:function."
