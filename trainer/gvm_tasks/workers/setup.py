"""Waits for a service that users' code needs while it is imported or constructed, such as a sandbox or the hub."""

import asyncio
from collections.abc import Awaitable, Callable

from gvm_api.outages import Outage
from gvm_tasks.workers.text import CallError
from gvm_tasks.workers.worker import LoadError


async def when_available[T](set_up: Callable[[], Awaitable[T]], outage: Outage) -> T:
    """The result of `set_up`, which starts workers. It is repeated while a network fails, if it has worked before.

    Raises:
        ValueError: the code cannot be used.
        OutageError: the outage has lasted until the deadline.
    """
    while True:
        try:
            result = await set_up()
        except ValueError as error:
            failure = error.failure if isinstance(error, LoadError) else error.__cause__
            if not (outage.has_worked and isinstance(failure, CallError) and (failure.is_timeout or failure.transient)):
                raise
            await asyncio.sleep(outage.failed(str(error), failure.transient))
        else:
            outage.worked()
            return result
