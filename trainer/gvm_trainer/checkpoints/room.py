"""How much room a run's checkpoints take, and whether its volume has that much."""

import errno
import math
import shutil
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from gvm_api.paths import with_value
from gvm_api.spec import JobSpec
from gvm_api.wording import counted
from gvm_runs.directory import RunDirectory
from gvm_runs.disk.storage import StorageError, folder_bytes, format_size
from gvm_runs.figures.cadence import USUAL_INTERVAL, shortest_checkpoint_interval

_STATE_BYTES = 12
"""Per trained parameter: its master weight and Adam's two moments."""
_MARGIN = 1.1
"""For samples, records and the file system itself."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Sizes:
    """The sizes of what a run saves."""

    model_bytes: int
    checkpoint_bytes: int

    @classmethod
    def of(cls, spec: JobSpec, num_parameters: int, num_trained: int, *, is_bfloat16: bool) -> Self:
        """The sizes for a model with this many parameters."""
        value_bytes, lora = 2 if is_bfloat16 else 4, spec.model.lora
        model = value_bytes * (num_trained if lora is not None and lora.export == "adapter" else num_parameters)
        state = (_STATE_BYTES + value_bytes * spec.saves_reference) * num_trained
        return cls(model_bytes=model, checkpoint_bytes=model + state)


def peak_bytes(spec: JobSpec, sizes: Sizes, saved: Collection[int] = ()) -> int:
    """The most that checkpoints and final model take at once, in a run that has `saved` these iterations so far.

    A new run needs room for all that it may keep. One that has checkpoints only needs room for those that it is
    certain to keep, because it is better to let it try than to strand it.
    """
    storage, last = spec.storage, spec.algorithm.max_iterations
    done, most = (max(saved), storage.keep_last + 1) if saved else (0, spec.max_checkpoints)
    periods = [(storage.checkpoint_every_iterations or USUAL_INTERVAL) if saved else shortest_checkpoint_interval(spec)]
    if not saved and spec.evaluation.datasets:  # a new best score gets a checkpoint
        periods.append(spec.evaluation.every_iterations or USUAL_INTERVAL)
    due = {at for period in periods for at in range(last - last % period, done, -period)[:most]}
    due |= {last} if last > done else set()
    num_written = len(due) + (len(saved) or spec.sft is not None)
    return min(num_written * sizes.checkpoint_bytes + sizes.model_bytes, most * sizes.checkpoint_bytes)


def check_room(spec: JobSpec, sizes: Sizes, run_dir: Path) -> None:
    """Check that the volume can hold the run's checkpoints. Those that it has count as room.

    Raises:
        StorageError: it cannot.
    """
    saved, usage = RunDirectory(run_dir).find_checkpoints(), shutil.disk_usage(run_dir)
    needed, taken = peak_bytes(spec, sizes, saved), sum(map(folder_bytes, saved.values()))
    if needed <= usage.free + taken or not usage.total:  # mounts of object stores may report no size
        return
    checkpoints = counted(needed // sizes.checkpoint_bytes, "checkpoint")
    fewest = with_value(spec, "storage.keepLast", 1)
    fewer = "set spec.storage.keepLast: 1, " if peak_bytes(fewest, sizes, saved) <= usage.free + taken else ""
    size = math.ceil(_MARGIN * (usage.used - taken + needed) / 2**30)
    in_cluster = f"raise the claim's request to {size}Gi with kubectl edit pvc"
    if not (saved or spec.storage.existing_claim or spec.storage.volume):
        in_cluster += f", or create job and claim anew with spec.storage.size: {math.ceil(_MARGIN * needed / 2**30)}Gi"
    raise StorageError(
        errno.ENOSPC,
        f"spec.storage: the run needs {format_size(needed)} for {checkpoints} of {format_size(sizes.checkpoint_bytes)} "
        f"and its model, but {run_dir.absolute()} has room for {format_size(usage.free + taken)}; {fewer}free some "
        f"space or use a larger disk. In a cluster, {in_cluster}",
    )
