"""Brings shards to many servers along a tree: two download from the learner, and each passes them on to two more.

A shard moves down the tree while the next one enters it, so 32 servers take little longer than two.
"""

import asyncio
import logging
import time
from collections import defaultdict
from functools import partial
from typing import Any

from gvm_api.spec.running import RELAY_FAN_OUT
from gvm_trainer.weight_sync.contract import UnreachableError, WeightSyncError
from gvm_trainer.weight_sync.control import ServerControl, wait_for_all
from gvm_trainer.weight_sync.reachable import ReachableServers

logger = logging.getLogger(__name__)

_FROM_PEER = {"timeout_seconds": 10.0, "attempts": 1}
"""The learner has the shard too, so a download from another server gives up quickly."""
_AVOIDED_SECONDS = 1800.0


class Relay:
    """The downloads of one policy version. A server whose source fails downloads from the learner instead.

    Args:
        source: how to download from the learner, see `gvm_vllm.shards.HttpSource`.
        port: where servers should listen for each other.
        avoided: until when a source that has failed is not used, by its URL. It is kept from one version to the next.
    """

    def __init__(
        self, reachable: ReachableServers, source: dict[str, Any], *, port: int, avoided: dict[str, float]
    ) -> None:
        self._reachable, self._source, self._port = reachable, source, port
        self._addresses = list(reachable.controls)
        self._turns: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._begun: set[str] = set()
        self._avoided = avoided

    def _children(self, place: int) -> range:
        first = RELAY_FAN_OUT * (place + 1)
        return range(first, min(first + RELAY_FAN_OUT, len(self._addresses)))

    async def send(self, shard: dict[str, Any], place: int = -1, peer: str | None = None) -> None:
        """Bring an announced shard to the reachable servers below `place`, from the URL `peer` or else the learner.

        Raises:
            WeightSyncError: one of them cannot get it, not even from the learner.
        """

        async def deliver(child: int) -> None:
            fetch = partial(self._fetch, shard=shard, peer=peer, is_relay=bool(self._children(child)))
            await self.send(shard, child, await self._reachable.call_one(self._addresses[child], fetch) or peer)

        await wait_for_all(map(deliver, self._children(place)))

    async def _fetch(
        self, control: ServerControl, *, shard: dict[str, Any], peer: str | None, is_relay: bool
    ) -> str | None:
        async with self._turns[control.url]:
            info = {"is_first": control.url not in self._begun, "relay_port": self._port if is_relay else None}
            self._begun.add(control.url)
            if peer is not None and self._avoided.get(peer, 0.0) <= time.monotonic():
                at_peer = shard | {"location": f"{peer}/{shard['blake3']}"}
                try:
                    return await control.prefetch(info | {"source": self._source | _FROM_PEER, "shard": at_peer})
                except UnreachableError:
                    raise
                except WeightSyncError as error:
                    self._avoided[peer] = time.monotonic() + _AVOIDED_SECONDS
                    logger.warning("%s; the servers that download from %s now turn to the learner", error, peer)
            return await control.prefetch(info | {"source": self._source, "shard": shard})
