"""Reads the rows of a data set from a file, a folder or the hub, and names the row and column of a faulty cell."""

import itertools
import logging
import os
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np

from gvm_api import env
from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import DatasetSpec, DataSpec, JobSpec
from gvm_host.model_folder import is_hub_id
from gvm_host.user_code import is_in_code
from gvm_runs.pins import NEW_RUN, RunPins
from gvm_tasks.prompts.cells import Message, Row, as_question, as_text, folded, value_of
from gvm_tasks.prompts.files import formats
from gvm_tasks.prompts.files.arrow import with_label_names
from gvm_tasks.prompts.files.folders import Split, find_split, format_file_names
from gvm_tasks.prompts.hub_rows import HubData, newest_commit
from gvm_tasks.prompts.packed import PackedRows

logger = logging.getLogger(__name__)

SFT_DATASET = "spec.sft.dataset"
_MOST_DOUBTS = 5
_PART_OF_SPLIT = re.compile(r"\s*([^\[\]]+?)(?:\[(-?\d+%?)?:(-?\d+%?)?\])?\s*")


@dataclass(frozen=True, kw_only=True, slots=True)
class Rows:
    """Rows with their source. Row numbers start at 1, in messages and as IDs.

    Example:
        Rows(source="train.jsonl", columns=("prompt", "answer"), rows=[{"prompt": "12+9=", "answer": "21"}])
    """

    source: str
    columns: tuple[str, ...]
    rows: Sequence[Row]
    files: Sequence[tuple[Path, int]] = ()
    """Each file that was read, with the number that its own first row has or would have here."""
    left_out: Sequence[Path] = ()
    """The other files of the folder."""
    doubts: Sequence[str] = ()
    """Signs that the files are damaged or incomplete."""

    @property
    def numbers(self) -> range:
        """Row numbers: 1, 2, …"""
        return range(1, len(self.rows) + 1)

    @property
    def hint(self) -> str:
        """Ends a message about a JSON file whose only object seems to contain all rows, or all columns."""
        if len(self.rows) > 1 or formats.format_of(Path(self.source)) != ".json":
            return ""
        if self.conversation_column or not any(isinstance(value, list | dict) for value in self.rows[0].values()):
            return ""
        return '. The whole file is one object; save a list of rows instead, in pandas with orient="records"'

    @property
    def conversation_column(self) -> str:
        """The first column whose conversation ends with the answer, as in LLaVA's files, or "". See `value_of`."""
        first = self.rows[0]
        return next((name for name in first if isinstance(value_of(first, f"{name}.prompt"), list)), "")

    @property
    def column_names(self) -> str:
        """The columns, for messages."""
        return ", ".join(name[:80] for name in self.columns[:100])

    def has(self, column: str) -> bool:
        """Whether any row has this column, or this entry of an object."""
        if column in self.columns:
            return True
        names = {folded(name) for name in (column, column.partition(".")[0], column.rpartition(".")[0])}
        is_possible = names.intersection(map(folded, self.columns))
        return bool(is_possible) and any(value_of(row, column) is not None for row in self.rows)

    def require(self, column: str, *, field: str, hint: str = "") -> None:
        """Raise ValueError unless `column` exists. `field` is the spec's field with the column's name."""
        if not self.has(column):
            if (chat := self.conversation_column) and not field.startswith(SFT_DATASET):
                hint += f". For its conversations, write promptField: {chat}.prompt and answerField: {chat}.answer"
            raise SpecError(
                field, f"{column!r} is not a column of {self.source}", f"it has: {self.column_names}{self.hint or hint}"
            )

    def require_columns(self, data: DataSpec, *, field: str) -> None:
        """Raise ValueError unless the columns with questions, answers and IDs exist, and all IDs differ."""
        self.require(data.prompt_field, field=f"{field}.promptField")
        if data.answer_field:
            self.require(data.answer_field, field=f"{field}.answerField")
        if data.id_field is not None:
            self.require(data.id_field, field=f"{field}.idField")
            self._require_unique(data.id_field, field=f"{field}.idField")

    def cell[T](self, number: int, column: str, meaning: Callable[[Any], T]) -> T:
        """The cell of row `number` (from 1), as a function of `cells` reads it.

        Raises:
            ValueError: `meaning` rejects the value. The message names row and column.
        """
        try:
            return meaning(value_of(self.rows[number - 1], column))
        except ValueError as error:
            fault = SpecError.wrapping(error, context=f"{self.where(number)}, column {column!r} ")
            reason, fix = (fault.reason, fault.fix + self.hint) if fault.fix else (fault.reason + self.hint, "")
            raise SpecError("", reason, fix) from error

    def text(self, number: int, column: str) -> str:
        """A cell as text."""
        return self.cell(number, column, as_text)

    def question(self, number: int, column: str) -> str | list[Message]:
        """A cell as text or chat messages."""
        return self.cell(number, column, as_question)

    def where(self, number: int) -> str:
        """How messages refer to a row: in a folder, by its file and its number there."""
        if len(self.files) < 2:
            return f"{self.source}: row {number}"
        file, first = next(file_start for file_start in reversed(self.files) if file_start[1] <= number)
        return f"{file}: row {number - first + 1}"

    def remarks_on_files(self, *, field: str, known: Collection[Path] = ()) -> list[SpecProblem]:
        """Warnings about files that seem damaged, are left out and not `known`, or seem to belong to another split."""
        folder = Path(self.source).expanduser()
        remarks = [SpecProblem(f"{field}.path", doubt) for doubt in list(dict.fromkeys(self.doubts))[:_MOST_DOUBTS]]
        if left_out := [file for file in self.left_out if file.resolve() not in known]:
            first, fix = self.files[0][0], ""
            is_related = any(formats.format_of(file) and file.name.startswith(first.stem) for file in left_out)
            if is_related and len(self.files) == 1 and first.stem.isalpha():
                fix = f"to read them too, rename {first.name} to {first.stem}-0{first.suffix}"
            reason = f"files of {self.source!r} that are left out: {format_file_names(left_out, folder)}"
            remarks.append(SpecProblem(f"{field}.path", reason, fix))
        for_tests = [file for file, _ in self.files if formats.FOR_TESTS.match(str(file.relative_to(folder)))]
        if 0 < len(for_tests) < len(self.files):
            reason = f"{format_file_names(for_tests, folder)} is read with the other files of {self.source!r}"
            remarks.append(SpecProblem(f"{field}.path", reason, "if it is another split, name it like test.jsonl"))
        return remarks

    def _require_unique(self, column: str, *, field: str) -> None:
        hashes = np.fromiter((hash(self.text(number, column)) for number in self.numbers), np.int64, len(self.rows))
        _, groups, counts = np.unique(hashes, return_inverse=True, return_counts=True)
        first: dict[str, int] = {}
        for number in map(int, np.flatnonzero(counts[groups] > 1) + 1):
            row_id = self.text(number, column)
            if first.setdefault(row_id, number) != number:
                raise SpecError(
                    field,
                    f"rows {first[row_id]} and {number} of {self.source} both have the ID {row_id!r} in column "
                    f"{column!r}",
                    "make it unique, or choose another column",
                )


