"""Weight shards: written by the learner, then downloaded and verified by the servers.

Cases: what is announced is what the plugin verifies; broken files; the file server's door; one download for neighbours;
no copy on the learner's machine; interrupted downloads.
"""

import dataclasses
import json
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from unittest.mock import patch

import httpx2
import pytest
import torch
from blake3 import blake3
from listed_weights import WEIGHTS
from torch import Tensor

from gvm_host.file_server import FileServer
from gvm_trainer.weight_sync.shards import SHARD_BYTES, Shard, Staging, write_shards
from gvm_vllm import shards as plugin


def write(path: Path, shard_bytes: int = SHARD_BYTES) -> list[Shard]:
    return write_shards(path / "3", WEIGHTS, staging=Staging(shard_bytes))


def announced(shard: Shard, location: str | None = None) -> plugin.Shard:
    """The shard as the server reads it, after its way over the wire."""
    return plugin.Shard.from_wire(json.loads(json.dumps(shard.announce(location or str(shard.path)))))


@pytest.mark.parametrize("shard_bytes", [1, 60, 10_000])
def test_what_is_written_is_what_the_plugin_verifies_and_reads(tmp_path: Path, shard_bytes: int) -> None:
    shards = write(tmp_path, shard_bytes=shard_bytes)

    wire = [announced(shard) for shard in shards]
    for shard, other in zip(shards, wire, strict=True):
        plugin.verify(other, shard.path)
    tensors = list(plugin.iterate_tensors([shard.path for shard in shards], wire))

    assert len(shards) == {1: 3, 60: 2, 10_000: 1}[shard_bytes]
    assert [name for name, _ in tensors] == ["embed", "norm", "head"]
    assert all(torch.equal(a, b) and a.dtype == b.dtype for (_, a), (_, b) in zip(tensors, WEIGHTS, strict=True))


def test_staging_holds_tensors_of_any_type_and_is_used_again() -> None:
    tensors = [torch.ones(3, dtype=torch.bfloat16), torch.arange(5.0), torch.arange(8).reshape(2, 4).T]
    staging = Staging(100)
    for _ in range(2):
        copies = [staging.add(tensor) for tensor in tensors]
        assert all(torch.equal(copy, tensor) for copy, tensor in zip(copies, tensors, strict=True))
        assert all(copy.is_contiguous() for copy in copies)
        assert staging.fits(torch.empty(1))
        assert not staging.fits(torch.empty(2))
        staging.clear()
    assert torch.equal(staging.add(torch.arange(100)), torch.arange(100)), "larger than a shard"


def test_shards_appear_all_or_not_at_all(tmp_path: Path) -> None:
    def breaks_off() -> Iterator[tuple[str, Tensor]]:
        yield from WEIGHTS
        raise OSError("gather failed")

    with pytest.raises(OSError, match="gather failed"):
        write_shards(tmp_path / "3", breaks_off(), staging=Staging(1))

    assert not (tmp_path / "3").exists()


def test_a_weight_that_comes_twice_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="embed comes twice"):
        write_shards(tmp_path / "3", [*WEIGHTS, WEIGHTS[0]], staging=Staging())


def test_no_weights_are_refused(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="there are none"):
        write_shards(tmp_path / "3", [], staging=Staging())


def truncate(path: Path) -> None:
    path.write_bytes(path.read_bytes()[:-1])


def flip_a_bit(path: Path) -> None:
    data = bytearray(path.read_bytes())
    data[-1] ^= 1
    path.write_bytes(data)


@pytest.mark.parametrize(
    ("break_it", "says"), [(truncate, "bytes, announced were"), (flip_a_bit, "BLAKE3"), (Path.unlink, "No such file")]
)
def test_a_broken_file_is_refused(tmp_path: Path, break_it: Callable[[Path], None], says: str) -> None:
    (shard,) = write(tmp_path)
    break_it(shard.path)

    with pytest.raises(plugin.WeightsRejectedError, match=says):
        plugin.verify(announced(shard), shard.path)


def test_a_malformed_announcement_is_refused() -> None:
    with pytest.raises(ValueError, match=r"malformed announcement.*blake3"):
        plugin.Shard.from_wire({"location": "x", "num_bytes": 1, "names": []})


@pytest.fixture
def file_server(tmp_path: Path) -> Iterator[FileServer]:
    (tmp_path / "served").mkdir()
    server = FileServer(tmp_path / "served", host="127.0.0.1", port=0, token="sesame")
    yield server
    server.close()


@pytest.mark.parametrize(
    ("path", "token", "status"),
    [
        ("/3/0.safetensors", "sesame", 200),
        ("/3/0.safetensors", "wrong", 401),
        ("/3/0.safetensors", "", 401),
        ("/3/1.safetensors", "sesame", 404),
        ("/3", "sesame", 404),
        ("/../secret", "sesame", 404),
        ("//etc/hostname", "sesame", 404),
    ],
)
def test_file_server_requires_the_token_and_serves_only_its_folder(
    tmp_path: Path, file_server: FileServer, path: str, token: str, status: int
) -> None:
    (tmp_path / "secret").write_text("secret")
    (shard,) = write(tmp_path / "served")

    # A raw target, because httpx2 would tidy the dots away before they leave.
    request = httpx2.Request(
        "GET",
        f"http://127.0.0.1:{file_server.port}/",
        headers={"Authorization": f"Bearer {token}"} if token else {},
        extensions={"target": path.encode()},
    )
    with httpx2.Client(trust_env=False) as http:
        response = http.send(request)

    assert response.status_code == status
    assert (response.content == shard.path.read_bytes()) == (status == 200)


