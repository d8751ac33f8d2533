"""The first rows and the size of a data set on the hub, without downloading all of it."""

import logging
import multiprocessing
import time
from typing import NamedTuple

from gvm_api.spec import DataSpec
from gvm_trainer.prompts.cells import Row
from gvm_trainer.prompts.files.arrow import batch_rows
from gvm_trainer.prompts.files.formats import one_line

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
    with multiprocessing.Pool(1) as pool:
        try:
            return pool.apply_async(_stream, (data, max_rows)).get(_DEADLINE_SECONDS)
        except multiprocessing.TimeoutError as error:
            raise ValueError(f"the hub took longer than {_DEADLINE_SECONDS:g} s") from error


def _stream(data: DataSpec, max_rows: int) -> HubPreview:
    stop_at = time.monotonic() + _DEADLINE_SECONDS / 2
    logging.disable(logging.WARNING)  # the hub's client logs every attempt
    try:
        from datasets import load_dataset

        dataset = load_dataset(data.path, name=data.config, split=data.split, streaming=True)
        schema = dataset.features.arrow_schema if dataset.features else None
        rows: list[Row] = []
        num_bytes = 0
        for table in dataset.with_format("arrow").iter(_BATCH_ROWS):
            rows += batch_rows(table.to_batches(), schema or table.schema)
            num_bytes += table.nbytes
            if len(rows) >= max_rows or num_bytes > _MAX_BYTES or time.monotonic() > stop_at:
                split = (dataset.info.splits or {}).get(data.split)
                return HubPreview(rows, split.num_examples or None if split else None)
    except Exception as error:  # noqa: BLE001 - there are many kinds, and not all of them can be pickled
        if type(error) is ValueError and (configs := _configs_to_choose_from(data)):
            fault = f"has no configuration {data.config!r}" if data.config else "has several configurations"
            listed = ", ".join(configs[:_MAX_CONFIGS]) + ", …" * (len(configs) > _MAX_CONFIGS)
            raise UnknownConfigError(f"{data.path} {fault}; give --dataset-config with one of {listed}") from None
        raise ValueError(one_line(error)[:300]) from None
    if not rows:
        raise ValueError("it has no rows")
    return HubPreview(rows, len(rows))


def _configs_to_choose_from(data: DataSpec) -> list[str]:
    """The data set's configurations if `data` selects none of them. Empty if it does, or if the hub does not tell."""
    from datasets import get_dataset_config_names, get_dataset_default_config_name

    try:
        configs: list[str] = get_dataset_config_names(data.path)
        return [] if (data.config or get_dataset_default_config_name(data.path)) in configs else configs
    except Exception:  # noqa: BLE001 - the caller reports why the data set cannot be read
        return []
