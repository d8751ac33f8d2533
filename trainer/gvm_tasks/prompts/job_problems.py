"""Opens all data sets of a job, and holds the evaluation rows out of training. It needs no tokenizer."""

import json
import math
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.job_file.small_data import fits_itself, fitting_warnings, smaller_settings
from gvm_api.paths import is_stated
from gvm_api.spec import DatasetSpec, DataSpec, EvaluationDataset, JobSpec
from gvm_api.spec.reward import RewardPart
from gvm_api.wording import counted, quoted
from gvm_runs.pins import NEW_RUN, RunPins
from gvm_tasks.prompts.copies.search import affordable_hold_out, copies_in
from gvm_tasks.prompts.evaluation_sets import default_split, evaluated_questions, placeholder_answer, rows_to_hold_out
from gvm_tasks.prompts.guesses import OVER_THE_LIMIT, is_over_limit
from gvm_tasks.prompts.held_out import HeldOutQuestions
from gvm_tasks.prompts.markers import bare
from gvm_tasks.prompts.mixture import largest_draw, shares
from gvm_tasks.prompts.problems import Problems
from gvm_tasks.prompts.row_images import RowImages
from gvm_tasks.prompts.rows import SFT_DATASET, Rows, open_rows, training_by_field
from gvm_tasks.prompts.task_settings import setting_columns, without_openings
from gvm_tasks.prompts.template import find_placeholders, remarks_on_template

_MANY_COPIES = 0.1
"""If copies of held-out questions are a larger share of a data set, the user is warned."""


