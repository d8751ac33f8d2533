"""Weight sync against fake servers: the order of calls, and what is left when one of them fails.

Cases: the sequence over two servers; downloads ahead of it; failure before, while and after loading; hangs; updates
left open; restore.
"""

import asyncio
import socket
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from listed_weights import WEIGHTS, ListedWeights
from name_service import NameService, run_with
from torch import Tensor
from weight_server import FakeServer

from gvm_trainer.weight_sync.contract import SyncResult, UnreachableError, WeightSyncError
from gvm_trainer.weight_sync.staged import FilesystemWeightSync, HttpWeightSync
from gvm_vllm import shards as plugin


@pytest.fixture
def pair() -> Iterator[tuple[FakeServer, FakeServer]]:
    servers = FakeServer(), FakeServer()
    yield servers
    for server in servers:
        server.close()


SEQUENCE = [
    "pause?mode=wait&clear_cache=true",
    "init_weight_transfer_engine",
    "start_weight_update",
    "fetch",
    "update_weight_version",
    "load",
    "finish_weight_update",
    "resume",
]


def open_sync(path: Path, *servers: FakeServer, timeout_seconds: float = 5) -> FilesystemWeightSync:
    return FilesystemWeightSync([s.url for s in servers], directory=path, timeout_seconds=timeout_seconds)


def open_http_sync(path: Path, server: FakeServer, **settings: int) -> HttpWeightSync:
    return HttpWeightSync(
        [server.url],
        directory=path,
        advertise_host="127.0.0.1",
        bind_host="127.0.0.1",
        port=0,
        timeout_seconds=5,
        **settings,
    )


def push(sync: FilesystemWeightSync, version: int) -> None:
    asyncio.run(sync.push(ListedWeights(WEIGHTS), version))


def test_a_push_pauses_fetches_loads_and_resumes_every_server(
    tmp_path: Path, pair: tuple[FakeServer, FakeServer]
) -> None:
    sync = open_sync(tmp_path / "weights", *pair)

    result = asyncio.run(sync.push(ListedWeights(WEIGHTS), 3))

    for server in pair:
        assert server.calls == SEQUENCE
        assert server.version == "3"
        assert server.bodies["init_weight_transfer_engine"] == {"init_info": {"directory": str(tmp_path / "weights")}}
        (wire,) = server.bodies["fetch"]["update_info"]["shards"]
        assert wire["location"] == "3/0.safetensors"
    assert result.num_servers == 2
    assert result.num_bytes == (tmp_path / "weights/3/0.safetensors").stat().st_size


def test_servers_over_http_are_told_where_to_fetch_and_by_which_token(
    tmp_path: Path, pair: tuple[FakeServer, FakeServer]
) -> None:
    server, _ = pair
    sync = open_http_sync(tmp_path / "weights", server)

    asyncio.run(sync.push(ListedWeights(WEIGHTS), 3))

    (wire,) = server.bodies["fetch"]["update_info"]["shards"]
    source = plugin.HttpSource(**server.bodies["init_weight_transfer_engine"]["init_info"])
    (path,) = source.fetch([plugin.Shard.from_wire(wire)], tmp_path)
    assert path.read_bytes() == (tmp_path / "weights/3/0.safetensors").read_bytes()
    sync.close()
    assert not (tmp_path / "weights").exists()


def test_servers_over_http_download_each_shard_while_the_next_is_written(
    tmp_path: Path, pair: tuple[FakeServer, FakeServer]
) -> None:
    server, _ = pair
    sync = open_http_sync(tmp_path, server, shard_bytes=1)
    has_downloaded = threading.Event()

    def download(step: str) -> None:
        if step == "gvm/v1/prefetch":
            body = server.bodies[step]
            source = plugin.HttpSource(**body["source"])
            with plugin.Spool() as spool:
                source.fetch([plugin.Shard.from_wire(body["shard"])], Path(spool))
            has_downloaded.set()

    class Training(ListedWeights):
        """Gathers the last weight only after the first shard has arrived."""

        async def read(self, use: Callable[[Iterator[tuple[str, Tensor]]], Any], *, trained_only: bool = False) -> Any:
            def gather() -> Iterator[tuple[str, Tensor]]:
                yield from WEIGHTS[:2]  # with the second weight, the first shard is full
                assert has_downloaded.wait(5)
                yield WEIGHTS[2]

            return await asyncio.to_thread(use, gather())

    server.fail = download
    asyncio.run(sync.push(Training(WEIGHTS), 3))
    sync.close()

    assert server.calls == ["gvm/v1/prefetch"] * 3 + SEQUENCE
    assert server.bodies["gvm/v1/prefetch"]["is_first"] is False


