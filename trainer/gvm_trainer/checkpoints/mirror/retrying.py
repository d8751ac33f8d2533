"""Repeats what uses the mirror, for as long as an outage of its store may last."""

from collections.abc import Awaitable, Callable

from tenacity import AsyncRetrying, RetryCallState, retry_if_exception

from gvm_api.outages import Outage
from gvm_trainer.checkpoints.mirror.bucket import MirrorError


async def retried[T](
    attempt: Callable[[], Awaitable[T]], outage: Outage, *, unless: Callable[[MirrorError], bool] = lambda _: False
) -> T:
    """The result of the first attempt that succeeds. `attempt` is a coroutine function.

    Raises:
        MirrorError: `unless` is true of it.
        OutageError: the store fails until the deadline.
    """

    def pause(state: RetryCallState) -> float:
        error = state.outcome and state.outcome.exception()
        assert isinstance(error, MirrorError), "nothing else is retried"
        return outage.failed(error.cause, error.transient)

    is_worth_it = retry_if_exception(lambda error: isinstance(error, MirrorError) and not unless(error))
    result: T = await AsyncRetrying(retry=is_worth_it, wait=pause)(attempt)
    outage.worked()
    return result