@dataclass(frozen=True, kw_only=True, slots=True)
class JobProblems:
    """The problems of a job: those to train on, and those of each evaluation set by its name."""

    spec: JobSpec
    pins: RunPins
    training: Sequence[Problems]
    """One for each of `spec.dataset.sets`."""
    evaluation: Mapping[str, Problems]
    sets: Sequence[EvaluationDataset]
    """The job's evaluation sets, with what the data has decided about those that were read."""
    decisions: Sequence[str] = ()
    """The same in words."""
    copies: Sequence[Problems] = ()
    """For each of `training` in a new run with a hold-out, the rows that are taken for copies of its questions."""

    def facts(self) -> list[str]:
        """How the data is divided between training and evaluation, after all problems have been iterated."""
        return [
            *self.decisions,
            *(
                f"{counted(problems.num_held_out, 'row')} of {problems.rows.source} not trained on, because the "
                "evaluation has the same questions, or ones that look like copies"
                for problems in self.training
                if problems.num_held_out
                > sum(len(each.chosen or ()) for each in self.evaluation.values() if each.rows is problems.rows)
            ),
        ]

    def remarks(self) -> list[SpecProblem]:
        """What the user should know about files, rows and template, after all problems have been iterated."""
        sets = [*self.training, *self.evaluation.values()]
        known_files = {file.resolve() for problems in sets for file, _ in problems.rows.files}
        warnings = [
            remark
            for dataset, problems in zip(self.spec.dataset.sets, self.training, strict=True)
            for remark in remarks_on_template(dataset, problems.placeholders, problems.rows)
        ]
        for problems in sets:
            warnings += [
                *problems.rows.remarks_on_files(field=problems.field_name, known=known_files),
                *problems.remarks(),
            ]
            known_files |= {file.resolve() for file in problems.rows.left_out}
            parts = _parts_for(problems, self.spec)
            built_in = [part.type for part in parts if part.is_built_in]
            if problems.first_object and built_in:
                judges_none = problems.has_only_objects and all(
                    part.is_built_in and part.needs_answer for part in parts
                )
                warnings.append(
                    SpecProblem(
                        f"{problems.field_name}.answerField",
                        f"the reward {built_in[0]} cannot judge an answer that is an object, as in "
                        f"{problems.rows.where(problems.first_object)}",
                        f"name one of its entries, like {problems.data.answer_field}.NAME, "
                        "or set spec.reward.type: python",
                        is_proved=judges_none,
                    )
                )
        warnings += [*self._guessed_markers(), *self._placeholders()]
        warnings += [*self._many_copies(), *self._held_out_in_training()]
        return list(dict.fromkeys(warnings))

    def _guessed_markers(self) -> Iterator[SpecProblem]:
        """A word that many rows have may be a real answer, whose loss no score would show."""
        if self.spec.dataset.missing_answers is not None or not self.pins.is_new:
            return
        sets = [each for each in (*self.training, *self.evaluation.values()) if not each.keeps_unanswered]
        guessed = {(id(each.rows), each.data.answer_field): each for each in sets if each.markers}.values()
        all_counts = [problems.count_markers() for problems in guessed]
        # The field holds for every data set and ends all guessing, so a word that it lacks is trained on.
        all_words = json.dumps(sorted(set[str]().union(*all_counts)), ensure_ascii=False)
        for problems, counts in zip(guessed, all_counts, strict=True):
            num_rows = len(problems.rows.numbers)
            if is_over_limit(counts.total(), num_rows):
                yield SpecProblem(
                    "spec.dataset.missingAnswers",
                    f"is unset, and {counts.total():,} of the {num_rows:,} rows of {problems.rows.source} have the "
                    f"answer {' or '.join(map(repr, sorted(counts)))}, which may mark a missing one; {OVER_THE_LIMIT}",
                    f"set it to {all_words} to leave out the job's rows with these answers, or to [] to keep them",
                    is_proved=True,
                )

    def _many_copies(self) -> Iterator[SpecProblem]:
        """A copy is a guess, so the user should check it if it costs much of the data."""
        for copies in self.copies:
            numbers, num_rows = copies.chosen or (), len(copies.rows.numbers)
            if len(numbers) > _MANY_COPIES * num_rows:
                yield SpecProblem(
                    "spec.evaluation.datasets",
                    f"besides the held-out rows, {len(numbers):,} of the {num_rows:,} rows of {copies.rows.source} are "
                    "not trained on, because they look like held-out questions with another instruction, first "
                    f"{copies.rows.where(numbers[0])}",
                    "to train on more, set a lower holdOut, or evaluate on a file of your own",
                )

    def _placeholders(self) -> Iterator[SpecProblem]:
        """Public test splits often hide their answers behind one value, such as -1."""
        for data in self.sets:
            problems, at = self.evaluation.get(data.name), data.source_in(self.spec.dataset) or 0
            if problems is not None and (answer := placeholder_answer(problems, self.training[at])) is not None:
                yield SpecProblem(
                    problems.field_name,
                    f"the answer is {quoted(answer, 40)} throughout much or all of {problems.rows.source}, unlike in "
                    "the training data, so it is a placeholder",
                    "evaluate on a split with real answers, or remove this set to hold out training rows",
                    is_proved=True,
                )

    def _held_out_in_training(self) -> Iterator[SpecProblem]:
        """Exact copies are left out, and all of a new run's hold-out. Whether these ask the same, the user can tell."""
        sets = without_openings(self.evaluation, self.training).items()
        questions = HeldOutQuestions((name, each) for name, each in sets if not (each.chosen and self.pins.is_new))
        for problems in self.training if questions else ():
            numbers: dict[str, dict[int, int]] = defaultdict(dict)
            for problem in problems:
                for question in questions.in_conversation(problem):
                    if question.fingerprint != problem.fingerprint:
                        numbers[question.set_name].setdefault(question.number, problem.number)
            for name, asked_in in numbers.items():
                held_out, trained = next(iter(asked_in.items()))
                yield SpecProblem(
                    f"{problems.field_name}.path",
                    f"training prompts contain {counted(len(asked_in), 'question')} of the evaluation set {name}, "
                    f"inside other text or in another spelling: {problems.rows.where(trained)} has that of "
                    f"{self.evaluation[name].rows.where(held_out)}",
                    "if they ask the same, remove these rows, or the scores will be too high",
                )


def _parts_for(problems: Problems, spec: JobSpec) -> list[RewardPart]:
    return [part for part in spec.reward.resolved_parts if not problems.rewards or part.name in problems.rewards]