def test_weights_sent_ahead_change_no_server_and_are_not_read_again(
    tmp_path: Path, pair: tuple[FakeServer, FakeServer]
) -> None:
    server, _ = pair
    sync = open_http_sync(tmp_path, server)
    asyncio.run(sync.push(ListedWeights(WEIGHTS), 2))
    server.calls.clear()

    asyncio.run(sync.send_ahead(ListedWeights(WEIGHTS), 3))
    assert (server.calls, server.version) == (["gvm/v1/prefetch"], "2")

    server.version = "default"  # it has restarted, and samples of version 2 are still being drawn
    asyncio.run(sync.restore(server.url))
    (wire,) = server.bodies["fetch"]["update_info"]["shards"]
    assert server.version == "2"
    assert wire["location"].endswith("/2/0.safetensors")
    assert (tmp_path / "2/0.safetensors").exists()

    server.calls.clear()
    result = asyncio.run(sync.push(ListedWeights([]), 3))
    assert (server.calls, server.version) == (SEQUENCE, "3")
    assert result.num_bytes == (tmp_path / "3/0.safetensors").stat().st_size
    sync.close()


def test_a_failed_download_ahead_of_the_update_changes_no_server(
    tmp_path: Path, pair: tuple[FakeServer, FakeServer]
) -> None:
    server, _ = pair
    server.fail = {"gvm/v1/prefetch": (502, "0.safetensors: gave up")}.get
    sync = open_http_sync(tmp_path, server)
    with pytest.raises(WeightSyncError, match=f"{server.url}: gvm/v1/prefetch failed .HTTP 502.: 0.safetensors: gave"):
        asyncio.run(sync.push(ListedWeights(WEIGHTS), 3))
    sync.close()
    assert server.calls == ["gvm/v1/prefetch"]


def test_a_server_that_fails_to_resume_is_asked_again(tmp_path: Path, pair: tuple[FakeServer, FakeServer]) -> None:
    server, _ = pair
    once = {"resume": (500, "busy")}
    server.fail = lambda step: once.pop(step, None)
    asyncio.run(open_sync(tmp_path / "weights", server).push(ListedWeights(WEIGHTS), 3))
    assert server.calls.count("resume") == 2


def test_only_the_newest_version_is_kept(tmp_path: Path, pair: tuple[FakeServer, FakeServer]) -> None:
    sync = open_sync(tmp_path / "weights", *pair)

    push(sync, 3)
    push(sync, 4)

    assert [path.name for path in (tmp_path / "weights").iterdir()] == ["4"]


@pytest.mark.parametrize(
    ("step", "health", "answer"),
    [
        ("pause", 503, "EngineCore encountered an issue"),
        ("load", 200, "start_weight_update must be called before update_weights"),
    ],
)
def test_a_server_whose_engine_died_is_left_out(
    tmp_path: Path, pair: tuple[FakeServer, FakeServer], step: str, health: int, answer: str
) -> None:
    """vLLM's API answers for some seconds more, or the server has already restarted and knows nothing of the update."""
    good, bad = pair
    bad.fail, bad.health = {step: (500, answer)}.get, health
    sync = open_sync(tmp_path, good, bad)
    assert asyncio.run(sync.push(ListedWeights(WEIGHTS), 3)).num_servers == 1
    assert good.version == "3"


def test_no_server_loads_when_one_could_not_fetch(tmp_path: Path, pair: tuple[FakeServer, FakeServer]) -> None:
    good, bad = pair
    bad.fail = {"fetch": (500, "BLAKE3 hash is 00")}.get

    with pytest.raises(WeightSyncError, match=f"{bad.url}: update_weights failed .HTTP 500.: BLAKE3 hash is 00"):
        push(open_sync(tmp_path, good, bad), 3)

    for server in pair:
        assert "load" not in server.calls
        assert server.calls[-1] == "resume"
        assert server.version == "default"
        assert not server.is_open


def test_a_server_that_failed_while_loading_has_no_version(tmp_path: Path, pair: tuple[FakeServer, FakeServer]) -> None:
    good, bad = pair
    bad.fail = {"load": (500, "no weights came for head")}.get

    with pytest.raises(WeightSyncError, match="no weights came for head"):
        push(open_sync(tmp_path, good, bad), 3)

    assert (good.version, bad.version) == ("3", "undefined")
    assert good.calls[-1] == bad.calls[-1] == "resume"


def test_server_does_not_load_if_its_version_cannot_be_invalidated(
    tmp_path: Path, pair: tuple[FakeServer, FakeServer]
) -> None:
    server, _ = pair
    server.fail = {"update_weight_version": (500, "engine is busy")}.get

    with pytest.raises(WeightSyncError, match="update_weight_version failed"):
        push(open_sync(tmp_path, server), 3)

    assert "load" not in server.calls
    assert server.version == "default"


def test_a_server_that_hangs_is_an_error_that_names_it(tmp_path: Path, pair: tuple[FakeServer, FakeServer]) -> None:
    good, hanging = pair

    def hang(step: str) -> None:
        if step == "pause":
            time.sleep(0.5)

    hanging.fail = hang

    with pytest.raises(WeightSyncError, match=f"{hanging.url}: pause did not answer within 0.1 s"):
        push(open_sync(tmp_path, good, hanging, timeout_seconds=0.1), 3)

    assert good.calls[-1] == "resume"
    assert good.version == "default"