def fetch(shard: Shard, url: str, spool: Path, *, attempts: int = 2, token: str = "sesame") -> list[Path]:
    spool.mkdir()
    source = plugin.HttpSource(token=token, timeout_seconds=5, attempts=attempts)
    return source.fetch([dataclasses.replace(announced(shard, url), path="/on/another/machine")], spool)


def test_the_plugin_fetches_what_the_learner_serves(tmp_path: Path, file_server: FileServer) -> None:
    (shard,) = write(tmp_path / "served")

    (path,) = fetch(shard, f"http://127.0.0.1:{file_server.port}/3/0.safetensors", tmp_path / "spool")

    assert path.parent == tmp_path / "spool"
    assert path.read_bytes() == shard.path.read_bytes()


def test_workers_of_one_server_download_a_shard_once_and_each_checks_its_size(
    tmp_path: Path, file_server: FileServer
) -> None:
    (shard,) = write(tmp_path / "served")
    url = f"http://127.0.0.1:{file_server.port}/3/0.safetensors"
    (first,) = fetch(shard, url, tmp_path / "spool-0")
    shard.path.unlink()

    (second,) = fetch(shard, url, tmp_path / "spool-1")

    assert second.samefile(first), "one copy on the disk"
    second.write_bytes(second.read_bytes()[:-1])
    with pytest.raises(plugin.WeightsRejectedError, match="announced were"):
        fetch(shard, url, tmp_path / "spool-2")
    plugin.stop_sharing([first])
    with pytest.raises(plugin.WeightsRejectedError, match="404"):
        fetch(shard, url, tmp_path / "spool-3")


@pytest.mark.parametrize(("mode", "num_hashes"), [(0o700, 0), (0o777, 1)])
def test_a_shared_shard_is_only_hashed_again_if_others_could_have_replaced_it(
    tmp_path: Path, file_server: FileServer, mode: int, num_hashes: int
) -> None:
    (shard,) = write(tmp_path / "served")
    url = f"http://127.0.0.1:{file_server.port}/3/0.safetensors"
    fetch(shard, url, tmp_path / "spool-0")
    (shared,) = tmp_path.glob("gvm-shared-weights-*")
    shared.chmod(mode)

    with patch.object(plugin, "blake3", wraps=blake3, AUTO=blake3.AUTO) as hashing:
        fetch(shard, url, tmp_path / "spool-1")

    assert hashing.call_count == num_hashes


def test_concurrent_workers_share_one_download(tmp_path: Path, file_server: FileServer) -> None:
    (shard,) = write(tmp_path / "served")
    url = f"http://127.0.0.1:{file_server.port}/3/0.safetensors"
    with ThreadPoolExecutor(4) as workers:
        paths = list(workers.map(lambda i: fetch(shard, url, tmp_path / f"spool-{i}")[0], range(4)))
    assert len({path.stat().st_ino for path in paths}) == 1
    assert {path.parent.name for path in paths} == {f"spool-{i}" for i in range(4)}


def test_a_server_on_the_learners_machine_copies_nothing(tmp_path: Path) -> None:
    (shard,) = write(tmp_path)
    (tmp_path / "spool").mkdir()
    source = plugin.HttpSource(token="sesame", timeout_seconds=5, attempts=1)

    (path,) = source.fetch([announced(shard, "http://127.0.0.1:1/unused")], tmp_path / "spool")

    assert path.samefile(shard.path)


def test_a_broken_file_on_the_learners_machine_is_downloaded_and_not_written_to(
    tmp_path: Path, file_server: FileServer
) -> None:
    (shard,) = write(tmp_path / "served")
    whole, local = shard.path.read_bytes(), tmp_path / "local"
    local.write_bytes(whole[:-1])
    (tmp_path / "spool").mkdir()
    source = plugin.HttpSource(token="sesame", timeout_seconds=5, attempts=2)
    wire = announced(shard, f"http://127.0.0.1:{file_server.port}/3/0.safetensors")

    (path,) = source.fetch([dataclasses.replace(wire, path=str(local))], tmp_path / "spool")

    assert (path.read_bytes(), local.read_bytes()) == (whole, whole[:-1])


def test_a_fetch_is_given_up_after_its_attempts(tmp_path: Path, file_server: FileServer) -> None:
    (shard,) = write(tmp_path / "served")

    with pytest.raises(plugin.WeightsRejectedError, match=r"0.safetensors: gave up after 2 attempts.*401"):
        fetch(shard, f"http://127.0.0.1:{file_server.port}/3/0.safetensors", tmp_path / "spool", token="wrong")


def test_a_body_that_breaks_off_is_fetched_again(tmp_path: Path) -> None:
    (shard,) = write(tmp_path)
    whole = shard.path.read_bytes()
    lengths = iter([len(whole) // 2, len(whole)])

    class Flaky(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Content-Length", str(len(whole)))
            self.end_headers()
            self.wfile.write(whole[: next(lengths)])

        def log_message(self, format: str, *args: object) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Flaky)
    thread = threading.Thread(target=server.serve_forever, args=(0.01,))
    thread.start()
    try:
        (path,) = fetch(shard, f"http://127.0.0.1:{server.server_address[1]}/x", tmp_path / "spool")
    finally:
        server.shutdown()
        server.server_close()
        thread.join()

    assert path.read_bytes() == whole
