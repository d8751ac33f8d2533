"""Decides what a job leaves open about an evaluation set, from the data: its split, and how many rows to hold out.

It also makes the checksums of what an evaluation measures: a set's rows, and the settings that its scores depend on.
"""

import hashlib
import json
import math
import random
from collections import Counter, defaultdict
from collections.abc import Iterable
from pathlib import Path

from gvm_api.errors import SpecError
from gvm_api.job_file import changes
from gvm_api.job_file.copies import public
from gvm_api.job_file.small_data import fewest_prompts, fits_itself
from gvm_api.spec import DataSpec, EvaluationDataset, JobSpec
from gvm_api.spec.affects import Affects
from gvm_runs.inputs import EvaluationInput
from gvm_runs.pins import RunPins
from gvm_tasks.prompts.files.folders import named_splits
from gvm_tasks.prompts.files.formats import reading_error
from gvm_tasks.prompts.markers import is_offered
from gvm_tasks.prompts.mixture import shares
from gvm_tasks.prompts.problems import Problem, Problems, cell_checksum
from gvm_tasks.prompts.rows import check_path, open_hub
from gvm_tasks.prompts.task_settings import possible_settings

_FOR_EVALUATION = ("validation", "valid", "val", "dev", "test", "eval", "evaluation")
"""Splits in the order of preference. The first set chooses the best model, which is what validation data is for."""
_ONE_IN = 10
_FEWEST_REPEATS = 5
_NUM_COMPARED, _CHANCE = 200, 0.001
_MOST_CLASSES, _MOST_PLACEHOLDERS, _FEWEST_ROWS = 12, 3, 4
_MOST_ON_GPUS, _MOST_ON_CPUS, _LEAST_OF_SOURCE = 500, 64, 32


def default_split(spec: JobSpec, data: EvaluationDataset, pins: RunPins, *, field: str) -> str:
    """The split of a set that names none. It is only one for training if `holdOut` takes the set's rows out of that.

    Raises:
        ValueError: the data has no split for evaluation, or cannot be read.
    """
    trained = [each.split for each in spec.dataset.sets if _place(each) == _place(data)]
    if trained and data.hold_out is not None:
        return trained[0]
    names = _split_names(data, pins, field=field)
    spare = [name for name in names if not name.startswith("train") and name not in trained]
    if usual := [name for name in _FOR_EVALUATION if name in spare]:
        return usual[0]
    if not names:
        return "train"  # as rows without a split are called
    if len(names) == 1 and (spare or data.hold_out is not None):
        return names[0]
    raise SpecError(
        f"{field}.split",
        f"is missing, and {data.path!r} has no validation or test split to take, only {', '.join(names)}",
        "name the split to evaluate on" + (", or set holdOut to take rows out of training" if trained else ""),
    )


def _place(data: DataSpec) -> tuple[Path, str | None]:
    return Path(data.path).expanduser().resolve(), data.config


def _split_names(data: EvaluationDataset, pins: RunPins, *, field: str) -> list[str]:
    check_path(data, field=field)
    path = Path(data.path).expanduser()
    try:
        if not path.exists():
            return list(open_hub(data, pins).files)
        return named_splits(path, config=data.config) if path.is_dir() else []
    except (OSError, ValueError) as error:
        raise SpecError.wrapping(
            reading_error(f"{data.path!r} cannot be read", error), field=f"{field}.path"
        ) from error