def test_a_server_that_cannot_be_reached_is_left_out_and_named_and_gets_the_weights_once_it_answers(
    tmp_path: Path, pair: tuple[FakeServer, FakeServer], caplog: pytest.LogCaptureFixture
) -> None:
    good, back = pair
    with socket.create_server(("127.0.0.1", 0)) as closed:
        gone = f"http://127.0.0.1:{closed.getsockname()[1]}"
    sync = FilesystemWeightSync([gone, good.url], directory=tmp_path, timeout_seconds=5)

    result = asyncio.run(sync.push(ListedWeights(WEIGHTS), 3))

    assert result.num_servers == 1
    assert good.calls == SEQUENCE
    assert good.version == "3"
    (record,) = caplog.records
    assert f"{gone}: pause failed: ConnectError" in record.getMessage()
    asyncio.run(sync.restore(back.url))
    assert back.version == "3"
    with pytest.raises(UnreachableError, match=f"{gone}: weight_info failed"):
        asyncio.run(sync.restore(gone))


def test_push_without_reachable_servers_keeps_weights_for_later_restores(
    tmp_path: Path, pair: tuple[FakeServer, FakeServer]
) -> None:
    sync = FilesystemWeightSync(["dns+http://rollout:8000"], directory=tmp_path, timeout_seconds=5)

    result = run_with(NameService(), lambda: sync.push(ListedWeights(WEIGHTS), 3))
    asyncio.run(sync.restore(pair[0].url))

    assert result.num_servers == 0
    assert pair[0].version == "3"


def test_a_server_that_vanishes_while_it_is_waited_for_does_not_hold_up_the_others(
    tmp_path: Path, pair: tuple[FakeServer, FakeServer]
) -> None:
    good, _ = pair
    names, port = NameService("127.0.0.1", "127.0.0.2"), int(good.url.rpartition(":")[2])

    async def run() -> SyncResult:
        lost.setblocking(False)
        sync = FilesystemWeightSync([f"dns+http://rollout:{port}"], directory=tmp_path, timeout_seconds=15)
        pushing = asyncio.create_task(sync.push(ListedWeights(WEIGHTS), 3))
        connection, _ = await names.sock_accept(lost)
        with connection:
            names.addresses.remove("127.0.0.2")
            return await pushing

    with socket.create_server(("127.0.0.2", port)) as lost:
        result = run_with(names, run)

    assert result.num_servers == 1
    assert good.calls == SEQUENCE
    assert good.version == "3"


def test_a_server_that_has_left_dns_during_a_sync_does_not_stay_paused(
    tmp_path: Path, pair: tuple[FakeServer, FakeServer]
) -> None:
    hung, _ = pair
    names, port = NameService("127.0.0.1"), hung.url.rpartition(":")[2]
    has_recovered = threading.Event()

    def hang(step: str) -> None:
        if step == "fetch":
            names.addresses.clear()
            has_recovered.wait(30)

    hung.fail = hang
    sync = FilesystemWeightSync([f"dns+http://rollout:{port}"], directory=tmp_path, timeout_seconds=30)
    result = run_with(names, lambda: sync.push(ListedWeights(WEIGHTS), 3))
    has_recovered.set()

    assert result.num_servers == 0
    assert (hung.calls[0], hung.calls[-1]) == (SEQUENCE[0], "resume")


def test_a_server_whose_restoring_hangs_does_not_keep_another_from_being_restored(
    tmp_path: Path, pair: tuple[FakeServer, FakeServer]
) -> None:
    hanging, other = pair
    sync = open_sync(tmp_path, *pair)
    push(sync, 3)
    hanging.version = other.version = "default"
    reached, release = threading.Event(), threading.Event()

    def hang(step: str) -> None:
        if step == "fetch":
            reached.set()
            release.wait(20)

    hanging.fail = hang

    async def restore_both() -> None:
        first = asyncio.create_task(sync.restore(hanging.url))
        await asyncio.to_thread(reached.wait)
        async with asyncio.timeout(4):
            await sync.restore(other.url)
        assert (hanging.version, other.version) == ("default", "3")
        release.set()
        await first

    try:
        asyncio.run(restore_both())
    finally:
        release.set()

    assert hanging.version == "3"


def test_an_update_that_an_earlier_learner_left_open_is_replaced(
    tmp_path: Path, pair: tuple[FakeServer, FakeServer]
) -> None:
    server, _ = pair
    server.is_open = True

    push(open_sync(tmp_path, server), 3)

    assert server.version == "3"


def test_restarted_server_is_restored_once_without_touching_others(
    tmp_path: Path, pair: tuple[FakeServer, FakeServer]
) -> None:
    restarted, other = pair
    sync = open_sync(tmp_path, restarted, other)
    push(sync, 3)
    restarted.version = "default"

    async def restore_by_many() -> None:
        await asyncio.gather(*(sync.restore(restarted.url) for _ in range(5)))

    asyncio.run(restore_by_many())

    assert restarted.version == "3"
    assert restarted.calls == SEQUENCE * 2
    assert other.calls == SEQUENCE


def test_nothing_can_be_restored_before_the_first_push(tmp_path: Path, pair: tuple[FakeServer, FakeServer]) -> None:
    with pytest.raises(WeightSyncError, match="none were pushed yet"):
        asyncio.run(open_sync(tmp_path, *pair).restore(pair[0].url))
