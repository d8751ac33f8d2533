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


class FileServer(ThreadingHTTPServer):
    """Runs in its own threads from creation to `close`.

    Args:
        directory: its files are served as /NAME, those in subdirectories as /DIRECTORY/NAME.
        host: the address to bind; "" for all.
        port: 0 chooses a free one, see `port`.
        token: clients must send it as `Authorization: Bearer TOKEN`.
    """

    request_queue_size = 1024  # all servers ask for a shard at the same time; those beyond it would wait for seconds

    def __init__(self, directory: Path, *, host: str, port: int, token: str) -> None:
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        super().__init__((host, port), _Handler)
        self.directory, self.token, self.port = directory.resolve(), token, self.server_port
        self._thread = threading.Thread(target=self.serve_forever, name="weights", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Stop listening."""
        self.shutdown()
        self.server_close()
        self._thread.join()


class _Handler(BaseHTTPRequestHandler):
    server: FileServer
    timeout = IDLE_SECONDS

    def do_GET(self) -> None:
        expected = f"Bearer {self.server.token}".encode()
        if not hmac.compare_digest(self.headers.get("Authorization", "").encode(), expected):
            self.send_error(HTTPStatus.UNAUTHORIZED)
            return
        path = (self.server.directory / self.path.lstrip("/")).resolve()
        if not (path.is_relative_to(self.server.directory) and path.is_file()):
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
