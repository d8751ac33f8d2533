"""Finds the prompts with which a run began in the files as they are now.

A row that the run has not used may be gone: one that it left out, or whose turn has not come. The others then keep
their IDs and their order of draws, and the same rows stay held out. Any other change is refused.
"""

import json
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace

import numpy as np
from transformers import PreTrainedTokenizerBase

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import JobSpec
from gvm_api.wording import counted
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import RunInputs
from gvm_runs.pins import RunPins
from gvm_tasks.prompts.job_problems import JobProblems
from gvm_tasks.prompts.loading import prompts_of
from gvm_tasks.prompts.mixture import largest_draw, unused_prompts
from gvm_tasks.prompts.problems import Problems
from gvm_tasks.prompts.prompt_set import PromptSet, by_source, decided_sets, other_prompts
from gvm_tasks.prompts.row_record import CONTENT, IS_REMOVED, NUMBER, SOURCE, RowRecord, places
from gvm_trainer.checkpoints.inputs import RESTORE
from gvm_trainer.checkpoints.migrations.prompts import with_former_checksum, with_former_settings
from gvm_trainer.records.inputs import training_fingerprints


def resumed_prompts(
    spec: JobSpec,
    run: RunDirectory,
    training: PromptSet,
    held_out: dict[str, PromptSet],
    tokenizer: PreTrainedTokenizerBase,
    pins: RunPins,
) -> tuple[PromptSet, dict[str, PromptSet]]:
    """The sets with which the run continues: the given ones, unless rows were removed or it has no record of them.

    Raises:
        SpecError: it cannot continue. The message names the first row that has changed.
    """
    training = with_former_checksum(spec, run, training, tokenizer, pins)
    if training.former_checksum is not None or (saved := _newest_state(run)) is None:
        return training, with_former_settings(run, held_out)
    inputs, order = saved
    if training.checksum == inputs.training and training.template_columns == inputs.template_columns:
        return training, with_former_settings(run, held_out)
    record = RowRecord.read(run.training_rows, inputs.training)
    if training.checksum != inputs.training:
        problems = _with_recorded_hold_outs(spec, pins, inputs, training, held_out)
        if pins.left_out is None or any(data.held_out for data in inputs.evaluation.values()):
            training, held_out = prompts_of(problems, tokenizer)
            training = replace(training, warnings=[*training.warnings, *_trained_questions(problems)])
    if training.checksum != inputs.training:
        if record is None:
            raise other_prompts(spec, _first_other_question(run, training))
        sources, removed = _Alignment(spec, record, unused_prompts(order)).of(training)
        training, held_out = prompts_of(replace(problems, training=sources), tokenizer)
        warnings = [*training.warnings, *_trained_questions(problems), _warning(spec, removed)]
        training = replace(training, answers=inputs.training, questions="", removed=removed, warnings=warnings)
    return _with_template_columns(spec, inputs, record, training), with_former_settings(run, held_out)


def _newest_state(run: RunDirectory) -> tuple[RunInputs, dict[str, object]] | None:
    """The inputs and the order of prompts in the newest checkpoint that has readable ones."""
    for checkpoint in reversed(run.find_checkpoints().values()):
        with suppress(OSError, ValueError, KeyError):  # the checkpoint's checksums show the damage
            if (inputs := RunInputs.read(checkpoint)) is not None:
                return inputs, json.loads((checkpoint / "loop.json").read_bytes())["promptOrder"]
    return None


def _with_recorded_hold_outs(
    spec: JobSpec,
    pins: RunPins,
    inputs: RunInputs,
    training: PromptSet,
    held_out: Mapping[str, PromptSet],
) -> JobProblems:
    """The job's problems with the rows that the run held out. A new choice would depend on the number of rows.

    A set that has since been given questions of the run's own prompts is evaluated without them.
    """
    evaluation, tasks, left_out = {}, set[tuple[str, ...]](), frozenset(inputs.left_out)
    trained = frozenset(training.left_out - left_out)
    for name, prompts in held_out.items():
        problems = by_source(prompts)[0].problems
        recorded = inputs.evaluation[name].held_out if name in inputs.evaluation else {}
        if len(recorded) == len(problems.chosen or ()) and (numbers := problems.find(recorded)):
            problems = replace(problems, chosen=list(numbers), first_numbers=numbers)
        tasks.update(problem.task for problem in (problems if problems.chosen else ()))
        evaluation[name] = problems if problems.chosen else replace(problems, left_out=trained)
    sources = [replace(source.problems, held_out=frozenset(tasks), left_out=left_out) for source in by_source(training)]
    return JobProblems(spec=spec, pins=pins, training=sources, evaluation=evaluation, sets=decided_sets(held_out))


