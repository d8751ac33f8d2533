"""The first rows and the size of a data set on the hub, without downloading all of it."""

import itertools
import logging
import multiprocessing
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from gvm_api.spec import DataSpec
from gvm_tasks.prompts.cells import Row
from gvm_tasks.prompts.files.arrow import batch_rows, with_label_names
from gvm_tasks.prompts.files.formats import one_line, read_file
from gvm_tasks.prompts.hub_rows import declared_labels, has_plain_text

_DEADLINE_SECONDS = 60.0
_MAX_CONFIGS = 20
_BATCH_ROWS, _MAX_BYTES = 100, 2**27


class UnknownConfigError(ValueError):
    """The data set exists, but its configuration is wrong, or has to be chosen."""


class HubPreview(NamedTuple):
    """The start of a split."""

    rows: list[Row]
    num_rows: int | None
    """Number of rows in the whole split. None if it has more than were read, and its card does not say how many."""


def preview(data: DataSpec, *, max_rows: int) -> HubPreview:
    """Stream the split in a process of its own, because `datasets` has no deadline and leaves threads behind.

    Raises:
        UnknownConfigError: the message lists the configurations.
        ValueError: it cannot be read. The message is the cause.
    """
    with multiprocessing.get_context("fork").Pool(1) as pool:
        try:
            return pool.apply_async(_stream, (data, max_rows)).get(_DEADLINE_SECONDS)
        except multiprocessing.TimeoutError as error:
            raise ValueError(f"the hub took longer than {_DEADLINE_SECONDS:g} s") from error


def _stream(data: DataSpec, max_rows: int) -> HubPreview:
    stop_at = time.monotonic() + _DEADLINE_SECONDS / 2
    logging.disable(logging.WARNING)  # the hub's client logs every attempt
    try:
        from datasets import load_dataset_builder

        builder = load_dataset_builder(data.path, name=data.config)
        rows: list[Row] = []
        num_bytes = 0
        for batch, size in _batches(builder, data):
            rows += batch
            num_bytes += size
            if len(rows) >= max_rows or num_bytes > _MAX_BYTES or time.monotonic() > stop_at:
                split = (builder.info.splits or {}).get(data.split)
                return HubPreview(rows, split.num_examples or None if split else None)
    except Exception as error:  # this process ends here; there are many kinds, and not all of them can be pickled
        if type(error) is ValueError and (configs := _configs_to_choose_from(data)):
            fault = f"has no configuration {data.config!r}" if data.config else "has several configurations"
            listed = ", ".join(configs[:_MAX_CONFIGS]) + ", …" * (len(configs) > _MAX_CONFIGS)
            raise UnknownConfigError(f"{data.path} {fault}; give --dataset-config with one of {listed}") from error
        raise ValueError(one_line(error)[:300]) from error
    if not rows:
        raise ValueError("it has no rows")
    return HubPreview(rows, len(rows))


def _batches(builder: Any, data: DataSpec) -> Iterator[tuple[list[Row], int]]:
    """The split's rows as the learner reads them, a few at a time, and about how many bytes they have."""
    from datasets.utils.file_utils import xopen

    urls = builder.config.data_files.get(data.split, ())
    if urls and has_plain_text(builder, map(Path, urls)):
        labels, columns = declared_labels(builder), (data.prompt_field, data.answer_field)
        for url in urls:
            rows = read_file(Path(url), columns=columns, remote=partial(xopen, url, "rb"))
            while batch := [with_label_names(row, labels) for row in itertools.islice(rows, _BATCH_ROWS)]:
                yield batch, len(str(batch))
        return
    dataset = builder.as_streaming_dataset(data.split)
    schema = dataset.features.arrow_schema if dataset.features else None
    for table in dataset.with_format("arrow").iter(_BATCH_ROWS):
        yield list(batch_rows(table.to_batches(), schema or table.schema)), table.nbytes


def _configs_to_choose_from(data: DataSpec) -> list[str]:
    """The data set's configurations if `data` selects none of them. Empty if it does, or if the hub does not tell."""
    from datasets import get_dataset_config_names, get_dataset_default_config_name

    try:
        configs: list[str] = get_dataset_config_names(data.path)
        return [] if (data.config or get_dataset_default_config_name(data.path)) in configs else configs
    except Exception:  # noqa: BLE001 - the caller reports why the data set cannot be read
        return []
