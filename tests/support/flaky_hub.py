"""A Hugging Face hub on the loopback that refuses or cuts off the files that a test names."""

import hashlib
import json
import os
import threading
import time
from collections import Counter
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, unquote, urlparse

import pytest

CUT = "cut"


class FlakyHub:
    """Serves folders as the commits of org/model, a model and a data set. The last one is the default branch."""

    def __init__(self) -> None:
        self.commits: dict[str, Path] = {}
        self.faults: dict[str, int | str] = {}
        """An HTTP status or CUT, by file name. "api" stands for all listings."""
        self.fault_headers: dict[str, str] = {}
        self.downloads: Counter[str] = Counter()
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), _Handler)
        self._server.hub = self
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, args=(0.01,), daemon=True).start()

    def publish(self, folder: Path) -> str:
        commit = f"{len(self.commits) + 1:040x}"
        self.commits[commit] = folder
        return commit

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()


@pytest.fixture
def empty_hub(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[FlakyHub]:
    """The hub of this process's clients, which have empty caches and do not pause."""
    hub = FlakyHub()
    monkeypatch.setattr(os, "environ", {**os.environ, "NO_PROXY": "127.0.0.1", "no_proxy": "127.0.0.1"})
    monkeypatch.setattr("huggingface_hub.hf_api.api.endpoint", hub.url)
    files = hub.url + "/{repo_id}/resolve/{revision}/{filename}"
    monkeypatch.setattr("huggingface_hub.constants.ENDPOINT", hub.url)
    monkeypatch.setattr("huggingface_hub.constants.HUGGINGFACE_CO_URL_TEMPLATE", files)
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", False)
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_DISABLE_IMPLICIT_TOKEN", True)
    monkeypatch.setattr(time, "sleep", lambda _: None)
    yield hub
    hub.close()


@pytest.fixture
def data_hub(empty_hub: FlakyHub, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FlakyHub:
    """`empty_hub`, also for `datasets`."""
    settings = {
        "HF_ENDPOINT": empty_hub.url,
        "HF_DATASETS_CACHE": tmp_path / "datasets",
        "DOWNLOADED_DATASETS_PATH": tmp_path / "datasets/downloads",
        "HF_HUB_OFFLINE": False,
        "HF_UPDATE_DOWNLOAD_COUNTS": False,
        "USE_PARQUET_EXPORT": False,  # from another host
    }
    for name, value in settings.items():
        monkeypatch.setattr(f"datasets.config.{name}", value)
    return empty_hub


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        hub, path = self.server.hub, unquote(urlparse(self.path).path)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        commit = next((each for each in hub.commits if each in path), list(hub.commits)[-1])
        files = {file.name: file.read_bytes() for file in hub.commits[commit].iterdir()}
        name = "api" if path.startswith("/api/") else path.rpartition("/")[2]
        fault, headers = hub.faults.get(name), {"X-Repo-Commit": commit}
        if "/org/model" not in path:
            self._answer(404, b"", {"X-Error-Code": "RepoNotFound"})
        elif isinstance(fault, int):
            self._answer(fault, b"", hub.fault_headers)
        elif "/tree/" in path or "/paths-info/" in path:
            asked = (json.loads(body) if body[:1] == b"{" else parse_qs(body.decode())).get("paths", files)
            entries = [
                {"type": "file", "path": n, "size": len(b), "oid": _hash(b)} for n, b in files.items() if n in asked
            ]
            self._answer(200, json.dumps(entries).encode(), headers)
        elif name == "api":
            siblings = [{"rfilename": n, "size": len(b) if "blobs" in self.path else None} for n, b in files.items()]
            info = {"id": "org/model", "sha": commit, "siblings": siblings}
            self._answer(200, json.dumps(info).encode(), headers)
        elif name not in files:
            self._answer(404, b"", headers | {"X-Error-Code": "EntryNotFound"})
        else:
            hub.downloads[name] += self.command == "GET"
            self._answer(200, files[name], headers | {"ETag": f'"{_hash(files[name])}"'}, is_cut=fault == CUT)

    do_HEAD = do_POST = do_GET  # noqa: N815 (named by http.server)

    def _answer(self, status: int, body: bytes, headers: dict[str, str], *, is_cut: bool = False) -> None:
        self.send_response(status)
        for name, value in {"Content-Length": str(len(body)), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD" and not is_cut:
            self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


def _hash(content: bytes) -> str:
    return hashlib.sha1(content).hexdigest()
