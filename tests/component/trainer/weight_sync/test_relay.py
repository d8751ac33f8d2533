"""Weights reach 32 servers along a tree: the real endpoint, file servers and sync, each server with its own disk."""

import asyncio
import socket
import threading
from collections import Counter
from contextlib import ExitStack, closing
from contextvars import ContextVar
from dataclasses import replace
from pathlib import Path

import pytest
import torch
import uvicorn
from listed_weights import ListedWeights
from starlette.responses import Response

from gvm_api import env
from gvm_trainer.weight_sync.contract import WeightSyncError
from gvm_trainer.weight_sync.staged import HttpWeightSync
from gvm_vllm.prefetch import PrefetchEndpoint
from gvm_vllm.shards import HttpSource

NUM_SERVERS, NUM_SHARDS = 32, 3
DISK: ContextVar[Path] = ContextVar("disk")


class Fleet:
    """One port for each server. `downloads` counts shards by the port that they came from."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.folder, self.downloads, self.blocked = folder, Counter(), lambda _: False
        self.listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(NUM_SERVERS)]
        self.ports = [each.getsockname()[1] for each in self.listeners]
        self.endpoints: dict[int, PrefetchEndpoint] = {}
        download, fetch_one = HttpSource._download, HttpSource._fetch_one

        def counted(source, url, path):
            port = int(url.split(":")[2].partition("/")[0])
            if self.blocked(port):
                raise TimeoutError("timed out")
            download(source, url, path)
            self.downloads[port] += 1

        monkeypatch.setattr(env, "weights_dir", DISK.get)
        monkeypatch.setattr(HttpSource, "_download", counted)
        monkeypatch.setattr(HttpSource, "_fetch_one", lambda s, shard, to: fetch_one(s, replace(shard, path=""), to))

    async def app(self, scope, receive, send):
        port = scope["server"][1]
        DISK.set(self.folder / str(port))
        DISK.get().mkdir(exist_ok=True)
        if port not in self.endpoints:
            self.endpoints[port] = PrefetchEndpoint(Response(status_code=404))
        await self.endpoints[port](scope, receive, send)

    def send(self, version: int = 1, *, also: tuple[int, ...] = ()) -> int:
        """Send one version from a new learner. Returns the learner's port."""
        urls = [f"http://127.0.0.1:{port}" for port in (*also, *self.ports)]
        how = {"advertise_host": "127.0.0.1", "bind_host": "127.0.0.1", "port": 0, "timeout_seconds": 60}
        weights = [(f"w{number}", torch.full((100,), float(version))) for number in range(NUM_SHARDS)]
        with closing(HttpWeightSync(urls, directory=self.folder / "learner", shard_bytes=400, **how)) as sync:
            self.learner = sync._server.port
            asyncio.run(sync.send_ahead(ListedWeights(weights), version))
        return self.learner

    def held(self) -> list[frozenset[bytes]]:
        files = [(self.folder / str(port)).glob("gvm-shared-*/*") for port in self.ports]
        return [frozenset(file.read_bytes() for file in server_files if file.name != "lock") for server_files in files]


@pytest.fixture
def fleet(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    fleet = Fleet(tmp_path, monkeypatch)
    server = uvicorn.Server(uvicorn.Config(fleet.app, interface="asgi3", lifespan="off", log_level="error", ws="none"))
    thread = threading.Thread(target=server.run, args=[fleet.listeners])
    thread.start()
    yield fleet
    server.should_exit = True
    thread.join()
    with ExitStack() as stack:
        for endpoint in fleet.endpoints.values():
            if endpoint._relay is not None:
                closer = threading.Thread(target=endpoint._relay.close)
                closer.start()
                stack.callback(closer.join)


def test_each_sender_uploads_a_shard_at_most_twice_and_servers_keep_one_version(fleet: Fleet) -> None:
    versions = []
    for version in (1, 2):  # the second learner has another token
        fleet.downloads.clear()
        learner = fleet.send(version)
        assert fleet.downloads[learner] == 2 * NUM_SHARDS
        assert list(fleet.downloads.values()) == [2 * NUM_SHARDS] * (NUM_SERVERS // 2)
        versions += set(fleet.held())
    assert [len(shards) for shards in versions] == [NUM_SHARDS] * 2
    assert not versions[0] & versions[1]


def test_servers_that_cannot_reach_each_other_download_from_the_learner(fleet: Fleet, caplog) -> None:
    fleet.blocked = lambda port: port != fleet.learner
    assert fleet.downloads[fleet.send()] == NUM_SERVERS * NUM_SHARDS
    assert [len(shards) for shards in set(fleet.held())] == [NUM_SHARDS]
    assert "now turn to the learner" in caplog.text


def test_relay_bypasses_an_unreachable_server(fleet: Fleet) -> None:
    with socket.socket() as lost:
        lost.bind(("127.0.0.1", 0))
        assert fleet.downloads[fleet.send(also=(lost.getsockname()[1],))] == 3 * NUM_SHARDS
    assert [len(shards) for shards in fleet.held()] == [NUM_SHARDS] * NUM_SERVERS


def test_a_shard_that_nobody_delivers_is_an_error(fleet: Fleet) -> None:
    fleet.blocked = lambda _: True
    with pytest.raises(WeightSyncError, match="gave up after 3 attempts: timed out"):
        fleet.send()