def read_rows(data: DataSpec, *, field: str) -> Rows:
    """`open_rows`, with a warning in the log about files that are left out."""
    rows = open_rows(data, field=field)
    for remark in rows.remarks_on_files(field=field):
        logger.warning("%s", remark)
    return rows


def open_rows(
    data: DataSpec,
    *,
    field: str,
    pins: RunPins = NEW_RUN,
    columns: Collection[str] = (),
    on_progress: Callable[[int], None] = lambda _: None,
) -> Rows:
    """Read the first `data.limit` rows of a data set.

    An existing path is read without network access, and a folder gives the rows of its split's files, each read as if
    it were alone. Other paths are hub IDs, whose JSON and tables are read in the same way.

    Args:
        data: the data set, as in the spec.
        field: the spec's field that contains `data`, e.g. "spec.dataset", for messages.
        pins: those of the run, with the commits of its data sets.
        columns: names by which the header of a table is recognised. By default those in `data`.
        on_progress: gets the number of rows so far, every thousand rows.

    Raises:
        ValueError: the data set cannot be read, or is empty. The message names field, value and fix.
    """
    check_path(data, field=field)
    path = Path(data.path).expanduser()
    if path.is_file():
        _check_file(path, data, field)
    try:
        hub = None if path.exists() else open_hub(data, pins)
        local = _FileRows(data, hub, columns or tuple(filter(None, (data.prompt_field, data.answer_field))))
        all_rows = hub.rows() if hub and not hub.is_text else local
        rows = PackedRows(_counting(itertools.islice(all_rows, data.limit), on_progress))
    except ValueError as error:
        raise SpecError.wrapping(error, field=f"{field}.path") from error
    if not rows:
        raise SpecError(f"{field}.path", f"{data.path!r} has no rows", "use a data set with at least one")
    return Rows(
        source=data.path,
        columns=rows.columns,
        rows=rows,
        files=() if hub else local.files,
        left_out=local.left_out,
        doubts=local.doubts,
    )


def open_hub(data: DataSpec, pins: RunPins) -> HubData:
    """A data set on the hub, at the commit that the run has recorded, or else at the newest."""
    return HubData(data, (pins.data_commits or {}).get(data.path) or newest_commit(data))


