"""A vLLM server's weight-update routes, over real HTTP."""

import json
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class FakeServer:
    """A vLLM server's weight-update routes over real HTTP; `fail` answers a step with an error or a delay."""

    def __init__(self) -> None:
        self.calls: list[str] = []
        self.bodies: dict[str, Any] = {}
        self.version = "default"
        self.is_open = False
        self.health = 200
        self.nccl_version = 22907
        self.info = {"can_sleep": True, "memory_share": 0.92}
        self.fail: Callable[[str], tuple[int, str] | None] = dict[str, tuple[int, str]]().get
        owner = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                body = {"weight_version": owner.version, "world_size": 2, "nccl_version": owner.nccl_version}
                self._answer(owner.health if self.path == "/health" else 200, json.dumps(body | owner.info))

            def do_POST(self) -> None:
                length = int(self.headers.get("Content-Length", 0))
                body = json.loads(self.rfile.read(length) or b"{}")
                self._answer(*owner.take(self.path.lstrip("/"), body))

            def _answer(self, status: int, text: str) -> None:
                self.send_response(status)
                self.send_header("Content-Length", str(len(text)))
                self.end_headers()
                self.wfile.write(text.encode())

            def log_message(self, format: str, *args: object) -> None:
                pass

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self._server.server_address[1]}"
        self._thread = threading.Thread(target=self._server.serve_forever, args=(0.01,))
        self._thread.start()

    def take(self, path: str, body: dict[str, Any]) -> tuple[int, str]:
        step = path.split("?")[0]
        if step == "update_weights":
            step = body["update_info"].get("stage", step)
        self.calls.append(path if "?" in path else step)
        self.bodies[step] = body
        if failure := self.fail(step):
            self.is_open = False  # as vLLM does
            return failure
        match step:
            case "start_weight_update":
                if self.is_open:
                    return 500, "a weight update is already active"
                self.is_open = True
            case "finish_weight_update":
                if not self.is_open:
                    return 500, "no update is open"
                self.is_open = False
                self.version = body.get("weight_version", self.version)
            case "update_weight_version":
                self.version = body["new_version"]
        return 200, "{}"

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()
        self._thread.join()
