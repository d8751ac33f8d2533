"""The servers' endpoint that downloads shards ahead of an update, with the learner's real file server.

Cases: workers find what was prefetched; only their link is kept; leftovers of a dead learner go; failures and bad
requests by name; everything else passes through.
"""

import asyncio
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx2
import pytest
import torch
from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Route

from gvm_host.file_server import FileServer
from gvm_trainer.weight_sync.shards import Shard, Staging, write_shards
from gvm_vllm.prefetch import PATH, PrefetchEndpoint
from gvm_vllm.shards import HttpSource, Spool, WeightsRejectedError, delete_abandoned, stop_sharing
from gvm_vllm.shards import Shard as Announced

SOURCE = {"token": "sesame", "timeout_seconds": 5, "attempts": 1}


@pytest.fixture
def learner(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[FileServer]:
    (tmp_path / "served").mkdir()
    (tmp_path / "server").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "server"))
    server = FileServer(tmp_path / "served", host="127.0.0.1", port=0, token="sesame")
    yield server
    server.close()


def test_what_killed_processes_left_is_deleted_at_the_next_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    code = "import os; from gvm_vllm.shards import Spool; spool = Spool(); print(spool.name, flush=True); os._exit(1)"
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    killed = subprocess.run([sys.executable, "-c", code], env=environment, capture_output=True, text=True, check=False)
    left = Path(killed.stdout.strip())
    (left / "shard").write_text("weights")
    with Spool() as used:
        assert left.exists()
        delete_abandoned()
        assert (left.exists(), Path(used).exists()) == (False, True)


def announce(learner: FileServer, folder: Path, version: int) -> tuple[Shard, dict[str, Any]]:
    (shard,) = write_shards(
        folder / "served" / str(version), [("w", torch.full((4,), float(version)))], staging=Staging()
    )
    announced = shard.announce(f"http://127.0.0.1:{learner.port}/{version}/0.safetensors")
    return shard, announced | {"path": "/on/another/machine"}


def post(*bodies: Any) -> list[httpx2.Response]:
    """The answers of one server."""
    app = Starlette(routes=[Route("/health", lambda _: PlainTextResponse("well"))])
    app.add_middleware(PrefetchEndpoint)

    async def call() -> list[httpx2.Response]:
        async with httpx2.AsyncClient(transport=httpx2.ASGITransport(app), base_url="http://server") as http:
            assert (await http.get("/health")).text == "well"
            return [await http.post(PATH, json=body) for body in bodies]

    return asyncio.run(call())


def test_workers_find_what_was_prefetched(tmp_path: Path, learner: FileServer) -> None:
    shard, announced = announce(learner, tmp_path, 1)

    (answer,) = post({"source": SOURCE, "shard": announced, "is_first": True})
    content = shard.path.read_bytes()
    shard.path.unlink()  # so that it cannot be downloaded again

    assert answer.status_code == 204
    with Spool() as spool:
        (path,) = HttpSource(**SOURCE).fetch([Announced.from_wire(announced)], Path(spool))
        assert path.read_bytes() == content
        assert path.stat().st_nlink == 2, "the worker's and the shared one"
        stop_sharing([path])
        assert path.stat().st_nlink == 1


def test_what_was_never_loaded_is_deleted_when_the_next_version_begins(tmp_path: Path, learner: FileServer) -> None:
    announced = [announce(learner, tmp_path, version)[1] for version in (1, 2)]

    answers = post(*({"source": SOURCE, "shard": each, "is_first": True} for each in announced))

    assert [answer.status_code for answer in answers] == [204, 204]
    kept = {path.name for path in (tmp_path / "server").rglob("*") if path.is_file()}
    assert kept == {announced[1]["blake3"], "lock"}


def test_a_shard_that_cannot_be_downloaded_is_an_error_with_its_cause(tmp_path: Path, learner: FileServer) -> None:
    shard, announced = announce(learner, tmp_path, 1)
    shard.path.unlink()

    (answer,) = post({"source": SOURCE, "shard": announced, "is_first": True})

    assert answer.status_code == 502
    assert "0.safetensors: gave up after 1 attempts: HTTP Error 404" in answer.text
    with Spool() as spool, pytest.raises(WeightsRejectedError):
        HttpSource(**SOURCE).fetch([Announced.from_wire(announced)], Path(spool))


@pytest.mark.parametrize("body", [[], {}, {"source": {"token": "t"}, "shard": {}, "is_first": True}])
def test_a_malformed_request_is_refused(body: Any) -> None:
    (answer,) = post(body)
    assert answer.status_code == 400
    assert answer.text.startswith("malformed request: ")
