"""Which reader a file needs, and how it is unpacked. Both follow from its name."""

import bz2
import gzip
import io
import lzma
import zipfile
import zlib
from collections.abc import Callable, Collection, Iterator, Mapping
from functools import partial
from pathlib import Path, PurePath
from typing import Any

import pyarrow as pa

from gvm_trainer.prompts.cells import Row
from gvm_trainer.prompts.files.arrow import read_arrow, read_parquet
from gvm_trainer.prompts.files.json_text import read_json
from gvm_trainer.prompts.files.tables import read_table
from gvm_trainer.prompts.files.text import Opener

FORMATS = (".jsonl", ".json", ".csv", ".tsv", ".parquet", ".ndjson", ".arrow")
"""Extensions, in lower case. If a folder has the same file in several formats, the first is read."""

_COMPRESSIONS: Mapping[str, Callable[[Path], Any]] = {
    ".gz": gzip.open,
    ".bz2": bz2.open,
    ".xz": lzma.open,
    ".zst": lambda path: io.BufferedReader(pa.input_stream(path, compression="zstd")),
}
_DAMAGED = (OSError, ValueError, EOFError, zlib.error, lzma.LZMAError, zipfile.BadZipFile, pa.ArrowException)


def format_of(path: PurePath) -> str | None:
    """One of FORMATS, also for train.jsonl.gz, or .zip. None if the file is not a data file."""
    if path.suffix.lower() in _COMPRESSIONS:
        path = path.with_suffix("")
    return path.suffix.lower() if path.suffix.lower() in (*FORMATS, ".zip") else None


def stem_of(path: Path) -> Path:
    """The path of a data file without format and compression."""
    return (path.with_suffix("") if path.suffix.lower() in _COMPRESSIONS else path).with_suffix("")


def read_file(path: Path, *, columns: Collection[str]) -> Iterator[Row]:
    """The rows of a data file. The header of a table is recognised by the `columns` that are expected.

    Raises:
        ValueError: the file cannot be read. The message names it, and the line if it has lines.
    """
    try:
        if path.suffix.lower() == ".zip":
            yield from _read_archive(path, columns)
        else:
            opener = _COMPRESSIONS.get(path.suffix.lower(), partial(Path.open, mode="rb"))
            yield from _read(partial(opener, path), format_of(path), columns)
    except _DAMAGED as error:
        raise ValueError(f"{str(path)!r} cannot be read: {one_line(error)}") from error


def one_line(error: BaseException) -> str:
    """The message of an error from a library, without line breaks."""
    return " ".join(str(error).split()) or type(error).__name__


def _read_archive(path: Path, columns: Collection[str]) -> Iterator[Row]:
    with zipfile.ZipFile(path) as archive:
        members = [PurePath(name) for name in sorted(archive.namelist())]
        found = [each for each in members if each.suffix.lower() in FORMATS and not each.name.startswith(".")]
        if len(found) != 1:
            raise ValueError(f"it contains {len(found)} data files instead of one; unpack it into a folder")
        yield from _read(partial(archive.open, str(found[0])), format_of(found[0]), columns)


def _read(opener: Opener, extension: str | None, columns: Collection[str]) -> Iterator[Row]:
    if extension == ".parquet":
        return read_parquet(opener)
    if extension == ".arrow":
        return read_arrow(opener)
    return read_table(opener, columns) if extension in (".csv", ".tsv") else read_json(opener)
