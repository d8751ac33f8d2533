"""Finds the examples with which a run began in the rows as they are now, by their content. It tokenises none."""

from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import numpy as np

from gvm_api.errors import SpecError, SpecWarning
from gvm_api.figures.wording import counted
from gvm_api.run_inputs import RunInputs
from gvm_trainer.checkpoints.inputs import OTHER_EXAMPLES, RESTORE
from gvm_trainer.sft.examples import FILE, Examples
from gvm_trainer.sft.rows import CONTENT, FINGERPRINT, NUMBER, SOURCE, Places, WorkedRows, rows_warning
from gvm_trainer.sft.tokens import ExampleTokenizer

_NUM_NAMED = 5


def resumed_examples(
    rows: WorkedRows, tokenizer: ExampleTokenizer, checkpoint: Path, *, is_finished: bool
) -> Examples | None:
    """The examples of the run that wrote a checkpoint. None if they have to be chosen again.

    Raises:
        SpecError: one of them has been changed or removed, and steps are left.
    """
    inputs = RunInputs.read(checkpoint)
    is_edited = inputs is not None and inputs.sft != rows.checksum
    recorded = np.load(checkpoint / FILE) if (checkpoint / FILE).exists() else None
    if recorded is not None and recorded.shape[1] > CONTENT:
        used = _by_content(rows, recorded, is_finished=is_finished)
    elif is_edited and is_finished:  # training_prompts.bin has all that is still needed
        used = rows.places[:0]
    elif is_edited:  # earlier releases only have the checksum of all rows
        raise SpecError("spec.sft", OTHER_EXAMPLES, RESTORE)
    elif recorded is not None:
        used = _by_question(rows, recorded)
    elif is_finished:  # release 0.8.0 did not record them, and training_prompts.bin has all that is still needed
        used = rows.places[:0]
    else:
        return None
    changes = list(_changes(rows, used, is_edited=is_edited, is_finished=is_finished))
    return Examples(rows=rows, tokenizer=tokenizer, used=used, changes=changes)


def _by_content(rows: WorkedRows, recorded: Places, *, is_finished: bool) -> Places:
    present = np.concatenate([rows.places, rows.held_out])
    index = {(source, content): at for at, (source, content) in enumerate(present[:, [SOURCE, CONTENT]].tolist())}
    found = np.array([index.get(tuple(key), -1) for key in recorded[:, [SOURCE, CONTENT]].tolist()], np.int64)
    if (found < 0).any() and not is_finished:
        raise _lost(rows, recorded[found < 0], "changed or removed")
    return np.where(found[:, None] < 0, recorded, present[found])


def _by_question(rows: WorkedRows, recorded: Places) -> Places:
    """Release 0.9.0 recorded numbers and questions. The checksum shows that only unusable rows can have changed."""
    first = rows.places[: len(recorded)]
    if np.array_equal(first[:, [SOURCE, FINGERPRINT]], recorded[:, [SOURCE, FINGERPRINT]]):
        return first  # no row was left out for its tokens, so the seed has given the same order
    present = np.concatenate([rows.places, rows.held_out])
    by_number = {tuple(key): at for at, key in enumerate(present[:, :CONTENT].tolist())}
    if all(tuple(key) in by_number for key in recorded.tolist()):
        return present[[by_number[tuple(key)] for key in recorded.tolist()]]
    found, now = np.full(len(recorded), -1, np.int64), _grouped(present)
    for question, indices in _grouped(recorded).items():
        candidates = now[question]
        # The usable rows have kept their order. That does not tell which two of three responses were used.
        if len(candidates) == len(indices) or len(set(present[candidates, CONTENT].tolist())) == 1:
            found[indices] = candidates[: len(indices)]
    if (found < 0).any():
        raise _lost(rows, recorded[found < 0], "moved, and cannot be told from others with the same question")
    return present[found]


def _grouped(places: Places) -> dict[tuple[int, int], list[int]]:
    """The indices of the places with each question, in the file's order."""
    groups: dict[tuple[int, int], list[int]] = defaultdict(list)
    for at in np.argsort(places[:, NUMBER]).tolist():
        groups[int(places[at, SOURCE]), int(places[at, FINGERPRINT])].append(at)
    return groups


def _lost(rows: WorkedRows, places: Places, how: str) -> SpecError:
    source = places[0, SOURCE]
    numbers = [f"row {number}" for number in sorted(places[places[:, SOURCE] == source, NUMBER].tolist())]
    named = ", ".join([*numbers[:_NUM_NAMED], "…"] if len(numbers) > _NUM_NAMED else numbers)
    file = f" of {rows.sets[source].rows.source}" if source < len(rows.sets) else ""
    have = "has" if len(places) == 1 else "have"
    return SpecError(
        "spec.sft", f"{OTHER_EXAMPLES}: {len(places):,} {have} been {how} (formerly {named}{file})", RESTORE
    )


def _changes(rows: WorkedRows, used: Places, *, is_edited: bool, is_finished: bool) -> Iterator[SpecWarning]:
    if is_edited:
        kept = f"the run keeps the {counted(len(used), 'example')} with which it began"
        yield SpecWarning(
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
