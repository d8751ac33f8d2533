"""Checks that a sync has brought the learner's weights into the servers.

Most weights can be compared by their `fingerprints`. For those that vLLM converts, there is a weaker check: if a weight
has changed in the learner, it must have another checksum in the server. The first sync sends the weights that the
servers have anyway, so theirs are set to zero before it.
"""

import hashlib
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

import httpx2

from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_trainer.rollouts import samples_api
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.rollouts.messages import INITIAL_VERSION, SamplingParams, UnusableAnswerError
from gvm_trainer.rollouts.servers import RolloutError
from gvm_trainer.weight_sync.contract import UnreachableError, WeightSyncError
from gvm_trainer.weight_sync.control import ServerControl
from gvm_trainer.weight_sync.fingerprints import ExpectedWeights
from gvm_trainer.weight_sync.reachable import ReachableServers
from gvm_trainer.weight_sync.weight_names import of_all_experts, sources_of

ZEROED_VERSION = 2**31 - 1
"""Policy version of a server whose weights are zero. No run reaches it."""

_NO_BYTES = hashlib.sha256().hexdigest()
"""Checksum of a weight that vLLM has emptied, because it keeps it in another form."""


class _State(NamedTuple):
    """A server's checksums, and the learner's fingerprints of the same weights."""

    checksums: Mapping[str, str]
    fingerprints: Mapping[str, int]


