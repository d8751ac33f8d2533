"""Tells rows that an earlier release read in another way from rows that were edited.

Both change the checksum of the prompts. Read as they were then, only the first give the recorded one.
"""

import itertools
import json
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from transformers import PreTrainedTokenizerBase

from gvm_api.errors import SpecProblem
from gvm_api.paths import with_value
from gvm_api.spec import JobSpec
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import RunInputs
from gvm_runs.pins import RunPins
from gvm_tasks.prompts.columns import column_checksums
from gvm_tasks.prompts.files.formats import format_of
from gvm_tasks.prompts.job_problems import JobProblems
from gvm_tasks.prompts.loading import prompts_of
from gvm_tasks.prompts.packed import PackedRows
from gvm_tasks.prompts.problems import Problems
from gvm_tasks.prompts.prompt_set import PromptSet, by_source
from gvm_tasks.prompts.rows import open_hub

_FIRST_AS_TODAY = 12
"""The first format of checkpoints whose rows were read as they are now."""
_READ_DIFFERENTLY = SpecProblem(
    "spec.dataset.path", "the run continues with the same rows, but this release reads some of them differently"
)


def with_former_checksum(
    spec: JobSpec, run: RunDirectory, training: PromptSet, tokenizer: PreTrainedTokenizerBase, pins: RunPins
) -> PromptSet:
    """The prompts, with `former_checksum` if they are the rows of the run's newest checkpoint but are read differently.

    Raises:
        SpecError: a column that the user's code reads has been edited.
    """
    version, checksum, inputs = _recorded(run)
    if version >= _FIRST_AS_TODAY:
        return training
    is_same = training.continues(checksum)
    accepted = replace(training, former_checksum=checksum)
    if not is_same:
        accepted = replace(accepted, warnings=[*training.warnings, _READ_DIFFERENTLY])
    if version < 2 and not is_same and _had_typed_answers(spec) and checksum.endswith(training.questions):
        return accepted
    for problems in _earlier_readings(spec, training, pins, may_have_hidden_tools=not is_same):
        earlier, _ = prompts_of(problems, tokenizer)
        if not earlier.continues(checksum):
            continue
        if inputs is not None:
            column_checksums(spec, earlier, inputs.columns, inputs.columns)
        if inputs is None or inputs.template_columns.items() <= earlier.template_columns.items():
            return accepted
    return training


def with_former_settings(run: RunDirectory, held_out: dict[str, PromptSet]) -> dict[str, PromptSet]:
    """The sets with the checksums of settings that the run's scores name. Up to release 0.13.0, none was hardened."""
    inputs, kept = _recorded(run)[2], dict(held_out)
    for name, before in inputs.evaluation.items() if inputs else ():
        if name in kept and (record := kept[name].record) and record.has_settings_of(before):
            kept[name] = replace(kept[name], record=record.model_copy(update={"settings": before.settings}))
    return kept


def _recorded(run: RunDirectory) -> tuple[int, str, RunInputs | None]:
    for checkpoint in reversed(run.find_checkpoints().values()):
        with suppress(OSError, ValueError, AttributeError):  # the checkpoint's checksums show the damage
            state = json.loads((checkpoint / "loop.json").read_bytes())
            return state.get("format", 0), state.get("dataChecksum", ""), RunInputs.read(checkpoint)
    return _FIRST_AS_TODAY, "", None


def _had_typed_answers(spec: JobSpec) -> bool:
    """Release 0.2.0 misread some answers in folders, on the hub and in Parquet."""
    return not spec.dataset.sources and format_of(Path(spec.dataset.path)) in (None, ".parquet")


def _earlier_readings(
    spec: JobSpec, training: PromptSet, pins: RunPins, *, may_have_hidden_tools: bool
) -> Iterator[JobProblems]:
    today = [source.problems for source in by_source(training)]
    sources = [_with_guessed_types(problems, pins) for problems in today]
    problems = JobProblems(spec=spec, pins=pins, training=sources, evaluation={}, sets=())
    if any(old is not new for old, new in zip(sources, today, strict=True)):
        yield problems
    if may_have_hidden_tools:  # before 0.5.0, so prompts that are too long with them were kept
        yield replace(problems, spec=with_value(spec, "dataset.showTools", False))


def _with_guessed_types(problems: Problems, pins: RunPins) -> Problems:
    """Up to 0.12.0, `datasets` guessed the types in JSON and tables from the hub, and made 7 of 007."""
    data = problems.data
    if Path(data.path).expanduser().exists():
        return problems
    rows = PackedRows(itertools.islice(open_hub(data, pins).rows_with_guessed_types(), data.limit))
    return replace(problems, rows=replace(problems.rows, columns=rows.columns, rows=rows))
