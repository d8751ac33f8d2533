"""Detects the columns of a data set that contain images, from a sample of its rows. No image is opened or fetched."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from gvm_api.spec import DataSpec
from gvm_tasks.prompts.cells import Row, as_question, folded, value_of
from gvm_tasks.prompts.image_sources import is_inline, is_url, source_in
from gvm_tasks.prompts.row_images import PLACEHOLDER, RowImages, as_entries
from gvm_tasks.prompts.rows import Rows

_NUM_SAMPLED = 400
_SIGNATURE = re.compile(rb"\x89PNG|\xff\xd8\xff|GIF8|RIFF....WEBP|BM....\0\0\0\0|II\*\0|MM\0\*", re.DOTALL)
_FILE_NAME = re.compile(r"[^\n]{1,2000}\.(png|jpe?g|webp|gif|bmp|tiff?)([?#]\S*)?", re.IGNORECASE)
_OTHER_MEDIA = re.compile(r"\w\.(?:mp4|mov|avi|mkv|webm|wav|mp3|flac)(?=['\"]|$)", re.IGNORECASE)
IMAGE_COLUMN = re.compile(r"image|img|picture|photo|figure|diagram|screenshot", re.IGNORECASE)


def image_columns(rows: Rows, data: DataSpec) -> list[str]:
    """Candidates for `imageField`, the best first: the questions' own images, embedded ones, then paths and URLs."""
    sample = _sample(rows)
    entries = [f"{name}.{key}" for name, cell in sample[0].items() if _is_record(cell) for key in cell]
    text_columns = {folded(name or "") for name in (data.prompt_field, data.answer_field, data.id_field)}
    ranks = {}
    for column in (name for name in (*rows.columns, *entries) if folded(name) not in text_columns):
        sources = [source for row in sample for source in map(source_in, as_entries(value_of(row, column))) if source]
        if 2 * sum(_is_image(source, column) for source in sources) > len(sources):
            ranks[column] = not is_inline(sources[0]), not IMAGE_COLUMN.search(column), -len(sources)
    parts: list[Any] = []
    for row in sample:
        with suppress(ValueError):  # reported with its row when the problems are read
            as_question(value_of(row, data.prompt_field), parts)
    columns = sorted(ranks, key=ranks.__getitem__)
    return [data.prompt_field, *columns] if any(map(source_in, parts)) else columns


def unseen_images(rows: Rows, data: DataSpec, images: RowImages | None, text_only: str) -> tuple[str, str] | None:
    """Reason and fix if the rows have images that the model would not get, unless `imageField: ""` opts out.

    `text_only` is the job's section that rules images out, if it has one.
    """
    if data.image_field == "":
        return None
    used = images.image_field if images else ""
    candidates = image_columns(rows, data)
    if unseen := [name for name in candidates if folded(name) not in (folded(used), folded(data.prompt_field))]:
        reason = f"the model does not see the images in the column {unseen[0]!r} of {rows.source}"
        change = f"list them in the column {used!r} too" if used else f"set imageField: {unseen[0]}"
        fix = f"if the questions need them, {change}"
    elif not (used or candidates) and any(PLACEHOLDER in str(value_of(r, data.prompt_field)) for r in _sample(rows)):
        reason = f"questions of {rows.source} contain {PLACEHOLDER}, but the model gets no image"
        fix = "set imageField to the column with the images"
    else:
        return None
    if text_only:
        fix = f'{text_only} does not work with images, so remove rows that need them, and set imageField: ""'
    return reason, fix


def other_media_columns(rows: Rows) -> Iterator[str]:
    """The columns with videos or sound, which no job can show to the model."""
    for column in (name for name in rows.columns if re.search("(?i)video|audio", name)):
        if any(_OTHER_MEDIA.search(str(value_of(row, column))[-2000:]) for row in _sample(rows)):
            yield column


def _sample(rows: Rows) -> list[Row]:
    """Runs of neighbouring rows, because single rows at a fixed distance could follow a pattern in the data."""
    run_length = 8
    step = max(run_length, len(rows.rows) * run_length // _NUM_SAMPLED)
    return [row for start in range(0, len(rows.rows), step) for row in rows.rows[start : start + run_length]]


def _is_record(cell: Any) -> bool:
    """Whether the cell is an object other than an image, such as verl's extra_info."""
    return isinstance(cell, dict) and source_in(cell) is None


def _is_image(source: Any, column: str) -> bool:
    if isinstance(source, bytes):
        return _SIGNATURE.match(source) is not None
    if not isinstance(source, str):
        return False
    if is_inline(source):
        return source.startswith("data:image/") or not source.startswith("data:")
    return bool(_FILE_NAME.fullmatch(source.strip()) or (is_url(source) and IMAGE_COLUMN.search(column)))