@dataclass(slots=True)
class Arrival:
    """Checks that synced weights have arrived, and remembers each server's checksums from the last check."""

    client: RolloutClient
    timeout_seconds: float
    expected: ExpectedWeights = field(default_factory=ExpectedWeights)
    _knows_layout: bool = False
    _prompt: Sequence[int] = ()
    _before: dict[str, _State] = field(default_factory=dict)
    _decoded_zeros: dict[str, list[float]] = field(default_factory=dict)

    async def zero(self, prompt: Sequence[int]) -> None:
        """Set the weights of all servers to zero. They draw no valid sample until the next sync."""
        self._prompt = prompt

        async def zero_server(control: ServerControl) -> None:
            if await control.version() == INITIAL_VERSION:
                await control.fingerprints()  # the server remembers the first ones as its original weights
            await control.set_version(str(ZEROED_VERSION))
            await control.zero_weights()
            self._before[control.url] = _State(await control.checksums(), {})
            self._decoded_zeros[control.url] = await self._sample_logprobs(control.url)

        await self.client.prepare()
        await self._on_every_server(zero_server)

    async def check_fingerprints(self, *, version: int) -> None:
        """Compare the servers that have `version` with the learner.

        Raises:
            WeightSyncError: a server has other weights.
        """
        is_first = not self._knows_layout

        async def check_server(control: ServerControl) -> None:
            if fault := await self._fault(control, version, learns_layout=is_first):
                raise WeightSyncError(fault)

        await self._on_every_server(check_server)

    async def check_restored(self, url: str) -> None:
        """The same for a server that got the weights between two syncs.

        Raises:
            RolloutError: it has other weights. After any other error, it would be asked for samples again.
        """
        if fault := await self._fault(self._control(url), self.client.expected_version, learns_layout=False):
            raise RolloutError(fault)

    async def has_stale_server(self) -> bool:
        """Whether a server lacks the weights of the last sync, because it is new or has restarted."""
        return set(await self._on_every_server(ServerControl.version)) != {str(self.client.expected_version)}

    async def _fault(self, control: ServerControl, version: int | None, *, learns_layout: bool) -> str:
        """What is wrong with a server's weights. Empty if nothing is."""
        copies = await control.fingerprints()
        if await control.version() != str(version):  # it has restarted, and gets the weights later
            return ""
        if learns_layout:
            for copy, workers in enumerate(copies):
                self.expected.learn_layout(workers, copy)
            self._knows_layout = True
        fault = max((self.expected.fault(workers, copy) for copy, workers in enumerate(copies)), default="")
        return fault and (
            f"rollout server {control.url}: after the sync to version {version}, {fault}: the server does not sample "
            "from the model that is being trained"
        )

    async def check_changes(self, *, version: int) -> None:
        """Compare the servers that have `version` with their state at the last check, or with zeros.

        Raises:
            WeightSyncError: a weight has not arrived, or decoding does not read the weights.
        """

        async def check_server(control: ServerControl) -> None:
            url, before = control.url, self._before.pop(control.url, None)
            decoded_zeros = self._decoded_zeros.pop(url, None)
            now = _State(await control.checksums(), {name: sent.bits for name, sent in self.expected.sent.items()})
            if await control.version() != str(version):  # it has restarted, and gets the weights later
                return
            self._before[url] = now
            if before is not None and (stale := stale_weights(before, now)):
                raise WeightSyncError(
                    f"rollout server {url}: the sync to version {version} left {len(stale)} of {len(now.checksums)} "
                    f"weights as they were, first {stale[0]}, although the learner has others: the server does not "
                    "sample from the model that is being trained"
                )
            if decoded_zeros and decoded_zeros == await self._sample_logprobs(url):
                raise WeightSyncError(
                    f"rollout server {url}: it decodes the same with the learner's weights as with zeros, so decoding "
                    "reads a copy that syncs do not reach; try rollout.engineArgs: {enforce-eager: true}"
                )

        await self._on_every_server(check_server)

    async def why_impossible(self) -> str:
        """Why the servers' weights cannot be checked. Empty if all have vLLM's /weight_checker."""

        async def reason(control: ServerControl) -> str:
            can_check = await control.can_check_weights()
            return "" if can_check else f"the vLLM of rollout server {control.url} has no /weight_checker"

        return max(await self._on_every_server(reason), default="no rollout server answered at the start")

    async def _on_every_server[T](self, step: Callable[[ServerControl], Awaitable[T]]) -> list[T]:
        """The results of the servers that can be reached. The sync and the parity check deal with the others."""
        await self.client.dispatcher.find_servers()
        servers = self.client.dispatcher.fleet.servers.values()
        results = await ReachableServers({server: self._control(server.url) for server in servers}).call_all(step)
        return [result for result in results if result is not None]

    def _control(self, url: str) -> ServerControl:
        return ServerControl(self.client.http, url, timeout_seconds=self.timeout_seconds)

    async def _sample_logprobs(self, url: str) -> list[float]:
        """Log-probabilities of a few tokens after the first, which comes from prefill."""
        request = SampleRequest(token_ids=tuple(self._prompt), seed=0)
        greedy = SamplingParams(max_tokens=4, temperature=0)
        answers = samples_api.stream(self.client.http, url, [request], greedy, silence_seconds=self.timeout_seconds)
        try:
            (answer,) = [reply async for reply in answers]
        except (httpx2.HTTPError, UnusableAnswerError) as error:
            raise UnreachableError(f"rollout server {url}: {error!r}") from error
        return answer.logprobs[1:].tolist() if isinstance(answer, Completion) else []


def stale_weights(before: _State, now: _State) -> list[str]:
    """The server's weights that are as before in all its workers, although all their sources have changed."""
    is_new: defaultdict[str, bool] = defaultdict(bool)
    for name, bits in now.fingerprints.items():
        # An adapter's A stands for the weight that it is added to. A layer's experts have one checksum together.
        if not name.endswith(".lora_B"):
            is_new[of_all_experts(name).replace(".lora_A", ".weight")] |= bits != before.fingerprints.get(name, 0)
    has_moved: defaultdict[str, bool] = defaultdict(bool)
    for key, checksum in now.checksums.items():
        has_moved[key.rpartition(":")[2]] |= checksum == _NO_BYTES or checksum != before.checksums.get(key)
    return [
        name
        for name, sources in sources_of(has_moved, is_new).items()
        if sources and not has_moved[name] and all(is_new[source] for source in sources)
    ]
