"""Waits for other processes to answer, and says what is missing meanwhile."""

import asyncio
import logging
from collections.abc import Awaitable, Callable

from gvm_api.env import NOT_READY

logger = logging.getLogger(__name__)

_POLL_SECONDS = 0.25


async def wait_for(
    trouble: Callable[[], Awaitable[str]], timeout_seconds: float, failure: type[Exception] = TimeoutError
) -> None:
    """Call `trouble` until it returns an empty string, and log whenever it changes.

    Raises `failure` with the last trouble if this takes longer than `timeout_seconds`.
    """
    cause = "nobody has been contacted yet"
    try:
        async with asyncio.timeout(timeout_seconds):
            while latest := await trouble():
                if latest != cause:
                    cause = latest
                    logger.info("%swaiting for %s", NOT_READY, cause)
                await asyncio.sleep(_POLL_SECONDS)
    except TimeoutError as error:
        raise failure(f"not ready after {timeout_seconds:g} s: {cause}") from error
