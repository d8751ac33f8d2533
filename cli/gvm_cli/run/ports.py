"""TCP ports on the loopback interface: which are free, and reserving them for a run."""

import errno
import os
import random
import socket

_HOST = "127.0.0.1"
_PORTS = range(20000, 30000)
"""Below the ports for outgoing connections, because a port has to stay free while its server restarts."""


class Reservation:
    """Ports that no other run on this machine chooses, until they are released or this process ends.

    A port that is merely free is not enough. vLLM listens half a minute after its port was chosen, and a run that
    starts meanwhile would find the same port free.
    """

    def __init__(self) -> None:
        self._descriptors: list[int] = []

    def take(self, port: int) -> bool:
        """Reserve the port, and return whether it could be had."""
        # The lock is a name among Linux's abstract sockets. Like a port, it is shared by all users of a network
        # namespace, and even a killed process leaves nothing behind.
        with socket.socket(socket.AF_UNIX) as lock:
            try:
                lock.bind(f"\0gvm-port-{port}")
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
                return False
            if not is_free(port):
                return False
            self._descriptors.append(lock.detach())
        return True

    def take_any(self) -> int:
        """Reserve a free port."""
        for port in random.SystemRandom().sample(_PORTS, len(_PORTS)):
            if self.take(port):
                return port
        raise OSError(errno.EADDRINUSE, f"all ports from {_PORTS[0]} to {_PORTS[-1]} are in use")

    def release(self) -> None:
        """Let others choose these ports again."""
        while self._descriptors:
            os.close(self._descriptors.pop())


def free_ports(num_ports: int) -> list[int]:
    """Free ports, which stay reserved until this process ends."""
    reservation = Reservation()
    return [reservation.take_any() for _ in range(num_ports)]


def is_free(port: int) -> bool:
    """Whether a server could listen on the port. Recently closed connections do not count, as for real servers."""
    with socket.socket() as candidate:
        candidate.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            candidate.bind((_HOST, port))
        except OSError:
            return False
    return True
