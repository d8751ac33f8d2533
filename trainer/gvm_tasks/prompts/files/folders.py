"""Which files of a folder belong to a split, and in which order. `datasets` decides, as it does on the hub.

Its imports are inside the functions, because they take seconds and a folder with train.jsonl does not need them.
"""

import json
import os
import re
import tempfile
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from gvm_api.errors import SpecError
from gvm_api.text import decode
from gvm_tasks.prompts.cells import folded
from gvm_tasks.prompts.files.formats import FORMATS, NOT_DATA, format_of, one_line, read_file, stem_of

_NOT_SAVED = "its state.json or dataset_dict.json is not one that save_to_disk writes"


@dataclass(frozen=True, kw_only=True, slots=True)
class Split:
    """The files of a split in the order of their rows, and the folder's other files."""

    files: Sequence[Path]
    left_out: Sequence[Path] = ()
    labels: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """Names of class labels by column, as the folder's README.md declares them."""


@dataclass(frozen=True, kw_only=True, slots=True)
class _Card:
    """What a README.md declares."""

    settings: Mapping[str, Any] | None
    """The settings of the chosen configuration. None if there is no such configuration."""
    configs: Sequence[str] = ("default",)
    labels: Mapping[str, Sequence[str]] = field(default_factory=dict)


def find_split(folder: Path, *, split: str, config: str | None, columns: Collection[str]) -> Split:
    """The files of a split. `columns` is as in `read_file`.

    They are the file SPLIT.jsonl (.json and so on), or what `save_to_disk` wrote, or those that `datasets` finds.

    Raises:
        ValueError: there is no such split or configuration.
    """
    present = _files_below(folder)
    named_after_split = [folder / f"{split}{extension}" for extension in FORMATS if config is None]
    card = _read_card(folder, config)
    if file := next((file for file in named_after_split if file.is_file()), None):
        files = [file]
    elif (folder / "state.json").is_file() or (folder / "dataset_dict.json").is_file():
        return Split(files=_saved_files(folder, split))
    else:
        splits = _splits(folder, present, card)
        if not splits:
            others = f", only {format_file_names(present, folder)}" if present else ""
            raise ValueError(f"it has no files that end with {', '.join(FORMATS)}{others}")
        files = _same_format_files(files_of_split(splits, split), columns)
    return Split(files=files, left_out=sorted(set(present) - set(files)), labels=card.labels)


def named_splits(folder: Path, *, config: str | None) -> list[str]:
    """The splits that a folder's files or its card name. Empty if it just has rows. Raises like `find_split`."""
    if (folder / "state.json").is_file():
        return []
    if (folder / "dataset_dict.json").is_file():
        return list(_saved_splits(folder))
    card = _read_card(folder, config)
    splits = _splits(folder, _files_below(folder), card, names_the_rest=False)
    return [name for name, files in splits.items() if files]


def label_names(features: Mapping[str, Any] | None) -> dict[str, list[str]]:
    """The names of class labels by column, from the features of `datasets`."""
    return {column: feature.names for column, feature in (features or {}).items() if hasattr(feature, "names")}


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


def _read_card(folder: Path, config: str | None) -> _Card:
    readme = folder / "README.md"
    content = readme.read_bytes() if readme.is_file() else b""
    if not re.search(rb"^(configs|dataset_info):", content, re.MULTILINE):
        return _Card(settings={} if config in (None, "default") else None)
    from datasets.info import DatasetInfosDict
    from datasets.utils.metadata import MetadataConfigs
    from huggingface_hub import DatasetCard

    try:
        declared = DatasetCard(decode(content)).data
        configs = MetadataConfigs.from_dataset_card_data(declared) or MetadataConfigs(default={})
        infos = DatasetInfosDict.from_dataset_card_data(declared)
        name = config or configs.get_default_config_name()
    except Exception as error:  # `datasets` does not validate the settings, and fails where it uses them
        raise ValueError(f"the settings at the start of its README.md are malformed: {one_line(error)}") from error
    info = next(iter(infos.values())) if len(infos) == 1 else infos.get(name)
    return _Card(settings=configs.get(name), configs=list(configs), labels=label_names(info and info.features))


def _splits(
    folder: Path, present: Sequence[Path], card: _Card, *, names_the_rest: bool = True
) -> dict[str, list[Path]]:
    """The data files by split. With `names_the_rest`, all are for training if nothing names a split."""
    from datasets.data_files import DEFAULT_PATTERNS_ALL, get_data_patterns, sanitize_patterns

    if card.settings is None:
        raise SpecError("", f"its configurations are {list(card.configs)}", "set config to one of them")
    root = folder / (card.settings.get("data_dir") or "")
    files = [file for file in present if format_of(file) and file.is_relative_to(root) and not file.is_dir()]
    if not files:
        return {}
    declared = card.settings.get("data_files")
    # `datasets` sees only the data files, as empty copies. It would take the pictures in train_images/ for the split.
    with tempfile.TemporaryDirectory() as names:
        stand_ins = {file: Path(names, _plain(str(file.relative_to(root)))) for file in files}
        for stand_in in stand_ins.values():
            stand_in.parent.mkdir(parents=True, exist_ok=True)
            stand_in.touch()
        patterns = sanitize_patterns(declared) if declared else get_data_patterns(names)
        if not declared and patterns == DEFAULT_PATTERNS_ALL and not names_the_rest:
            return {}
        return {
            str(split): list(dict.fromkeys(_matching(globs, names, stand_ins))) for split, globs in patterns.items()
        }


def _plain(name: str) -> str:
    """A name or a pattern in which `datasets` recognises the split, also of Test.csv and of split=test/0.csv."""
    return name.lower().replace("=", "-")


def _matching(patterns: Sequence[str], base: str, stand_ins: Mapping[Path, Path]) -> Iterator[Path]:
    from datasets.data_files import resolve_pattern

    for pattern in patterns:
        if "://" not in pattern:  # a card may name addresses, which are no files of the folder
            with suppress(FileNotFoundError):  # the pattern matches nothing
                found = set(map(Path, resolve_pattern(_plain(pattern), base)))
                yield from (file for file, stand_in in stand_ins.items() if stand_in in found)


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
