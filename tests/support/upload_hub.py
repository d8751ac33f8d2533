"""A model hub on the loopback that takes commits, with weights through Git LFS."""

import base64
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import urlparse

TOKEN = "hf_of_the_test"


class UploadHub:
    """Has one repository, whatever its name."""

    def __init__(self) -> None:
        self.created: dict[str, Any] = {}
        self.files: dict[str, bytes] = {}
        self.blobs: dict[str, bytes] = {}
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), _Handler)
        self._server.hub = self
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, args=(0.01,), daemon=True).start()

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()

    def answer(self, path: str, body: bytes) -> Any:
        if path == "/api/repos/create":
            self.created = json.loads(body)
            return {"url": f"{self.url}/{self.created['organization']}/{self.created['name']}"}
        if "/tree/" in path:
            return [{"type": "file", "path": name, "size": len(data), "oid": "0"} for name, data in self.files.items()]
        if "/preupload/" in path:
            names = [file["path"] for file in json.loads(body)["files"]]
            modes = {name: "lfs" if name.endswith(".safetensors") else "regular" for name in names}
            return {"files": [{"path": name, "uploadMode": modes[name], "shouldIgnore": False} for name in names]}
        if path.endswith("/objects/batch"):
            objects = json.loads(body)["objects"]
            return {"objects": [o | {"actions": {"upload": {"href": f"{self.url}/blobs/{o['oid']}"}}} for o in objects]}
        if path.startswith("/blobs/"):
            self.blobs[path.rpartition("/")[2]] = body
        if "/commit/" in path:
            for line in map(json.loads, body.splitlines()):
                self._commit(line["key"], line["value"])
            return {"commitUrl": f"{self.url}/org/name/commit/1", "commitOid": "1"}
        return {}

    def _commit(self, kind: str, entry: dict[str, str]) -> None:
        if kind == "deletedFile":
            del self.files[entry["path"]]
        elif kind != "header":
            self.files[entry["path"]] = (
                base64.b64decode(entry["content"]) if kind == "file" else self.blobs[entry["oid"]]
            )


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        path, body = urlparse(self.path).path, self.rfile.read(int(self.headers.get("Content-Length", 0)))
        may = path.startswith("/blobs/") or self.headers.get("Authorization") == f"Bearer {TOKEN}"
        answer = json.dumps(self.server.hub.answer(path, body) if may else {"error": "Invalid token"}).encode()
        self.send_response(200 if may else 401)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    do_GET = do_PUT = do_POST  # noqa: N815 (the interface)

    def log_message(self, *_: object) -> None:
        """Keep quiet."""