def _note_markers(problems: Problems, spec: JobSpec, pins: RunPins, dataset: DatasetSpec) -> None:
    """Users' own rewards may give such words a meaning."""
    names = problems.rewards or spec.reward.deciding_first
    deciding = next(part for part in spec.reward.resolved_parts if part.name == names[0])
    if spec.dataset.missing_answers is not None:
        problems.markers = frozenset(filter(None, map(bare, spec.dataset.missing_answers)))
    elif deciding.needs_answer and problems.data.answer_field:
        problems.note_markers(dataset.system_prompt)
        problems.answer_words = problems.markers if pins.answer_words is None else frozenset(pins.answer_words)
        problems.markers -= problems.answer_words
    else:
        problems.markers = frozenset()


def read_problems(
    spec: JobSpec, pins: RunPins = NEW_RUN, *, is_wanted: Callable[[DataSpec], bool] = lambda _: True
) -> JobProblems:
    """Read the training set and the evaluation sets that are wanted, and check their columns.

    Raises:
        ValueError: a data set cannot be read, or lacks a column. The message names the spec's field and the fix.
    """
    is_optional = not spec.algorithm.trains_on_reward
    training = [
        _read(spec, pins, data, data, name, keeps_unanswered=is_optional)
        for name, data in training_by_field(spec).items()
    ]
    for problems, source in zip(training, spec.dataset.sources, strict=False):
        problems.source, problems.rewards = source.name, source.rewards
    for problems, dataset in zip(training, spec.dataset.sets, strict=True):
        problems.judges_calls = _judges_calls(problems, spec, pins)
        _note_markers(problems, spec, pins, dataset)
        problems.setting_columns = _setting_columns(problems, spec, pins)
    sets, evaluation, decisions = [], {}, list[str]()
    for index, written in enumerate(spec.evaluation.datasets):
        data, field_name = written, f"spec.evaluation.datasets[{index}]"
        if written.is_from_training or is_wanted(written.located(spec.dataset)):
            if (decided := _decided(spec, pins, training, written, field_name, decisions.append)) is None:
                continue
            data = decided
            evaluation[data.name] = _evaluation_set(spec, pins, training, data, field_name)
        sets.append(data)
    for problem_set in (*training, *evaluation.values()):
        needs_answers = not problem_set.keeps_unanswered and any(
            part.needs_answer for part in _parts_for(problem_set, spec)
        )
        if needs_answers and not problem_set.data.answer_field:
            raise SpecError(
                f"{problem_set.field_name}.answerField", "is empty, but the reward needs answers", "name their column"
            )
    left_out = evaluated_questions(spec, evaluation.values()) if pins.left_out is None else frozenset(pins.left_out)
    held_out = frozenset(problem.task for problems in evaluation.values() if problems.chosen for problem in problems)
    hold_outs = {name: each for name, each in evaluation.items() if each.chosen and pins.is_new}
    own_choice = [each for each in without_openings(hold_outs, ()).values() if each.chosen]
    copies = []
    for problems in training:
        problems.held_out, problems.left_out = held_out, left_out
        if own_choice:
            copies.append(replace(problems, chosen=sorted(copies_in(problems, own_choice))))
            problems.left_out |= {problem.gist for problem in copies[-1]}
    return JobProblems(
        spec=spec, pins=pins, training=training, evaluation=evaluation, sets=sets, decisions=decisions, copies=copies
    )


def _judges_calls(problems: Problems, spec: JobSpec, pins: RunPins) -> bool:
    has_built_in = any(part.is_built_in and part.needs_answer for part in _parts_for(problems, spec))
    return pins.has_call_answers and not has_built_in


def _setting_columns(problems: Problems, spec: JobSpec, pins: RunPins) -> tuple[str, ...]:
    if pins.setting_columns is not None:
        return pins.setting_columns.get(problems.source, ())
    reads_rows = spec.environment is not None and bool(spec.environment.class_ or spec.environment.agent)
    return setting_columns(problems) if reads_rows else ()


