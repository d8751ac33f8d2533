"""Weight sync through files: shards are written once, then downloaded or read from a shared directory.

All servers verify what they received before any of them loads it, so a bad transfer changes no server. A server that
cannot be reached does not delay the others; it gets the weights by `restore` before any of its answers count.
"""

import asyncio
import logging
import secrets
import shutil
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import KW_ONLY, dataclass
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from torch import Tensor

from gvm_host.file_server import FileServer
from gvm_runs.disk.storage import FEWER_CHECKPOINTS, writing
from gvm_trainer.rollouts.servers import Address, Names, ServerError
from gvm_trainer.weight_sync.contract import SyncResult, Weights, WeightSyncError
from gvm_trainer.weight_sync.control import ServerControl, open_http
from gvm_trainer.weight_sync.reachable import connected
from gvm_trainer.weight_sync.relay import Relay
from gvm_trainer.weight_sync.shards import SHARD_BYTES, Shard, Staging, write_shards

logger = logging.getLogger(__name__)


class _StagedWeights(NamedTuple):
    """Weights that are ready to be loaded, and how long it took to write and download them."""

    version: int
    shards: list[Shard]
    seconds: float


@dataclass(eq=False)
class FilesystemWeightSync:
    """Servers read the shards from `directory`, which they share with the learner (server backend `gvm_filesystem`).

    The steps are prefetch, pause, init, start, fetch, then load and finish, resume. `init` is part of every push. It
    takes a millisecond, and restarted servers then need no special treatment.
    """

    urls: Sequence[str]
    _: KW_ONLY
    directory: Path
    """For the shards. Its contents are deleted."""
    timeout_seconds: float
    """Time limit for each step on each server."""
    shard_bytes: int = SHARD_BYTES
    mid_response: bool = False
    """Whether servers load at once, and continue their responses with the new weights."""

    def __post_init__(self) -> None:
        self._names, self._staging = Names(self.urls), Staging(self.shard_bytes)
        self._version: int | None = None
        self._shards: list[Shard] = []
        self._ahead: _StagedWeights | None = None
        self._restoring: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._base_url = ""
        """What precedes a shard's path in the directory. Empty if servers read the files themselves."""
        self._source: dict[str, Any] = {"directory": str(self.directory.resolve())}
        """What a server needs before its first shard."""

    async def send_ahead(self, weights: Weights, version: int) -> None:
        """Write the shards, and let the servers download them; see `WeightSync.send_ahead`."""
        self._ahead = await self._send(weights, version)

    async def push(self, weights: Weights, version: int) -> SyncResult:
        """Send these weights to all servers; see `WeightSync.push`."""
        sent, self._ahead = self._ahead, None
        if sent is None or sent.version != version:
            sent = await self._send(weights, version)
        start = time.monotonic()
        self._shards, self._version = sent.shards, version  # from here on, restarted servers get these
        deleting = asyncio.create_task(asyncio.to_thread(self._keep_only, self.directory / str(version)))
        try:
            async with self._track_addresses() as addresses:
                lost = await self._distribute(addresses, version)
        finally:
            await deleting
        for error in lost.values():
            logger.warning("%s; it gets policy version %d before its next answer is used", error, version)
        return SyncResult(
            seconds=sent.seconds + time.monotonic() - start,
            num_bytes=sum(shard.num_bytes for shard in self._shards),
            num_servers=len(addresses) - len(lost),
        )

    async def restore(self, url: str) -> None:
        """Send the weights of the last push to one server; see `WeightSync.restore`."""
        if self._version is None:
            raise WeightSyncError(f"rollout server {url}: there are no weights to restore, none were pushed yet")
        # Every request that reaches the restarted server calls this. The first one does the work.
        async with self._restoring[url], open_http(self.timeout_seconds) as http:
            control = ServerControl(http, url, timeout_seconds=self.timeout_seconds)
            if await control.version() != str(self._version):
                lost = await self._distribute([Address(url)], self._version)
                if url in lost:
                    raise lost[url]

    def close(self) -> None:
        """Delete the shards."""
        self._version = self._ahead = None
        shutil.rmtree(self.directory, ignore_errors=True)

    async def _send(self, weights: Weights, version: int) -> _StagedWeights:
        start = time.monotonic()
        folder = self.directory / str(version)
        written: asyncio.Queue[Shard | None] = asyncio.Queue()
        loop = asyncio.get_running_loop()

        def announce(shard: Shard | None) -> None:
            loop.call_soon_threadsafe(written.put_nowait, shard)

        prefetching = asyncio.create_task(self._prefetch(written))
        try:
            shards = await weights.read(partial(self._stage, folder, announce), trained_only=True)
            announce(None)  # the same way as the shards, which it could otherwise overtake
            await prefetching
        finally:
            prefetching.cancel()
        return _StagedWeights(version, shards, seconds=time.monotonic() - start)

    async def _prefetch(self, written: asyncio.Queue[Shard | None]) -> None:
        """Do nothing with the shards that are being written, because servers read the files in place."""

    @asynccontextmanager
    async def _track_addresses(self) -> AsyncIterator[list[Address]]:
        """The servers' addresses. Calls to those that disappear during the block are interrupted."""
        addresses = [Address(url) for url in await self._names.look_up()]

        def update(listed: list[str]) -> None:
            for address in addresses:
                if address.url not in listed:
                    address.vanish()

        async with self._names.following(update):
            yield addresses

    async def _distribute(self, addresses: Sequence[Address], version: int) -> dict[str, ServerError]:
        """Load the shards into these servers. Returns those that could not be reached, by URL."""
        shards = [shard.announce(self._location(shard)) for shard in self._shards]
        async with connected(addresses, self.timeout_seconds) as reachable:
            try:
                await reachable.call_all(partial(ServerControl.pause, mid_response=self.mid_response))
                try:
                    await reachable.call_all(partial(self._fetch, shards=shards))
                except WeightSyncError:
                    await reachable.try_call_all(ServerControl.abandon)
                    raise
                await reachable.call_all(partial(_commit, version=version))
            finally:
                # A server that stays paused would hold all later requests until their clients give up.
                await reachable.try_call_all(ServerControl.resume)
        return reachable.lost

    def _location(self, shard: Shard) -> str:
        return f"{self._base_url}{shard.path.parent.name}/{shard.path.name}"

    async def _fetch(self, control: ServerControl, shards: list[dict[str, Any]]) -> None:
        await control.init(self._source)
        await control.start()
        await control.update({"stage": "fetch", "shards": shards})

    def _stage(
        self, folder: Path, announce: Callable[[Shard], None], weights: Iterator[tuple[str, Tensor]]
    ) -> list[Shard]:
        is_shared = not self._base_url
        remedy = FEWER_CHECKPOINTS if is_shared else "set TMPDIR to a folder on another disk"
        with writing(folder, remedy=remedy):
            return write_shards(folder, weights, staging=self._staging, is_shared=is_shared, on_written=announce)

    def _keep_only(self, folder: Path) -> None:
        for path in self.directory.iterdir():
            if path != folder:
                shutil.rmtree(path, ignore_errors=True)


