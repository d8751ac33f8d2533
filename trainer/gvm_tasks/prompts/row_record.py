"""What a run records about each of its training prompts, to tell later which row has changed: training_rows.npz."""

import io
import logging
import zipfile
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Self

import numpy as np
from numpy.typing import NDArray

from gvm_tasks.prompts.cells import plain
from gvm_tasks.prompts.problems import cell_checksum
from gvm_tasks.prompts.prompt_set import PromptSet, by_source
from gvm_tasks.prompts.rows import Rows

logger = logging.getLogger(__name__)

SOURCE, NUMBER, CONTENT, IS_REMOVED, _FIRST_CELL = range(5)


@dataclass(frozen=True, kw_only=True, slots=True)
class RowRecord:
    """The prompts with which a run began."""

    checksum: str
    """See `PromptSet.checksum`."""
    columns: list[str]
    """The further columns that the chat template or the user's code reads."""
    table: NDArray[np.uint32]
    """[prompts, 4 + columns]: the index of a prompt's source, its row's first number, its `Problems.content`, whether
    it has been removed since, and the checksums of its cells."""

    @classmethod
    def of(cls, training: PromptSet, columns: Collection[str], earlier: RowRecord | None) -> Self:
        """The record of these prompts. The `earlier` one supplies those that have been removed."""
        names, sources = sorted(columns), by_source(training)
        table = np.zeros((len(training.contents) + len(training.removed), _FIRST_CELL + len(names)), np.uint32)
        if earlier is not None and training.removed:
            table[:, :IS_REMOVED] = earlier.table[:, :IS_REMOVED]
            table[list(training.removed), IS_REMOVED] = 1
        present = table[:, IS_REMOVED] == 0
        table[present, SOURCE] = np.repeat(range(len(sources)), [len(source) for source in sources])
        table[present, NUMBER] = [
            source.problems.first_numbers.get(number, number) for source in sources for number in source.numbers
        ]
        table[present, CONTENT] = training.contents
        if names:
            table[present, _FIRST_CELL:] = [_cells(rows, number, names) for rows, number in places(training)]
        return cls(checksum=training.checksum, columns=names, table=table)

    @classmethod
    def read(cls, file: Path, checksum: str) -> Self | None:
        """The record of the prompts with this checksum. None if the file does not have it."""
        if not file.exists():
            return None
        try:
            with np.load(io.BytesIO(file.read_bytes())) as stored:
                record = cls(
                    checksum=str(stored["checksum"]), columns=stored["columns"].tolist(), table=stored["table"]
                )
        except (ValueError, KeyError, EOFError, zipfile.BadZipFile) as error:
            logger.warning("%s is damaged (%s), so the rows can only be compared as a whole", file, error)
            return None
        return record if record.checksum == checksum else None

    def to_bytes(self) -> bytes:
        """The file's content."""
        buffer = io.BytesIO()
        np.savez(buffer, checksum=self.checksum, columns=np.array(self.columns, str), table=self.table)
        return buffer.getvalue()

    def first_change(self, training: PromptSet, column: str) -> str | None:
        """Names the first row with another cell in a column. Empty if there is none, and None if that is unknown."""
        if column not in self.columns:
            return None
        present = np.delete(self.table, list(training.removed), axis=0)
        recorded = present[:, [IS_REMOVED, _FIRST_CELL + self.columns.index(column)]].tolist()
        for (rows, number), (was_removed, cell) in zip(places(training), recorded, strict=True):
            if not was_removed and _cells(rows, number, [column]) != [cell]:
                return rows.where(number)
        return ""


def places(training: PromptSet) -> Iterator[tuple[Rows, int]]:
    """The file and the row of each prompt."""
    return ((source.problems.rows, number) for source in by_source(training) for number in source.numbers)


def _cells(rows: Rows, number: int, columns: list[str]) -> list[int]:
    row = rows.rows[number - 1]
    return [cell_checksum(plain(row.get(column))) for column in columns]
