"""Which files of a folder belong to a split, and in which order. The conventions are those of `datasets`."""

import json
import os
import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from gvm_trainer.prompts.cells import folded
from gvm_trainer.prompts.files.card import Config, read_card
from gvm_trainer.prompts.files.formats import FORMATS, NOT_DATA, format_of, read_file, stem_of

_KEYWORDS = {
    "train": ("train", "training"),
    "validation": ("validation", "valid", "dev", "val"),
    "test": ("test", "testing", "eval", "evaluation"),
}
_GAP = "[-._ 0-9=]"
_IN_FOLDER_NAME = ("{}/.*", "{}" + _GAP + "[^/]*/.*", "[^/]*" + _GAP + "{}/.*", f"[^/]*{_GAP}{{}}{_GAP}[^/]*/.*")
_IN_FILE_NAME = ("{}" + _GAP + "[^/]*", f"[^/]*{_GAP}{{}}{_GAP}[^/]*")
_SHARD = re.compile(r"data/(\w[\w.]*)-\d{5}-of-\d{5}[^/]*")
_NOT_SAVED = "its state.json or dataset_dict.json is not one that save_to_disk writes"


@dataclass(frozen=True, kw_only=True, slots=True)
class Split:
    """The files of a split in the order of their rows, and the folder's other files."""

    files: Sequence[Path]
    left_out: Sequence[Path] = ()
    labels: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """Names of class labels by column, as the folder's README.md declares them."""


def find_split(folder: Path, *, split: str, config: str | None, columns: Collection[str]) -> Split:
    """The files of a split. `columns` is as in `read_file`.

    They are, in this order: the file SPLIT.jsonl (.json and so on), what `save_to_disk` wrote, what the configurations
    in README.md list, and those that the names of folders or files assign to the split. Without any such names, all
    files are the split `train`.

    Raises:
        ValueError: there is no such split or configuration.
    """
    present = _files_below(folder)
    named_after_split = [folder / f"{split}{extension}" for extension in FORMATS if config is None]
    card = read_card(folder)
    if file := next((file for file in named_after_split if file.is_file()), None):
        files = [file]
    elif (folder / "state.json").is_file() or (folder / "dataset_dict.json").is_file():
        return Split(files=_saved_files(folder, split))
    else:
        splits = _declared_splits(folder, present, card.config(config))
        if not splits:
            others = f", only {format_file_names(present, folder)}" if present else ""
            raise ValueError(f"it has no files that end with {', '.join(FORMATS)}{others}")
        files = _same_format_files(files_of_split(splits, split), columns)
    return Split(files=files, left_out=sorted(set(present) - set(files)), labels=card.labels(config))


def named_splits(folder: Path, *, config: str | None) -> list[str]:
    """The splits that a folder's files or its card name. Empty if it just has rows. Raises like `find_split`."""
    if (folder / "state.json").is_file():
        return []
    if (folder / "dataset_dict.json").is_file():
        return list(_saved_splits(folder))
    declared = read_card(folder).config(config)
    files = _data_files(folder, _files_below(folder), declared)
    return list(declared.patterns) or [name for name, found in _splits_by_name(files).items() if found]


def format_file_names(files: Sequence[Path], folder: Path) -> str:
    """The names of files for a message."""
    names = [str(file.relative_to(folder)) for file in files[:20]]
    return ", ".join(names) + (f" and {len(files) - len(names)} more" if len(files) > len(names) else "")


def _files_below(folder: Path) -> list[Path]:
    """All files except hidden ones and metadata. A link to a folder is listed, but not followed."""
    paths = []
    for parent, folders, files in os.walk(folder):
        folders[:] = [name for name in folders if not name.startswith((".", "__"))]
        names = [*files, *(name for name in folders if Path(parent, name).is_symlink())]
        paths += [Path(parent, name) for name in names if not name.startswith(".") and not NOT_DATA.fullmatch(name)]
    return sorted(paths, key=str)