def with_data_commits(pins: RunPins, spec: JobSpec) -> RunPins:
    """The pins with a commit for each of the job's data sets on the hub. Raises like `open_rows`."""
    commits = dict(pins.data_commits or {})
    for field, data in by_field(spec).items():
        if data.path not in commits and not Path(data.path).expanduser().exists() and not is_missing(data):
            try:
                commits[data.path] = newest_commit(data)
            except ValueError as error:
                raise SpecError.wrapping(error, field=f"{field}.path") from error
    return pins.model_copy(update={"data_commits": commits or None})


def _counting(rows: Iterable[Row], on_progress: Callable[[int], None]) -> Iterator[Row]:
    for number, row in enumerate(rows, start=1):
        if number % 1000 == 0:
            on_progress(number)
        yield row


def check_path(data: DataSpec, *, field: str) -> None:
    """Raise ValueError if the path does not exist here and cannot be a hub ID. `field` is as in `open_rows`."""
    if is_missing(data):
        needs_upload = is_in_code(data.path) and env.CODE_DIR in os.environ
        raise SpecError(
            f"{field}.path",
            f"{data.path!r} does not exist (looked for {Path(data.path).expanduser().absolute()})",
            "copy it to code.volume with gvm upload" if needs_upload else "give a file, a directory or a hub ID",
        )


def is_missing(data: DataSpec) -> bool:
    """Whether the path does not exist here and cannot be a hub ID."""
    path = Path(data.path).expanduser()
    return not path.exists() and (formats.format_of(path) is not None or not is_hub_id(data.path))


def by_field(spec: JobSpec) -> dict[str, DataSpec]:
    """A job's data sets, those for training first, by the field that contains them."""
    evaluation = {
        f"spec.evaluation.datasets[{index}]": data for index, data in enumerate(spec.evaluation.datasets) if data.path
    }
    sft = {SFT_DATASET: spec.sft.dataset} if spec.sft and spec.sft.dataset else {}
    return {**training_by_field(spec), **sft, **evaluation}


def training_by_field(spec: JobSpec) -> dict[str, DatasetSpec]:
    """The training set, or each of its sources, by the field that contains it."""
    if not spec.dataset.sources:
        return {"spec.dataset": spec.dataset}
    return {f"spec.dataset.sources[{index}]": data for index, data in enumerate(spec.dataset.sets)}


def _check_file(path: Path, data: DataSpec, field: str) -> None:
    if data.config is not None:
        raise SpecError(f"{field}.config", f"{data.config!r} does not apply to the file {path}", "remove it")
    if data.split not in ("train", ""):
        raise SpecError(f"{field}.split", f"{data.split!r} is not a split of the file {path}", "remove it")
    if formats.format_of(path) is None:
        fix = f"use one of: {', '.join(formats.FORMATS)}, also with .gz or .zip; a spreadsheet's text with tabs is .tsv"
        raise SpecError(f"{field}.path", f"{str(path)!r} has an unknown format", fix)


class _FileRows:
    """The rows of a file, a folder or a download. While they are read, it notes which files they come from."""

    def __init__(self, data: DataSpec, hub: HubData | None, columns: Collection[str]) -> None:
        self._path, self._data, self._hub, self._columns = Path(data.path).expanduser(), data, hub, columns
        self._num_rows = 0
        self.files: list[tuple[Path, int]] = []
        self.left_out: list[Path] = []
        self.doubts: list[str] = []

    def __iter__(self) -> Iterator[Row]:
        # As in `datasets`, a split may be a sum of parts: train[:90%]+validation.
        parts = [self._part(text) for text in self._data.split.split("+")]
        self.left_out = sorted(set.intersection(*(set(split.left_out) for split, _ in parts)))
        for split, part in parts:
            if self._path.is_dir():
                self.doubts += [f"{self._path}: {remark}" for remark in formats.missing_shards(split.files)]
            skipped = 0
            for file in split.files:
                self.files.append((file, self._num_rows + 1 - max(part.start - skipped, 0)))
                for row in formats.read_file(file, columns=self._columns, remark=self.doubts.append):
                    if skipped in part:
                        self._num_rows += 1
                        yield with_label_names(row, split.labels) if split.labels else row
                    skipped += 1

    def _part(self, text: str) -> tuple[Split, range]:
        if self._path.is_file():
            return Split(files=[self._path]), range(2**62)
        name, *bounds = match.groups() if (match := _PART_OF_SPLIT.fullmatch(text)) else (text,)
        try:
            if self._hub is None:
                split = find_split(self._path, split=name, config=self._data.config, columns=self._columns)
            else:
                split = self._hub.split(name)
        except (OSError, ValueError) as error:
            raise formats.reading_error(f"{self._data.path!r} cannot be read", error) from error
        if not any(bounds):
            return split, range(2**62)
        total = sum(1 for file in split.files for _ in formats.read_file(file, columns=self._columns))
        whole = 100 if "%" in text else total  # one percent sign applies to both bounds
        start, stop = (round(int(at.rstrip("%")) * total / max(whole, 1)) if at else None for at in bounds)
        return split, range(total)[start:stop]
