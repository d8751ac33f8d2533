"""Counts a job's rows without tokenising them, so prompts that are too long count too."""

from gvm_api.spec import DataSpec, JobSpec


def training_sizes(spec: JobSpec, *, asks_hub: bool) -> list[int | None]:
    """The rows of each training set that are not held out. None for a set whose size is not known here."""
    counts = enumerate(_num_rows(data, asks_hub=asks_hub) for data in spec.dataset.sets)
    return [None if count is None else max(count - _num_held_out(spec, at, count), 0) for at, count in counts]


def held_out_size(spec: JobSpec) -> int | None:
    """The mean number of rows of the evaluation sets that do not state one. None unless some are on this machine."""
    from gvm_tasks.prompts.evaluation_sets import usual_hold_out  # it loads pyarrow

    sizes = []
    for data in (data for data in spec.evaluation.datasets if not (data.hold_out or data.limit)):
        if num_rows := _num_rows(data.located(spec.dataset), asks_hub=False):
            source = data.source_in(spec.dataset) or 0
            sizes.append(usual_hold_out(spec, source, num_rows) if data.is_from_training else num_rows)
    return round(sum(sizes) / len(sizes)) if sizes else None


def _num_held_out(spec: JobSpec, at: int, num_rows: int) -> int:
    from gvm_tasks.prompts.evaluation_sets import usual_hold_out  # it loads pyarrow

    training, total = spec.dataset.sets[at], 0
    for stated in spec.evaluation.datasets:
        data = stated.located(spec.dataset)
        if (data.path, data.config, data.split or training.split) == (training.path, training.config, training.split):
            total += data.hold_out or (usual_hold_out(spec, at, num_rows) if stated.is_from_training else 0)
    return total


def _num_rows(data: DataSpec, *, asks_hub: bool) -> int | None:
    # Imported here, so that the help of commands does not have to wait for pyarrow.
    from gvm_checks.hub_data import preview
    from gvm_tasks.prompts.file_checks import is_here
    from gvm_tasks.prompts.rows import is_missing, open_rows

    try:
        if is_here(data):
            return len(open_rows(data, field="spec.dataset").rows)
        total = preview(data, max_rows=1).num_rows if asks_hub and not is_missing(data) else None
    except ValueError, ModuleNotFoundError:  # the caller then says that the size is not known
        total = None
    return min(filter(None, (total, data.limit)), default=None)