def files_of_split(splits: Mapping[str, list[Path]], split: str) -> list[Path]:
    """The files of one of these splits. Raises ValueError if it has none."""
    if not splits.get(split):
        names = ", ".join(name for name, files in splits.items() if files)
        why = f", only {names}; set split, or give a file" if names else ": no file has its pattern"
        raise ValueError(f"it has no split {split!r}{why}")
    return splits[split]


def _saved_files(folder: Path, split: str) -> list[Path]:
    try:
        if not (folder / "state.json").is_file():
            (folder,) = files_of_split(_saved_splits(folder), split)
        shards = json.loads((folder / "state.json").read_bytes())["_data_files"]
        return [folder / Path(shard["filename"]).name for shard in shards]
    except (KeyError, TypeError) as error:
        raise ValueError(_NOT_SAVED) from error


def _saved_splits(folder: Path) -> Mapping[str, list[Path]]:
    try:
        names = json.loads((folder / "dataset_dict.json").read_bytes())["splits"]
        return {name: [folder / Path(name).name] for name in names}
    except (KeyError, TypeError) as error:
        raise ValueError(_NOT_SAVED) from error


def _data_files(folder: Path, present: Sequence[Path], config: Config) -> Mapping[str, Path]:
    root = folder / config.data_dir
    data = [file for file in present if format_of(file) and file.is_relative_to(root) and not file.is_dir()]
    return {file.relative_to(root).as_posix(): file for file in data}


def _declared_splits(folder: Path, present: Sequence[Path], config: Config) -> Mapping[str, list[Path]]:
    files = _data_files(folder, present, config)
    declared = {
        split: _unique(file for pattern in patterns for name, file in files.items() if _glob(pattern, name))
        for split, patterns in config.patterns.items()
    }
    return declared or _splits_by_name(files) or ({"train": list(files.values())} if files else {})


def _glob(pattern: str, name: str) -> bool:
    wildcards = {"**/": "(.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}
    parts = re.findall(r"\*\*/?|\[\w[\w-]*\]|.", pattern.removeprefix("./"))
    expression = "".join(wildcards.get(part, part if len(part) > 1 else re.escape(part)) for part in parts)
    return re.fullmatch(expression, name) is not None


def _splits_by_name(files: Mapping[str, Path]) -> Mapping[str, list[Path]]:
    shards: dict[str, list[Path]] = {}
    for name, file in files.items():
        if shard := _SHARD.fullmatch(name):
            shards.setdefault(shard[1], []).append(file)
    if shards:
        return shards
    for forms in (_IN_FOLDER_NAME, _IN_FILE_NAME):
        splits = {
            split: _unique(
                file
                for pattern in (f"(.*/)?{form.format(word)}" for word in words for form in forms)
                for name, file in files.items()
                if re.fullmatch(pattern, name, re.IGNORECASE)
            )
            for split, words in _KEYWORDS.items()
        }
        if any(splits.values()):
            return splits
    return {}


def _unique(files: Iterable[Path]) -> list[Path]:
    return list(dict.fromkeys(files))


def _same_format_files(files: Sequence[Path], columns: Collection[str]) -> list[Path]:
    """Files in the most common format, and those in others that have the same columns and are not copies of them."""
    counts = Counter(map(format_of, files))
    order = (".parquet", ".arrow", *FORMATS, ".zip")
    usual = max(counts, key=lambda extension: (counts[extension], -order.index(str(extension))))
    by_stem: dict[Path, Path] = {}
    for file in sorted(files, key=lambda file: format_of(file) != usual):
        by_stem.setdefault(stem_of(file), file)
    kept = set(by_stem.values())
    if len(counts) > 1:
        needed = _columns(next(iter(by_stem.values())), columns)
        needed = needed.intersection(map(folded, columns)) or needed
        kept = {file for file in kept if format_of(file) == usual or needed <= _columns(file, columns)}
    return [file for file in files if file in kept]


def _columns(file: Path, expected: Collection[str]) -> set[str]:
    """The columns of the first row. Empty if the file is not a table at all, so that it is left out."""
    try:
        return set(map(folded, next(read_file(file, columns=expected), {})))
    except ValueError:
        return set()
