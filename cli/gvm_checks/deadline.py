"""Waits a limited time for a call that cannot be interrupted, such as one to a stuck GPU or a silent hub."""

import threading
from collections.abc import Callable
from concurrent.futures import Future


def call_within[Result](seconds: float, function: Callable[[], Result]) -> Result:
    """The function's result or error. After a TimeoutError it goes on, but does not keep the process alive."""
    result: Future[Result] = Future()

    def call() -> None:
        try:
            result.set_result(function())
        except Exception as error:  # noqa: BLE001 - the waiting thread raises it
            result.set_exception(error)

    threading.Thread(target=call, daemon=True).start()
    return result.result(seconds)
