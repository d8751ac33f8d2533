"""Counts a job's training rows without tokenising them, so prompts that are too long count too."""

from gvm_api.spec import DataSpec, JobSpec


def training_sizes(spec: JobSpec, *, asks_hub: bool) -> list[int | None]:
    """The rows of each training set that are not held out. None for a set whose size is not known here."""
    counts = [(_num_rows(data, asks_hub=asks_hub), _num_held_out(spec, data)) for data in spec.dataset.sets]
    return [None if num_rows is None else max(num_rows - num_held_out, 0) for num_rows, num_held_out in counts]


def _num_held_out(spec: JobSpec, training: DataSpec) -> int:
    source = training.path, training.config, training.split
    sets = [data.located(spec.dataset) for data in spec.evaluation.datasets]
    return sum(data.hold_out or 0 for data in sets if (data.path, data.config, data.split or training.split) == source)


def _num_rows(data: DataSpec, *, asks_hub: bool) -> int | None:
    # Imported here, so that the help of commands does not have to wait for pyarrow.
    from gvm_cli.checks.hub_data import preview
    from gvm_trainer.prompts.file_checks import is_here
    from gvm_trainer.prompts.rows import is_missing, open_rows

    try:
        if is_here(data):
            return len(open_rows(data, field="spec.dataset").rows)
        total = preview(data, max_rows=1).num_rows if asks_hub and not is_missing(data) else None
    except ValueError:  # the caller then says that the size is not known
        total = None
    return min(filter(None, (total, data.limit)), default=None)
