"""The images of a row, and their places in its question. Each place is a mark in the text until it is rendered.

Images come from the question's own parts, or from `imageField`: for parts without one, as in TRL, or for each <image>
in the text, as in verl. If the question has no place for them, they begin its first user message.
"""

import logging
import re
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, Self

from gvm_api.errors import SpecError
from gvm_api.spec import DatasetSpec, DataSpec
from gvm_tasks.images.image import Image
from gvm_tasks.prompts.cells import IMAGE_MARK, Message, as_listed, as_question, is_empty
from gvm_tasks.prompts.image_downloads import Downloads
from gvm_tasks.prompts.image_sources import is_inline, is_url, read_image, source_in
from gvm_tasks.prompts.rows import Rows

logger = logging.getLogger(__name__)

PLACEHOLDER = "<image>"
_READ_AHEAD, _LONGEST_SKIP = 512, 32
"""The images of the next 512 rows are downloaded together, unless only rows that lie far apart are being read."""
_LOG_EVERY_SECONDS = 10.0
_ENCODED = re.compile(r"(data:[^,\s]*;base64,)?[\w+/=\r\n-]{40,}", re.ASCII)

Question = str | list[Message]


@dataclass(kw_only=True)
class RowImages:
    """Reads the questions of a data set with their images. Each image is checked once."""

    rows: Rows
    dataset: DatasetSpec
    prompt_field: str
    image_field: str
    """The column with the images. Empty if only the questions have images."""
    without_image: set[int] = field(default_factory=set, init=False)
    """Rows whose cell in `image_field` is empty, or has an empty entry."""
    _checked: dict[tuple[int, int], Image] = field(default_factory=dict, init=False)
    _by_name: dict[tuple[Path, str], Image] = field(default_factory=dict, init=False)
    _bases: dict[Path, Path] = field(default_factory=dict, init=False)
    """For each folder of data files, where its first relative image path was found. Later paths must be there too."""

    def __post_init__(self) -> None:
        self._downloads = Downloads(self.dataset.image_hosts or ())
        self._previous_row, self._logged_at = 0, time.monotonic()

    @classmethod
    def of(cls, rows: Rows, data: DataSpec, dataset: DatasetSpec, *, field_name: str) -> Self:
        """The images of `data`, which is rendered like `dataset`. Raises ValueError if its image column is missing."""
        owner = dataset if data.image_field is None else data
        column = "" if owner.image_field in (None, owner.prompt_field) else str(owner.image_field)
        if column:
            rows.require(column, field=f"{field_name}.imageField", hint='. For a set without images, write ""')
        return cls(rows=rows, dataset=dataset, prompt_field=data.prompt_field, image_field=column)

    def question(self, number: int) -> tuple[Question, tuple[Image, ...]]:
        """A row's question, with marks if it says where its images go. Raises ValueError if the row is faulty."""
        parts: list[Any] = []
        question = self.rows.cell(number, self.prompt_field, partial(as_question, image_parts=parts))
        entries = self.rows.cell(number, self.image_field, as_entries) if self.image_field else []
        listed = [image_cell for image_cell in entries if not is_empty(image_cell)]
        if self.image_field and (0 < len(listed) < len(entries) or not (listed or parts)):
            self.without_image.add(number)
        num_open = sum(source_in(part) is None for part in parts)
        if not parts and self.image_field:
            question = _replace_text(question, PLACEHOLDER, IMAGE_MARK) if listed else question
            num_open = _text(question).count(IMAGE_MARK if listed else PLACEHOLDER)
        if (num_open or parts) and num_open != len(listed):
            column = f"column {self.image_field!r} has {len(listed)}" if self.image_field else "no column has them"
            raise SpecError(
                "",
                f"{self.rows.where(number)}, column {self.prompt_field!r} has places for {num_open} images, but "
                f"{column}",
                f"give one {PLACEHOLDER} or empty image part for each image in imageField",
            )
        column_images = iter((self.image_field, image_cell) for image_cell in listed)
        cells = [next(column_images) if source_in(part) is None else (self.prompt_field, part) for part in parts]
        images = tuple(self._image(number, at, *cell) for at, cell in enumerate([*cells, *column_images]))
        self._previous_row = number
        return question, images

    def _image(self, number: int, at: int, column: str, value: Any) -> Image:
        source, folders = source_in(value), self._folders(number)
        if isinstance(source, bytes) and (number, at) in self._checked:
            return replace(self._checked[number, at], source=source)
        if isinstance(source, str) and (folders[0], source) in self._by_name:
            return self._by_name[folders[0], source]
        tried = [self._bases[folders[0]]] if folders[0] in self._bases else folders
        self._report_progress(number)
        download = partial(self._downloads.get, upcoming=self._upcoming_urls(number))
        try:
            image = read_image(value, folders=tried, download=download, max_pixels=self.dataset.image_pixels)
        except ValueError as error:
            raise SpecError.wrapping(error, context=f"{self.rows.where(number)}, column {column!r} ") from error
        if isinstance(source, bytes):
            self._checked[number, at] = replace(image, source=b"")  # the rows keep the bytes
        else:
            self._by_name[folders[0], source] = image
        if isinstance(image.source, Path) and not Path(relative := source.strip().replace("\\", "/")).is_absolute():
            for folder in (base for base in tried if (base / relative).absolute() == image.source):
                self._bases.setdefault(folders[0], folder)
        return image

    def _upcoming_urls(self, first: int) -> Iterator[str]:
        num_rows = _READ_AHEAD if first - self._previous_row <= _LONGEST_SKIP else 1
        for number in self.rows.numbers[first - 1 :][:num_rows]:
            cells: list[Any] = []
            with suppress(ValueError):  # reported when that row is read
                self.rows.cell(number, self.prompt_field, partial(as_question, image_parts=cells))
                cells += self.rows.cell(number, self.image_field, as_entries) if self.image_field else []
            yield from filter(is_url, map(source_in, cells))

    def _report_progress(self, number: int) -> None:
        num_rows = len(self.rows.rows)
        if run := self._downloads.run:
            run.on_progress("reading images", number / num_rows)
        if time.monotonic() - self._logged_at >= _LOG_EVERY_SECONDS:
            self._logged_at = time.monotonic()
            logger.info("reading the images of %s: row %d of %d", self.rows.source, number, num_rows)

    def _folders(self, number: int) -> list[Path]:
        """Where to look for a relative path: beside the row's file, in the data set, and in the working directory."""
        files = [file for file, first in self.rows.files if first <= number]
        return [*(file.parent for file in files[-1:]), Path(self.rows.source).expanduser(), Path()]