def _trained_questions(problems: JobProblems) -> Iterator[SpecProblem]:
    for each in problems.evaluation.values():
        if num_trained := each.num_held_out:
            field = f"{each.field_name}.path"
            reason = f"the run trains on the questions of {counted(num_trained, 'row')}"
            if num_trained + each.num_unanswered == len(each.rows.rows):
                raise SpecError(field, f"{reason}, which are all of {each.rows.source}", "evaluate on other questions")
            yield SpecProblem(field, f"{reason} of {each.rows.source}, which the evaluation leaves out")


@dataclass(frozen=True, slots=True)
class _Alignment:
    spec: JobSpec
    record: RowRecord
    unused: set[int]

    def of(self, training: PromptSet) -> tuple[list[Problems], list[int]]:
        """Each source with its rows' first numbers, and `PromptSet.removed`."""
        table, contents = self.record.table, iter(training.contents)
        sources, removed = [], set(range(len(table)))
        if len(training.sizes) != table[-1, SOURCE] + 1:
            raise other_prompts(self.spec, "a source has been added or removed")
        for at, source in enumerate(by_source(training)):
            present = {number: next(contents) for number in source.numbers}
            found = dict(self._match(source.problems, present, np.flatnonzero(table[:, SOURCE] == at).tolist()))
            first_numbers = {number: int(table[index, NUMBER]) for number, index in found.items()}
            sources.append(replace(source.problems, chosen=list(found), first_numbers=first_numbers))
            sources[-1].skipped |= source.problems.skipped  # `chosen` lacks their rows, but the run must record them
            removed -= set(found.values())
        sizes = [len(source.first_numbers) for source in sources]
        needed = min(
            largest_draw(self.spec, np.bincount(table[:, SOURCE]).tolist()), self.spec.algorithm.prompts_per_iteration
        )
        if largest_draw(self.spec, sizes) < needed:
            raise other_prompts(self.spec, f"too few are left for the {needed:,} of an iteration")
        return sources, sorted(removed)

    def _match(self, problems: Problems, present: dict[int, int], indices: list[int]) -> Iterator[tuple[int, int]]:
        """The number and the recorded index of each row. `present` has the rows' contents by their numbers."""
        table, rows, numbers = self.record.table, problems.rows, iter(present)
        known, kept = set(table[indices, CONTENT].tolist()), set(present.values())
        number = next(numbers, None)
        last_known = max((number for number, content in present.items() if content in known), default=0)
        for index in indices:
            content = int(table[index, CONTENT])
            if number is not None and present[number] == content:
                yield number, index
                number = next(numbers, None)
            elif number is not None and present[number] not in known and number < last_known:
                break
            elif index not in self.unused and not table[index, IS_REMOVED]:
                if number is not None and (present[number] not in known or content in kept):
                    raise self._changed(problems, number)
                lost = f"row {table[index, NUMBER]} of {rows.source}"
                raise other_prompts(self.spec, f"the run has used the former {lost}, which is gone or left out")
        # With a limit, rows from beyond it move up in place of those that were removed.
        has_moved_up = problems.data.limit is not None and len(rows.numbers) == problems.data.limit
        if number is not None and not (has_moved_up and 0 < last_known < number):
            raise self._changed(problems, number)

    def _changed(self, problems: Problems, number: int) -> SpecError:
        return other_prompts(self.spec, f"{problems.rows.where(number)} is the first that is changed, new or moved")


def _warning(spec: JobSpec, removed: list[int]) -> SpecProblem:
    result = f"without {counted(len(removed), 'prompt')} that it had not used" if removed else "with the same prompts"
    return SpecProblem("spec.dataset.path", f"rows of {spec.dataset.paths!r} have changed; the run continues {result}")


def _with_template_columns(
    spec: JobSpec, inputs: RunInputs, record: RowRecord | None, training: PromptSet
) -> PromptSet:
    """Checks what the rows give the chat template. Removed rows do not change the recorded checksums."""
    checksums = {column: inputs.template_columns.get(column, now) for column, now in training.template_columns.items()}
    for column, checksum in checksums.items():
        if checksum == training.template_columns[column]:
            continue
        first = record.first_change(training, column) if record else None
        if first != "" or not training.removed:
            reason = f"the {column} in the rows of {spec.dataset.paths!r} are not those with which this run started"
            raise SpecError("spec.dataset.path", f"{reason}, first in {first}" if first else reason, RESTORE)
    return replace(training, template_columns=checksums)


def _first_other_question(run: RunDirectory, training: PromptSet) -> str:
    """For a run that has only recorded its questions, which may be sorted if it has resumed with sft."""
    if (recorded := training_fingerprints(run)) is None:
        return ""
    now = np.array(training.fingerprints)
    differs = ~np.isin(now, recorded)
    if (recorded[1:] < recorded[:-1]).any():
        differs[: len(recorded)] = now[: len(recorded)] != recorded[: len(now)]
    if not differs.any():
        return "an answer has changed or a row is gone, and the run has no record that tells which"
    rows, number = list(places(training))[differs.argmax()]
    return f"{rows.where(number)} is the first with another question"
