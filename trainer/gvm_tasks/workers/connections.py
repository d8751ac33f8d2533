"""Notices whether the code in a worker connects to a server, whose calls may cost money."""

import socket
import sys
import threading
from typing import Any

_CONNECTED = threading.Event()


def watch() -> None:
    """Watch Python's sockets for the rest of this process."""
    sys.addaudithook(_note)


def has_connected() -> bool:
    """Whether a connection was attempted since `watch`."""
    return _CONNECTED.is_set()


def _note(event: str, arguments: tuple[Any, ...]) -> None:
    is_tcp = event == "socket.connect" and arguments[0].family != socket.AF_UNIX
    if is_tcp or (event == "import" and arguments[0] == "grpc"):  # which has sockets of its own
        _CONNECTED.set()