def rows_to_hold_out(spec: JobSpec, source: int, problems: Problems) -> int:
    """A tenth of the different questions in a training set, up to a number of which a source has its share.

    It leaves an iteration its prompts, and may be 0. `problems` are those of the source that can be judged.
    """
    share, algorithm = shares(spec)[source], spec.algorithm
    most = _most_held_out(spec, source)
    can_shrink = fits_itself(spec, algorithm.prompts_per_iteration - 1)
    needed = math.ceil(share * (fewest_prompts(spec) if can_shrink else algorithm.prompts_per_iteration))
    copies: Counter[int] = Counter()
    for problem in filter(None, map(problems.at, problems.rows.numbers)):
        copies[problem.gist] += 1
        if len(copies) >= _ONE_IN * most + needed:
            return most
    spare = (copies.total() - needed) // max(copies.values(), default=1)
    return max(0, min(len(copies) // _ONE_IN, most, spare))


def usual_hold_out(spec: JobSpec, source: int, num_rows: int) -> int:
    """`rows_to_hold_out` without reading the rows, as if all had different questions."""
    return min(num_rows // _ONE_IN, _most_held_out(spec, source))


def _most_held_out(spec: JobSpec, source: int) -> int:
    on_gpus = spec.learner.resources.num_gpus or spec.rollout.resources.num_gpus
    return max(math.ceil((_MOST_ON_GPUS if on_gpus else _MOST_ON_CPUS) * shares(spec)[source]), _LEAST_OF_SOURCE)


def placeholder_answer(evaluated: Problems, training: Problems) -> str | None:
    """The most frequent answer of a set, if that hides its real ones.

    Either all rows have it, and the training answers make that too unlikely to be chance, or most have one of a few
    that are none of the training rows' classes, and that their prompts do not offer.
    """
    if evaluated.rows is training.rows or not evaluated.data.answer_field:
        return None
    rows = _some_answers(evaluated)
    answers, usual = Counter(rows.values()), Counter(_some_answers(training).values())
    if not answers or len(usual) < 2:
        return None
    ((answer, count),) = answers.most_common(1)
    if len(answers) == 1 and (usual[answer] / usual.total()) ** (count - 1) < _CHANCE:
        return answer
    classes = {each.casefold() for each in usual}
    outside = Counter(each for each in rows.values() if each.casefold() not in classes)
    are_classes = len(classes) <= _MOST_CLASSES and min(usual.values()) > 1
    if not (are_classes and len(outside) <= _MOST_PLACEHOLDERS and 2 * outside.total() > max(len(rows), _FEWEST_ROWS)):
        return None
    # Another task has other classes, but seldom numbers that its prompts do not explain.
    is_same_task = _place(evaluated.data) == _place(training.data) or outside.total() < len(rows)
    if not (is_same_task or all(each.lstrip("-").isdecimal() for each in outside)):
        return None
    offered = (is_offered(each, [evaluated.wording(at) for at in rows if rows[at] == each]) for each in outside)
    return None if all(offered) else outside.most_common(1)[0][0]


def _some_answers(problems: Problems) -> dict[int, str]:
    numbers = problems.rows.numbers
    spread = random.Random(0).sample(numbers, min(len(numbers), _NUM_COMPARED))
    return {problem.number: str(problem.answer) for problem in filter(None, map(problems.at, spread))}


def evaluated_questions(spec: JobSpec, sets: Iterable[Problems]) -> frozenset[int]:
    """`Problem.gist` of the questions that must not be trained on."""
    questions: set[int] = set()
    for problems in sets:
        by_gist: dict[int, list[Problem]] = defaultdict(list)
        for problem in problems:
            by_gist[problem.gist].append(problem)
        num_rows = sum(map(len, by_gist.values()))
        for gist, repeats in by_gist.items():
            if spec.environment is None or not _only_opens_tasks(problems, repeats, num_rows):
                questions.add(gist)
    return frozenset(questions)


def _only_opens_tasks(problems: Problems, repeats: list[Problem], num_rows: int) -> bool:
    """Whether rows with one question, such as "Guess my number", leave the task to the environment.

    They do if they differ in a column that it may read. IDs only count if the question fills much of the set, as it
    does where the environment draws its tasks.
    """
    if len(repeats) == 1 or repeats[0].setting:
        return False
    rows = [problems.row(problem.number) for problem in repeats]
    is_frequent = len(rows) == num_rows or len(rows) >= max(_FEWEST_REPEATS, num_rows / _ONE_IN)
    compared = rows if is_frequent else [possible_settings(row, problems.data.id_field) for row in rows]
    return len(set(map(cell_checksum, compared))) > 1


def evaluation_input(spec: JobSpec, data: EvaluationDataset, problems: Problems) -> EvaluationInput:
    """The record of the set `data`, which has these problems."""
    dataset = spec.dataset if (source := data.source_in(spec.dataset)) is None else spec.dataset.sets[source]
    reads_rows = spec.environment is not None or not all(part.is_built_in for part in spec.reward.resolved_parts)
    rows, held_out = hashlib.sha256(), {}
    for problem in problems:
        row = problems.prompt(problem, source="").row if reads_rows else {}
        cells = {name: cell for name, cell in row.items() if cell is not None}
        rows.update(_encode([problem.id, problem.texts, problem.answer, problem.variables, problem.tools, cells]))
        if data.hold_out is not None:
            held_out[problems.first_numbers.get(problem.number, problem.number)] = problem.fingerprint
    settings = [
        [data.samples, data.temperature, data.top_p, data.max_response_tokens or spec.rollout.max_response_tokens],
        [spec.rollout.stop, spec.rollout.stop_token_ids, dataset.max_prompt_tokens, dataset.max_image_pixels],
        [dataset.system_prompt, dataset.prompt_template, dataset.use_chat_template],
        [spec.model.chat_template, spec.model.chat_template_kwargs, spec.model.processor_kwargs],
        [problems.rewards, _scoring_settings(spec)],
        *([data.top_k] if data.top_k else []),
    ]
    checksum = hashlib.sha256(_encode(settings)).hexdigest()
    record = EvaluationInput(rows=rows.hexdigest(), settings=checksum, held_out=held_out)
    texts = {"dataset": [dataset.system_prompt, dataset.prompt_template], **_scoring_settings(spec)}
    return record if public(texts, "spec") == texts else record.hardened()


def _scoring_settings(spec: JobSpec) -> dict[str, object]:
    """What decides a response's reward, without addresses and limits."""
    return {
        field: value
        for field, affects, value in changes.settings(spec)
        if affects is Affects.LEARNING and field.startswith(("reward.", "environment."))
    }


def _encode(value: object) -> bytes:
    return json.dumps(value, sort_keys=True, default=str).encode()
