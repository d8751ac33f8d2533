"""A small HTTP server from which rollout servers download weights: on rank 0, and on servers that relay them.

It serves one directory, read-only, to clients with the token.
"""

import hmac
import socket
import threading
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

IDLE_SECONDS = 60.0
"""Connections without any traffic for this long are closed."""


class FileServer:
    """Runs in its own threads from creation to `close`.

    Args:
        directory: its files are served as /NAME, those in subdirectories as /DIRECTORY/NAME.
        host: the address to bind; "" for all.
        port: 0 chooses a free one, see `port`.
        token: clients must send it as `Authorization: Bearer TOKEN`.
    """

    def __init__(self, directory: Path, *, host: str, port: int, token: str) -> None:
        root, self.token = directory.resolve(), token

        class Handler(_Handler):
            expected = f"Bearer {token}".encode()
            directory = root

        self._server = (_ServerOfIpv6 if ":" in host else _Server)((host, port), Handler)
        self._thread = threading.Thread(target=self._server.serve_forever, name="weights", daemon=True)
        self._thread.start()

    @property
    def port(self) -> int:
        """The port on which it listens."""
        return int(self._server.server_address[1])

    def close(self) -> None:
        """Stop listening."""
        self._server.shutdown()
        self._server.server_close()
        self._thread.join()


class _Server(ThreadingHTTPServer):
    request_queue_size = 1024  # all servers ask for a shard at the same time; those beyond it would wait for seconds


class _ServerOfIpv6(_Server):
    address_family = socket.AF_INET6


class _Handler(BaseHTTPRequestHandler):
    expected: bytes
    directory: Path
    timeout = IDLE_SECONDS

    def do_GET(self) -> None:
        if not hmac.compare_digest(self.headers.get("Authorization", "").encode(), self.expected):
            self.send_error(HTTPStatus.UNAUTHORIZED)
            return
        path = (self.directory / self.path.lstrip("/")).resolve()
        if not (path.is_relative_to(self.directory) and path.is_file()):
            self.send_error(HTTPStatus.NOT_FOUND)
            return
        with path.open("rb") as file:
            self.send_response(HTTPStatus.OK)
            self.send_header("Content-Type", "application/octet-stream")
            self.send_header("Content-Length", str(path.stat().st_size))
            self.end_headers()
            self.connection.sendfile(file)

    def log_message(self, format: str, *args: object) -> None:
        """Log nothing, because the sync itself reports errors."""