async def _commit(control: ServerControl, version: int) -> None:
    # Before a failure can happen, because afterwards the server may not answer, and would serve mixed weights under the
    # old label.
    await control.set_undefined()
    await control.update({"stage": "load"})
    await control.finish(version)


@dataclass(eq=False, kw_only=True)
class HttpWeightSync(FilesystemWeightSync):
    """Servers fetch the shards from a file server on rank 0, and from each other (server backend `gvm_http`)."""

    advertise_host: str
    """Name or address under which servers reach this process."""
    port: int
    """0 chooses a free one."""
    bind_host: str = ""
    """Empty for all addresses."""

    def __post_init__(self) -> None:
        super().__post_init__()
        # Both ends belong to this run, so the token does not have to be configured or stored.
        token = secrets.token_urlsafe(32)
        self.directory.mkdir(parents=True, exist_ok=True)
        self._server = FileServer(self.directory, host=self.bind_host, port=self.port, token=token)
        self._avoided: dict[str, float] = {}
        host = f"[{self.advertise_host}]" if ":" in self.advertise_host else self.advertise_host
        self._base_url = f"http://{host}:{self._server.port}/"
        self._source = {"token": token, "timeout_seconds": 60.0, "attempts": 3}  # the longest pause between two bytes

    async def _prefetch(self, written: asyncio.Queue[Shard | None]) -> None:
        """Let the servers download shards while later ones are being written. None follows the last one."""
        async with self._track_addresses() as addresses, connected(addresses, self.timeout_seconds) as reachable:
            relay, sending = Relay(reachable, self._source, port=self._server.port, avoided=self._avoided), []
            try:
                while shard := await written.get():
                    sending.append(asyncio.create_task(relay.send(shard.announce(self._location(shard)))))
                await asyncio.gather(*sending)
            finally:
                for task in sending:
                    task.cancel()
                await asyncio.gather(*sending, return_exceptions=True)

    def close(self) -> None:
        """Stop serving and delete the shards."""
        self._server.close()
        super().close()
