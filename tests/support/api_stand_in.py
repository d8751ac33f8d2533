"""An API server for tests that also play the scheduler and the kubelet, which a real control plane lacks."""

import json
import re
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

Answer = Callable[[str, str, str, Any], Any]
"""Gets method, resource, name and body. Returns an object, a list, a text, None for 404, or a code with a message."""


@contextmanager
def api_server(answer: Answer, folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Serve all namespaces alike, and set KUBECONFIG, whose namespace is `research`."""

    class Handler(BaseHTTPRequestHandler):
        def respond(self) -> None:
            resource, _, name = re.sub(".*?/namespaces/[^/]+/", "", urlsplit(self.path).path).partition("/")
            body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null")
            code, content = 200, answer(self.command, resource, name, body)
            if content is None:
                code, content = 404, {"message": f"{resource} {name} not found"}
            elif isinstance(content, tuple):
                code, content = content[0], {"message": content[1]} if content[1] else "404 page not found"
            elif isinstance(content, list):
                content = {"apiVersion": "v1", "metadata": {"resourceVersion": "1"}, "items": content}
            self.send_response(code)
            self.end_headers()
            self.wfile.write((content if isinstance(content, str) else json.dumps(content)).encode())

        do_GET = do_POST = do_PATCH = do_DELETE = respond  # noqa: N815

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        config = {
            "current-context": "tests",
            "contexts": [{"name": "tests", "context": {"cluster": "tests", "namespace": "research"}}],
            "clusters": [{"name": "tests", "cluster": {"server": f"http://127.0.0.1:{server.server_port}"}}],
        }
        (folder / "kubeconfig").write_text(json.dumps(config))
        monkeypatch.setenv("KUBECONFIG", str(folder / "kubeconfig"))
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
