"""Keeps what was computed from an iteration's prompts ahead of its plan."""

from collections.abc import Callable, Sequence

from gvm_tasks.datatypes.prompt import Prompt

type Compute[Result] = Callable[[Sequence[Prompt]], Result]


class Anticipated[Result]:
    """A function of a list of prompts that remembers its result for the latest list, by identity.

    `compute` may be pickled and called in another process, so it should refer to little, and must change nothing.
    """

    def __init__(self, compute: Compute[Result]) -> None:
        self.compute = compute
        self._latest: tuple[Sequence[Prompt], Result] | None = None

    def __call__(self, prompts: Sequence[Prompt]) -> Result:
        """The result. Another thread may be asking for other prompts."""
        latest = self._latest
        if latest is None or latest[0] is not prompts:
            latest = self._latest = prompts, self.compute(prompts)
        return latest[1]

    def remember(self, prompts: Sequence[Prompt], result: Result) -> None:
        """Take a result that was computed elsewhere."""
        self._latest = prompts, result