def _decided(
    spec: JobSpec,
    pins: RunPins,
    training: Sequence[Problems],
    data: EvaluationDataset,
    field_name: str,
    say: Callable[[str], None],
) -> EvaluationDataset | None:
    """The set with its split, or with the number of rows to hold out. None for a default set that can have no rows."""
    if data.path and not data.split:
        split = default_split(spec, data, pins, field=field_name)
        say(f"the evaluation set {data.name} has the split {split} of {data.path}")
        return data.model_copy(update={"split": split})
    if not data.path and spec.dataset.sources and data.source_in(spec.dataset) is None:
        raise SpecError(f"{field_name}.path", "is missing", "add it, or name the source whose data the set has")
    if not data.is_from_training or data.hold_out is not None:
        return data
    is_default, at = not is_stated(spec, "evaluation.datasets"), data.source_in(spec.dataset) or 0
    source = replace(training[at], keeps_unanswered=False)
    can_be_judged = source.data.answer_field or not any(part.needs_answer for part in _parts_for(source, spec))
    if can_be_judged and (num_rows := rows_to_hold_out(spec, at, source)):
        num_wanted = min(num_rows, data.limit or num_rows)
        num_rows = affordable_hold_out(source, num_wanted)
        decision = f"the evaluation set {data.name} holds out {counted(num_rows, 'question')} of {source.rows.source}"
        if num_rows < num_wanted:
            decision += f", because {num_wanted} and the rows that look like their copies would be over a third of it"
        say(decision)
        return data.model_copy(update={"hold_out": num_rows})
    cause = f"{source.rows.source} has {'too few questions' if can_be_judged else 'no answers'} to hold any out"
    if is_default and spec.evaluation.stop is None:
        say(f"{cause}, so it is not evaluated")
        return None
    raise SpecError(field_name, cause, "give spec.evaluation.datasets a set with a path, or with holdOut")


def _evaluation_set(
    spec: JobSpec, pins: RunPins, training: Sequence[Problems], data: EvaluationDataset, field_name: str
) -> Problems:
    at, located = data.source_in(spec.dataset), data.located(spec.dataset)
    if not data.path and not training[at or 0].data.answer_field:  # a teacher needs none
        located = _with_optional_answers(located, training[at or 0].rows)
    if spec.dataset.sources and at is None:
        problems = _read(spec, pins, located, spec.dataset, field_name)
        if trained := {path for source in training for path in source.setting_columns}:
            problems.setting_columns = tuple(path for path in setting_columns(problems) if path in trained)
    else:
        problems = evaluation_problems(training[at or 0], located, field_name=field_name, pins=pins)
    # Accuracy needs only the part that decides, and must not fall because another one fails.
    parts = tuple(data.rewards or problems.rewards or spec.reward.deciding_first)
    problems.rewards = parts if spec.evaluation.metric == "reward" else parts[:1]
    problems.judges_calls = _judges_calls(problems, spec, pins)
    if problems.rows is not training[at or 0].rows or located.answer_field != training[at or 0].data.answer_field:
        _note_markers(problems, spec, pins, spec.dataset if at is None else spec.dataset.sets[at])
    if data.hold_out is not None:
        problems.chosen = sorted(problems.spread(data.hold_out).values()) or None  # without any, iterating says why
    return problems


def _read(
    spec: JobSpec,
    pins: RunPins,
    data: DataSpec,
    dataset: DatasetSpec,
    field_name: str,
    *,
    keeps_unanswered: bool = False,
) -> Problems:
    """The problems in `data`, for the template of `dataset`."""
    rows = open_rows(data, field=field_name, pins=pins)
    data = _with_optional_answers(data, rows) if keeps_unanswered else data
    rows.require_columns(data, field=field_name)
    placeholders = find_placeholders(dataset.model_copy(update={"answer_field": data.answer_field}), rows)
    return Problems(
        rows=rows,
        data=data,
        field_name=field_name,
        template=dataset.prompt_template,
        placeholders=placeholders,
        keeps_unanswered=keeps_unanswered,
        images=RowImages.of(rows, data, dataset, field_name=field_name) if spec.has_images else None,
        text_only="sft" if spec.sft else "environment" if spec.environment else "",
    )