def readable(question: Question) -> Question:
    """The question with <image> in place of its marks."""
    return _replace_text(question, IMAGE_MARK, PLACEHOLDER)


def without_bytes(value: Any) -> Any:
    """A row with None in place of the content of files, as rewards get it."""
    if isinstance(value, dict):
        return {key: without_bytes(item) for key, item in value.items()}
    if isinstance(value, list):
        return [without_bytes(item) for item in value]
    is_content = isinstance(value, bytes) or (is_inline(value) and _ENCODED.fullmatch(value))
    return None if is_content else value


def with_places(messages: list[Message], num_images: int) -> list[Message]:
    """A conversation with a mark for each image: its own, the <image> of a template, or before the first question."""
    if not num_images or IMAGE_MARK in _text(messages):
        return messages
    if PLACEHOLDER in _text(messages):
        return [{**message, "content": message["content"].replace(PLACEHOLDER, IMAGE_MARK)} for message in messages]
    first = next((message for message in messages if message["role"] == "user"), messages[0])
    return [{**m, "content": IMAGE_MARK * num_images + m["content"]} if m is first else m for m in messages]


def as_parts(message: Message) -> Message:
    """A message as the chat templates of models with images take it."""
    parts: list[dict[str, str]] = []
    for at, text in enumerate(message["content"].split(IMAGE_MARK)):
        if at:
            parts.append({"type": "image"})
        if text:
            parts.append({"type": "text", "text": text})
    return {**message, "content": parts or [{"type": "text", "text": ""}]}


def as_entries(value: Any) -> list[Any]:
    """The images in a cell, which has one or a list of them."""
    listed = as_listed(value)
    if isinstance(listed, dict) and all(isinstance(listed.get(key), list) for key in ("bytes", "path")):
        # A Sequence of `datasets` before 4.0.
        listed = [{"bytes": data, "path": path} for data, path in zip(listed["bytes"], listed["path"], strict=True)]
    return listed if isinstance(listed, list) else [listed]


def _text(question: Question) -> str:
    return question if isinstance(question, str) else " ".join(message["content"] for message in question)


def _replace_text(question: Question, old: str, new: str) -> Question:
    if isinstance(question, str):
        return question.replace(old, new)
    return [{**message, "content": message["content"].replace(old, new)} for message in question]
