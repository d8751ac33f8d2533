"""Keeps what was computed from an iteration's prompts ahead of its plan, see `Schedule.anticipate`."""

from collections.abc import Callable, Sequence
from typing import Generic, TypeVar

from gvm_trainer.datatypes.prompt import Prompt

Result = TypeVar("Result")


class Anticipated(Generic[Result]):
    """A function of a list of prompts that remembers its result for the latest list, by identity."""

    def __init__(self, compute: Callable[[Sequence[Prompt]], Result]) -> None:
        self._compute = compute
        self._latest: tuple[Sequence[Prompt], Result] | None = None

    def __call__(self, prompts: Sequence[Prompt]) -> Result:
        """The result. Another thread may be asking for other prompts."""
        latest = self._latest
        if latest is None or latest[0] is not prompts:
            latest = self._latest = prompts, self._compute(prompts)
        return latest[1]
