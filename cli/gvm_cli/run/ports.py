"""TCP ports on the loopback interface, and which of them are free."""

import random
import socket

_HOST = "127.0.0.1"
_FIRST, _LAST = 20000, 29999
"""Below the ports for outgoing connections, because a port has to stay free while its server restarts."""


def free_ports(num_ports: int) -> list[int]:
    """TCP ports that are currently free."""
    ports: list[int] = []
    for port in random.sample(range(_FIRST, _LAST + 1), _LAST + 1 - _FIRST):
        if len(ports) == num_ports:
            break
        if is_free(port):
            ports.append(port)
    assert len(ports) == num_ports, f"nearly all ports from {_FIRST} to {_LAST} are in use"
    return ports


def is_free(port: int) -> bool:
    """Whether a server could listen on the port. Recently closed connections do not count, as for real servers."""
    with socket.socket() as candidate:
        candidate.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            candidate.bind((_HOST, port))
        except OSError:
            return False
    return True
