"""Downloads a data set from the Hugging Face hub, at one commit.

`datasets` finds the files of each split. It only parses those that `files` has no reader for, or that have types of
their own. Its imports are inside the functions, because they take seconds and local data does not need them.
"""

import dataclasses
import os
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path, PurePath
from typing import Any

from gvm_api.errors import SpecError
from gvm_api.outages import as_transient
from gvm_api.spec import DataSpec
from gvm_tasks.prompts.cells import Row
from gvm_tasks.prompts.files.arrow import batch_rows
from gvm_tasks.prompts.files.folders import Split, files_of_split, label_names
from gvm_tasks.prompts.files.formats import format_of, one_line

_NO_LAYOUT = {"name", "version", "description", "data_dir", "data_files", "features", "sep", "delimiter"}
"""Settings in a data set's card that do not change how our readers have to parse its files."""
_SEPARATORS = (",", ";", "\t", "|")
_MOST_COLUMNS = 2**12


def newest_commit(data: DataSpec) -> str:
    """The commit of the default branch. If the hub cannot be reached, it is the last one that the cache has seen.

    Raises:
        ValueError: there is no such data set, or the hub fails.
    """
    from huggingface_hub import snapshot_download

    with _explained(data):
        return Path(snapshot_download(data.path, repo_type="dataset", allow_patterns="README.md")).name


class HubData:
    """A configuration of a data set, with all its splits downloaded. If the hub is down, a complete download will do.

    Raises:
        ValueError: it cannot be loaded, here and in all methods. The cause tells whether the hub has failed.
    """

    def __init__(self, data: DataSpec, commit: str) -> None:
        from huggingface_hub import constants

        self._data = data
        folder = Path(constants.HF_HUB_CACHE, f"datasets--{data.path.replace('/', '--')}", "snapshots", commit)
        # A folder in the cache does not show whether it has all files, and a part would pass for the whole.
        is_complete = folder / f".gvm-complete-{data.config or ''}".replace("/", "--")
        with _explained(data):
            try:
                self._open(data.path, commit)
            except Exception as error:  # includes the errors of the hub's HTTP library
                if as_transient(error) is None or not (is_complete.exists() or constants.HF_HUB_OFFLINE):
                    raise
                if not is_complete.exists():
                    _require_all_files(data, folder)
                self._open(str(folder), None)
            else:
                if os.access(folder, os.W_OK):
                    is_complete.touch()

    def _open(self, path: str, commit: str | None) -> None:
        from datasets import DownloadManager, load_dataset_builder

        self._location = {"path": path, "name": self._data.config, "revision": commit}
        self._builder = load_dataset_builder(**self._location)
        if self._builder.config.data_files is None:  # it has fallen back on its own cache, of any commit
            raise ConnectionError("the hub does not answer")
        urls = {str(split): list(files) for split, files in self._builder.config.data_files.items()}
        downloads = DownloadManager().download(urls)
        self.files: Mapping[str, list[Path]] = {split: list(map(Path, files)) for split, files in downloads.items()}

    @property
    def is_text(self) -> bool:
        """Whether its files are JSON or tables that can be read like local ones."""
        return has_plain_text(self._builder, self.split("all").files)

    def split(self, name: str) -> Split:
        """The files of a split. As in `datasets`, `all` stands for every split."""
        every = [file for files in self.files.values() for file in files]
        files = every if name == "all" else files_of_split(self.files, name)
        return Split(files=files, labels=declared_labels(self._builder))

    def rows(self) -> Iterator[Row]:
        """The rows as `datasets` parses them, except that the cells of a table stay text."""
        from datasets import load_dataset_builder

        if self._builder.name != "csv":
            return self.rows_with_guessed_types()
        with _explained(self._data):
            as_text = dict.fromkeys(range(_MOST_COLUMNS), str)
            builder = load_dataset_builder(**self._location, converters=as_text, na_filter=False)
        return self._parsed_by(builder)

    def rows_with_guessed_types(self) -> Iterator[Row]:
        """The rows as `datasets` parses them."""
        return self._parsed_by(self._builder)

    def _parsed_by(self, builder: Any) -> Iterator[Row]:
        with _explained(self._data):
            builder.download_and_prepare()
            dataset = builder.as_dataset(self._data.split)
        tables = dataset.with_format("arrow").iter(batch_size=2**12)
        return batch_rows((batch for table in tables for batch in table.to_batches()), dataset.features.arrow_schema)


def _require_all_files(data: DataSpec, snapshot: Path) -> None:
    """Raise ValueError unless the cache has every file that the hub has listed for this commit."""
    from huggingface_hub import get_cached_repo_tree
    from huggingface_hub.errors import CachedRepoTreeNotFoundError

    fix = f"run hf download {data.path} --repo-type dataset --revision {snapshot.name} with a network"
    try:
        files = get_cached_repo_tree(data.path, repo_type="dataset", revision=snapshot.name)
    except CachedRepoTreeNotFoundError:
        raise ValueError(f"nothing shows that the cache has all its files, so {fix}") from None
    if missing := [file.path for file in files if not (snapshot / file.path).exists()]:
        raise ValueError(f"the cache lacks {missing[0]}, so {fix}") from None


def has_plain_text(builder: Any, files: Iterable[PurePath]) -> bool:
    """Whether a builder of `datasets` has JSON or tables, without a layout that only the data set's card explains."""
    config, usual = builder.config, type(builder.config)()
    names = {field.name for field in dataclasses.fields(config)} - _NO_LAYOUT
    has_layout = any(getattr(config, name) != getattr(usual, name) for name in names)
    is_text = builder.name == "json" or (builder.name == "csv" and config.sep in _SEPARATORS)
    return is_text and not has_layout and all(map(format_of, files))


def declared_labels(builder: Any) -> dict[str, list[str]]:
    """The names of class labels by column, as the data set's card declares them."""
    return label_names(builder.info.features)


@contextmanager
def _explained(data: DataSpec) -> Iterator[None]:
    try:
        yield
    except Exception as error:  # includes errors of its HTTP library, and StopIteration for a file without rows
        raise SpecError(
            "",
            f"{data.path!r} (config {data.config}, split {data.split or None}) does not exist here and cannot be "
            f"loaded from the Hugging Face hub: {one_line(error.__cause__ or error)}",
            "check path, config, split and, for a hub ID, HF_TOKEN and the network",
        ) from error
