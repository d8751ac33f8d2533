"""Which reader a file needs, and how it is unpacked. Both follow from its name."""

import bz2
import gzip
import io
import lzma
import re
import zipfile
import zlib
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import partial
from pathlib import Path, PurePath
from typing import IO, Any

import pyarrow as pa

from gvm_api.errors import SpecError
from gvm_tasks.prompts.cells import Row
from gvm_tasks.prompts.files import Opener
from gvm_tasks.prompts.files.arrow import read_arrow, read_parquet
from gvm_tasks.prompts.files.json_text import read_json
from gvm_tasks.prompts.files.tables import read_table

FORMATS = (".jsonl", ".json", ".csv", ".tsv", ".parquet", ".ndjson", ".arrow")
"""Extensions, in lower case. If a folder has the same file in several formats, the first is read."""

NOT_DATA = re.compile(
    r"(readme|licen[cs]e)(\.md|\.txt)?|(config|state|dataset_(infos?|dict))\.json|_success", re.IGNORECASE
)
"""Names of files that describe a data set."""
FOR_TESTS = re.compile(r"(?!.*[Tt]rain).*((?<![A-Za-z])(test|eval|valid)|Test|Eval|Valid)")
"""Paths that suggest a split which is not for training."""

Remark = Callable[[str], None]
"""Receives a warning about data that can be read, but is probably not what its author meant."""

_SHARD = re.compile(r"(.*?)(\d{1,9})[-_]of[-_](\d{1,9})(?!\d)")
_COMPRESSIONS: Mapping[str, Callable[[Any], Any]] = {
    ".gz": gzip.open,
    ".bz2": bz2.open,
    ".xz": lzma.open,
    ".zst": lambda path: io.BufferedReader(pa.input_stream(path, compression="zstd")),
}
_MISNAMED = {
    b"\x1f\x8b": "it is compressed with gzip; add .gz to its name",
    b"PK\x03\x04": "it is a workbook or a zip archive; save it as CSV, or unpack it",
    b"PAR1\x15": "it is a Parquet file; end its name with .parquet",
    b"version https://git-lfs": "it is only a pointer of Git LFS; run git lfs pull",
}
"""How files begin that are not the table or the JSON that their name promises."""
_DAMAGED = (OSError, ValueError, EOFError, zlib.error, lzma.LZMAError, zipfile.BadZipFile, pa.ArrowException)


def format_of(path: PurePath) -> str | None:
    """One of FORMATS, also for train.jsonl.gz, or .zip. None if the file is not a data file."""
    if path.suffix.lower() in _COMPRESSIONS:
        path = path.with_suffix("")
    return path.suffix.lower() if path.suffix.lower() in (*FORMATS, ".zip") else None


def stem_of(path: Path) -> Path:
    """The path of a data file without format and compression."""
    return (path.with_suffix("") if path.suffix.lower() in _COMPRESSIONS else path).with_suffix("")


def read_file(
    path: Path, *, columns: Collection[str], remark: Remark = lambda _: None, remote: Opener | None = None
) -> Iterator[Row]:
    """The rows of a data file. The header of a table is recognised by the `columns` that are expected.

    A file that is not on this machine is opened by `remote`, and `path` only has its name.

    Raises:
        ValueError: the file cannot be read. The message names it, and the line if it has lines.
    """
    remark = partial(_remark_on_file, path, remark)
    try:
        if path.suffix.lower() == ".zip":
            yield from _read_archive(remote() if remote else path, columns, remark)
        elif unpack := _COMPRESSIONS.get(path.suffix.lower()):
            yield from _read(lambda: unpack(remote() if remote else path), format_of(path), columns, remark)
        else:
            yield from _read(remote or (lambda: path.open("rb")), format_of(path), columns, remark)
    except _DAMAGED as error:
        raise reading_error(f"{str(path)!r} cannot be read", error) from error


def reading_error(context: str, error: Exception) -> SpecError:
    """A reader's or a library's error after `context`, with its fix if it has one."""
    if isinstance(error, SpecError):
        return SpecError.wrapping(error, context=f"{context}: ")
    return SpecError("", f"{context}: {one_line(error)}")


def one_line(error: BaseException) -> str:
    """The message of an error from a library, without line breaks."""
    return " ".join(str(error).split()) or type(error).__name__


def missing_shards(files: Iterable[PurePath]) -> Iterator[str]:
    """A remark for each series like train-00000-of-00003 of which these files are only a part."""
    series: dict[tuple[PurePath, int], set[int]] = {}
    for file in files:
        if shard := _SHARD.match(file.name):
            series.setdefault((file.parent / f"{shard[1]}*", int(shard[3])), set()).add(int(shard[2]))
    for (name, total), numbers in series.items():
        if len(numbers) < total:
            yield f"only {len(numbers)} of the {total} shards {name.name} can be found; fetch all of them"


def _read_archive(path: Path | IO[bytes], columns: Collection[str], remark: Remark) -> Iterator[Row]:
    with zipfile.ZipFile(path) as archive:
        names = {PurePath(name): name for name in archive.namelist() if not name.endswith("/")}
        for member in _data_members(names, remark):
            opener = partial(archive.open, names[member])
            try:
                yield from _read(opener, format_of(member), columns, partial(_remark_on_file, member, remark))
            except _DAMAGED as error:
                raise reading_error(str(member), error) from error


def _data_members(names: Iterable[PurePath], remark: Remark) -> list[PurePath]:
    """The files of an archive in its most common format, in the order of `datasets`."""
    members = sorted(names, key=lambda member: (member.parent.parts, member.name))
    visible = [member for member in members if not member.name.startswith(".") and "__MACOSX" not in member.parts]
    data_files = [member for member in visible if member.suffix.lower() in FORMATS]
    data_files = [member for member in data_files if not NOT_DATA.fullmatch(member.name)] or data_files
    if not data_files:
        raise SpecError("", f"it contains no file that ends with {', '.join(FORMATS)}", "unpack it into a folder")
    counts = Counter(map(_family, data_files))
    usual = max(counts, key=lambda extension: (counts[extension], -FORMATS.index(extension)))
    selected = [member for member in data_files if _family(member) == usual]
    if others := [str(member) for member in data_files if _family(member) != usual]:
        remark(f"{others[0]} is left out, because it is not a {usual} file like the others; convert or remove it")
    if 0 < len(for_tests := [member for member in selected if FOR_TESTS.match(str(member))]) < len(selected):
        remark(f"{for_tests[0]} is read with the archive's other files; if it is another split, unpack the archive")
    for missing in missing_shards(selected):
        remark(missing)
    return selected


def _family(member: PurePath) -> str:
    return ".jsonl" if member.suffix.lower() in (".json", ".ndjson") else member.suffix.lower()


def _remark_on_file(file: PurePath, remark: Remark, text: str) -> None:
    remark(f"{file}: {text}")


def _read(opener: Opener, extension: str | None, columns: Collection[str], remark: Remark) -> Iterator[Row]:
    if extension in (".parquet", ".arrow"):
        yield from read_parquet(opener) if extension == ".parquet" else read_arrow(opener)
        return
    with opener() as file:
        start = file.read(32)
    if problem := next((problem for signature, problem in _MISNAMED.items() if start.startswith(signature)), None):
        raise ValueError(problem)
    if extension in (".csv", ".tsv"):
        yield from read_table(opener, columns, remark)
    else:
        with opener() as file:
            yield from read_json(file)
