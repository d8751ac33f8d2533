"""Finds the examples with which a run began in the rows as they are now, by their content. It tokenises none."""

from collections.abc import Iterator
from pathlib import Path

import numpy as np

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.wording import counted
from gvm_runs.inputs import RunInputs
from gvm_trainer.checkpoints.inputs import OTHER_EXAMPLES, RESTORE
from gvm_trainer.sft.examples import FILE, Examples
from gvm_trainer.sft.rows import CONTENT, NUMBER, SOURCE, Places, WorkedRows, rows_warning
from gvm_trainer.sft.tokens import ExampleTokenizer

_NUM_NAMED = 5


def resumed_examples(rows: WorkedRows, tokenizer: ExampleTokenizer, checkpoint: Path, *, is_finished: bool) -> Examples:
    """The examples of the run that wrote a checkpoint.

    Raises:
        SpecError: one of them has been changed or removed, and steps are left.
    """
    inputs = RunInputs.read(checkpoint)
    used = _by_content(rows, np.load(checkpoint / FILE), is_finished=is_finished)
    is_edited = inputs is not None and inputs.sft != rows.checksum
    changes = _changes(rows, used, is_edited=is_edited, is_finished=is_finished)
    return Examples(rows=rows, tokenizer=tokenizer, used=used, changes=list(changes))


def _by_content(rows: WorkedRows, recorded: Places, *, is_finished: bool) -> Places:
    present = np.concatenate([rows.places, rows.held_out])
    index = {(source, content): at for at, (source, content) in enumerate(present[:, [SOURCE, CONTENT]].tolist())}
    found = np.array([index.get(tuple(key), -1) for key in recorded[:, [SOURCE, CONTENT]].tolist()], np.int64)
    if (found < 0).any() and not is_finished:
        raise _lost(rows, recorded[found < 0])
    return np.where(found[:, None] < 0, recorded, present[found])


def _lost(rows: WorkedRows, places: Places) -> SpecError:
    source = places[0, SOURCE]
    numbers = [f"row {number}" for number in sorted(places[places[:, SOURCE] == source, NUMBER].tolist())]
    named = ", ".join([*numbers[:_NUM_NAMED], "…"] if len(numbers) > _NUM_NAMED else numbers)
    file = f" of {rows.sets[source].rows.source}" if source < len(rows.sets) else ""
    have = "has" if len(places) == 1 else "have"
    change = f"{len(places):,} {have} been changed or removed (formerly {named}{file})"
    return SpecError("spec.sft", f"{OTHER_EXAMPLES}: {change}", RESTORE)


def _changes(rows: WorkedRows, used: Places, *, is_edited: bool, is_finished: bool) -> Iterator[SpecProblem]:
    if is_edited:
        kept = f"the run keeps the {counted(len(used), 'example')} with which it began"
        yield SpecProblem(
            "spec.sft",
            f"rows of {', '.join(problems.rows.source for problems in rows.sets)} have been added, removed, moved or "
            f"changed, but {'sft has ended, so that has no effect' if is_finished else kept}",
            "to learn from the file as it is now, start anew",
        )
    leaked = used[np.isin(used[:, CONTENT], rows.held_out[:, CONTENT])]
    yield from rows_warning(
        [row.where for row in rows.at(leaked)],
        "of this run whose question is now in an evaluation set",
        "the run keeps its examples, so start anew, or the scores will be too high",
    )
