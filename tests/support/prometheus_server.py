"""A real Prometheus that scrapes every second."""

import contextlib
import json
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx2

from gvm_cli.run.ports import free_ports


class PrometheusServer:
    """A Prometheus with its data in a folder."""

    def __init__(self, folder: Path, scrape_configs: list[dict[str, Any]], port: int, *flags: str) -> None:
        self.url, self.folder = f"http://127.0.0.1:{port}", folder
        config = folder / "prometheus.json"  # which is YAML, too
        every_second = {"scrape_interval": "1s", "scrape_timeout": "1s"}
        config.write_text(json.dumps({"global": every_second, "scrape_configs": scrape_configs}))
        self._command = [
            "prometheus",
            f"--config.file={config}",
            f"--storage.tsdb.path={folder / 'data'}",
            f"--web.listen-address=127.0.0.1:{port}",
            *flags,
        ]
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        with (self.folder / "prometheus.log").open("wb") as log:
            self._process = subprocess.Popen(self._command, stdout=log, stderr=log)
        deadline = time.monotonic() + 30
        while not self._is_ready():
            assert self._process.poll() is None, (self.folder / "prometheus.log").read_text()
            assert time.monotonic() < deadline, "Prometheus is not ready in time"
            time.sleep(0.1)

    def stop(self) -> None:
        if self._process is not None:
            self._process.terminate()
            self._process.wait(timeout=30)

    def ask(self, path: str, **parameters: Any) -> Any:
        """`data` of an answer of the API, such as of `query_range`."""
        answer = httpx2.get(f"{self.url}/api/v1/{path}", params=parameters, timeout=30)
        assert answer.status_code == 200, f"{parameters}: {answer.text}"
        return answer.json()["data"]

    def _is_ready(self) -> bool:
        with contextlib.suppress(httpx2.HTTPError):
            return httpx2.get(f"{self.url}/-/ready", timeout=2).status_code == 200
        return False


@contextlib.contextmanager
def running_prometheus(folder: Path, scrape_configs: list[dict[str, Any]], *flags: str) -> Iterator[PrometheusServer]:
    server = PrometheusServer(folder, scrape_configs, free_ports(1)[0], *flags)
    try:
        server.start()
        yield server
    finally:
        server.stop()