def _with_optional_answers[Data: DataSpec](data: Data, rows: Rows) -> Data:
    is_absent = data.answer_field == DataSpec.model_fields["answer_field"].default and not rows.has("answer")
    return data.model_copy(update={"answer_field": ""}) if is_absent else data


def sft_problems(training: Problems, rows: Rows, data: DataSpec) -> Problems:
    """The problems in the rows of `sft.dataset`, for the template of the training set."""
    return _like_training(training, rows, _with_optional_answers(data, rows), SFT_DATASET)


def evaluation_problems(
    training: Problems, data: EvaluationDataset, *, field_name: str, pins: RunPins = NEW_RUN
) -> Problems:
    """All problems of an evaluation set, for the template of the training set."""
    is_same = all(getattr(data, name) == getattr(training.data, name) for name in ("path", "config", "split", "limit"))
    rows = training.rows if is_same else open_rows(data, field=field_name, pins=pins)
    return _like_training(training, rows, data, field_name)


def _like_training(training: Problems, rows: Rows, data: DataSpec, field_name: str) -> Problems:
    rows.require_columns(data, field=field_name)
    for placeholder in training.placeholders:
        hint = ". {prompt} stands for the column that promptField names"
        rows.require(placeholder.column, field="spec.dataset.promptTemplate", hint=hint)
    images = training.images and RowImages.of(rows, data, training.images.dataset, field_name=field_name)
    return replace(
        training,
        images=images,
        rows=rows,
        data=data,
        field_name=field_name,
        source="",
        held_out=frozenset(),
        left_out=frozenset(),
        keeps_unanswered=False,
    )


def check_sizes(problems: JobProblems, sizes: Sequence[int], dropped: Sequence[int] = ()) -> list[SpecProblem]:
    """Check that the training set, or each source, has the prompts that an iteration takes from it.

    Args:
        problems: the job's, after all have been iterated.
        sizes: each source's number of usable prompts.
        dropped: each source's number of prompts that are too long, if that is known.

    Returns:
        Warnings, if the job fits itself to the data instead.

    Raises:
        ValueError: there are too few prompts.
    """
    spec = problems.spec
    wanted, max_prompts = spec.algorithm.prompts_per_iteration, largest_draw(spec, sizes)
    sources = zip(problems.training, shares(spec), sizes, dropped or [0] * len(sizes), strict=True)
    training, share, num_prompts, num_dropped = min(sources, key=lambda source: source[2] / source[1])
    if max_prompts >= wanted:
        return []
    if not num_prompts and not all(each.chosen for each in problems.evaluation.values()):
        raise SpecError(
            "spec.evaluation.datasets",
            f"they have every question of {training.data.path!r}, which leaves none to train on",
            "evaluate on other questions, or set holdOut to the number of rows to take out of training",
        )
    if not num_prompts:
        fix = "lower holdOut in spec.evaluation.datasets"
    elif num_prompts + num_dropped >= wanted * share:
        fix = f"raise spec.dataset.maxPromptTokens, which is {spec.dataset.max_prompt_tokens}"
    elif fits_itself(spec, max_prompts, is_new=problems.pins.is_new):
        return fitting_warnings(spec, max_prompts)
    else:
        fix = smaller_settings(spec, max_prompts)
    available = _available(training, num_prompts, num_dropped)
    if spec.dataset.sources:
        reason = f"takes {math.ceil(wanted * share)} prompts of an iteration, more than {available}"
        raise SpecError(f"{training.field_name}.weight", reason, f"lower it, or {fix}")
    raise SpecError("spec.algorithm.promptsPerIteration", f"{wanted} is more than {available}", fix)


def _available(training: Problems, num_prompts: int, num_dropped: int) -> str:
    reasons = {
        "longer than maxPromptTokens": num_dropped,
        "with an empty answer": training.num_unanswered,
        "held out": training.num_held_out,
    }
    skipped = ", ".join(f"{num} {reason}" for reason, num in reasons.items() if num)
    available = f"the {counted(num_prompts, 'prompt')} of {training.data.path!r}"
    return f"{available} (skipped: {skipped})" if skipped else available
