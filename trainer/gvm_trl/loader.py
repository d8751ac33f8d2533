"""A data loader that chooses each batch's rows at the moment when the trainer asks for the batch.

TRL's own loader reads ahead, so it would choose before the latest rewards are known, and be ahead of each checkpoint.
"""

from collections.abc import Callable, Iterator
from functools import cache
from typing import Any, Self

from accelerate.data_loader import DataLoaderDispatcher, DataLoaderShard  # type: ignore[import-untyped]  # no hints
from torch.utils.data import DataLoader

from gvm_trl.row_identity import NumberedRows

Choose = Callable[[], list[int]]
"""Returns the row numbers of this process's next batch."""


class ChoosingLoader(DataLoader[Any]):
    """Takes the place of `loader`, with its data set, its collator and its number of batches in an epoch.

    Args:
        num_repeats: how many steps in a row get the same batch. TRL generates at the first of them.
    """

    def __init__(self, loader: DataLoader[Any], choose: Choose, *, num_batches: int, num_repeats: int) -> None:
        loader = getattr(loader, "base_dataloader", loader)
        batches: Any = _Batches(choose, num_batches, num_repeats)
        super().__init__(NumberedRows(loader.dataset), batch_sampler=batches, collate_fn=loader.collate_fn)

    @property
    def base_dataloader(self) -> Self:
        """As in accelerate's loaders, where subclasses replace the collator."""
        return self

    def set_epoch(self, epoch: int) -> None:
        """As in accelerate's loaders. The choice does not depend on the epoch."""


def is_replaceable(loader: object) -> bool:
    """Whether a loader's batches come from its data set and its collator alone."""
    plain = (DataLoader.__iter__, DataLoaderShard.__iter__, DataLoaderDispatcher.__iter__)
    return isinstance(loader, DataLoader) and type(loader).__iter__ in plain and loader.batch_sampler is not None


class _Batch:
    """Row numbers that are only chosen when they are read, which the batches that a resumed run skips never are."""

    def __init__(self, choose: Choose) -> None:
        self._rows = cache(choose)

    def __iter__(self) -> Iterator[int]:
        return iter(self._rows())


class _Batches:
    def __init__(self, choose: Choose, num_batches: int, num_repeats: int) -> None:
        self._choose, self._num_batches, self._num_repeats = choose, num_batches, num_repeats

    def __len__(self) -> int:
        return self._num_batches

    def __iter__(self) -> Iterator[_Batch]:
        for first in range(0, self._num_batches, self._num_repeats):
            yield from [_Batch(self._choose)] * min(self._num_repeats, self._num_batches - first)
