"""Weight sync from GPU to GPU: rank 0 broadcasts each weight to the workers of all servers (vLLM's backend `nccl`).

Needs a CUDA device in the learner's process, but not vLLM.
"""

import asyncio
import base64
import threading
import time
from collections.abc import Callable, Coroutine, Iterator, Sequence
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Protocol, cast

import torch
from torch import Tensor

from gvm_api.errors import InvalidInputError
from gvm_host.concurrency import gather_or_cancel
from gvm_trainer.rollouts.servers import resolve_servers
from gvm_trainer.weight_sync.contract import SyncResult, Weights, WeightSyncError
from gvm_trainer.weight_sync.control import ServerControl, open_http, wait_for_all
from gvm_trainer.weight_sync.nccl_library import Communicator, NcclError, NcclLibrary


class Group(Protocol):
    """This process and all workers of all servers."""

    def send(self, tensor: Tensor) -> None:
        """Broadcast a tensor, and return once it has been sent."""

    def abort(self) -> None:
        """Leave the group, and interrupt a `send` in progress."""


class Endpoint(Protocol):
    """Creates groups in which this process has rank 0."""

    def version(self) -> int:
        """The version of NCCL: 22907 for 2.29.7."""

    def unique_id(self) -> bytes:
        """An ID for a new group."""

    def join(self, unique_id: bytes, num_ranks: int) -> Group:
        """Join the group, and return once all members have joined."""


@dataclass(eq=False)
class NcclWeightSync:
    """Broadcasts in one NCCL group of this process and all workers of all servers (server backend `nccl`).

    The group is created by the first push, and again whenever servers appear, disappear or restart.
    """

    urls: Sequence[str]
    endpoint: Endpoint
    timeout_seconds: float
    """Time limit for creating the group, and for each push."""
    _group: Group | None = None
    _members: Sequence[str] = ()
    _version: int | None = None

    async def send_ahead(self, weights: Weights, version: int) -> None:
        """Do nothing, because a broadcast goes straight into the model, and needs the servers to be paused."""

    async def push(self, weights: Weights, version: int) -> SyncResult:
        """Send these weights to all servers; see `WeightSync.push`."""
        start = time.monotonic()
        urls = await resolve_servers(self.urls)
        if not urls:
            raise WeightSyncError(f"rollout server {', '.join(self.urls)}: no address is listed under the name")
        async with open_http(self.timeout_seconds) as http:
            controls = [ServerControl(http, url, timeout_seconds=self.timeout_seconds) for url in urls]
            try:
                await wait_for_all(control.pause() for control in controls)
                if self._group is None or await self._has_changed(controls):
                    self._group = await self._new_group(controls)
                await wait_for_all(control.set_undefined() for control in controls)
                await wait_for_all(control.start() for control in controls)
                num_bytes = await self._broadcast(self._group, controls, weights)
                await wait_for_all(control.finish(version) for control in controls)
                self._version = version
            finally:
                await asyncio.gather(*(control.resume() for control in controls), return_exceptions=True)
        return SyncResult(seconds=time.monotonic() - start, num_bytes=num_bytes, num_servers=len(urls))

    async def restore(self, url: str) -> None:
        """Not supported, because a single server cannot join the group."""
        raise WeightSyncError(f"rollout server {url} was restarted; it rejoins the NCCL group at the next sync")

    def close(self) -> None:
        """Leave the group."""
        group, self._group = self._group, None
        if group is not None:
            group.abort()

    async def _has_changed(self, controls: Sequence[ServerControl]) -> bool:
        if self._members != [control.url for control in controls]:
            return True
        versions = await wait_for_all(control.version() for control in controls)
        return any(version != str(self._version) for version in versions)

    async def _new_group(self, controls: Sequence[ServerControl]) -> Group:
        self.close()
        await self._check_versions(controls)
        # An earlier learner may have left them in its group, and NCCL can refuse to join a second one.
        await wait_for_all(control.leave_group() for control in controls)
        sizes = await wait_for_all(control.world_size() for control in controls)
        num_ranks = 1 + sum(sizes)
        unique_id = self.endpoint.unique_id()
        join = partial(self.endpoint.join, unique_id, num_ranks)
        # vLLM's NCCLWeightTransferInitInfo. A server's first worker has the rank `rank_offset`.
        info = {"nccl_unique_id_b64": base64.b64encode(unique_id).decode(), "world_size": num_ranks, "packed": False}
        # In parallel, because each one answers only when the whole group has joined. So a failure cancels the others.
        joining: list[Coroutine[None, None, Any]] = [
            run_in_daemon(join, "building the NCCL group", self.timeout_seconds),
            *(control.init(info | {"rank_offset": 1 + sum(sizes[:at])}) for at, control in enumerate(controls)),
        ]
        group: Group = (await gather_or_cancel(joining))[0]
        self._members = [control.url for control in controls]
        return group

    async def _check_versions(self, controls: Sequence[ServerControl]) -> None:
        """NCCL refuses a group of different versions, with an error that names neither."""
        learner_version = self.endpoint.version()
        versions = await wait_for_all(control.nccl_version() for control in controls)
        for control, version in zip(controls, versions, strict=True):
            if version != learner_version:
                raise InvalidInputError(
                    "spec.weightSync.backend",
                    f"nccl needs the same NCCL on both sides, but the learner has {_format_version(learner_version)} "
                    f"and rollout server {control.url} has {_format_version(version)}",
                    "use images with the same nvidia-nccl package, or set backend: http",
                )

    async def _broadcast(self, group: Group, controls: Sequence[ServerControl], weights: Weights) -> int:
        declared = weights.declared()
        info = {  # vLLM's NCCLWeightTransferUpdateInfo
            "names": [weight.name for weight in declared],
            "dtype_names": [str(weight.dtype).removeprefix("torch.") for weight in declared],
            "shapes": [list(weight.shape) for weight in declared],
        }
        calls = [*(control.update(info) for control in controls), weights.read(partial(_send, group))]
        try:
            return cast(int, (await gather_or_cancel(calls))[-1])
        except BaseException:
            # The group can no longer be used, and whoever waits in it would wait forever.
            self._group = None
            with suppress(WeightSyncError):
                await run_in_daemon(group.abort, "leaving the NCCL group", self.timeout_seconds)
            raise


def _format_version(version: int) -> str:
    return f"{version // 10000}.{version // 100 % 100}.{version % 100}"


def _send(group: Group, weights: Iterator[tuple[str, Tensor]]) -> int:
    num_bytes = 0
    for name, tensor in weights:
        try:
            group.send(tensor)
        except RuntimeError as error:  # from NCCL or CUDA
            raise WeightSyncError(f"broadcasting {name} failed: {error}") from error
        num_bytes += tensor.nbytes
    return num_bytes


class CudaEndpoint(NcclLibrary):
    """NCCL on the current CUDA device.

    Raises:
        WeightSyncError: there is no CUDA device, or no NCCL.
    """

    def __init__(self) -> None:
        if not torch.cuda.is_available():
            raise WeightSyncError("weightSync.backend nccl: the learner has no CUDA device; set backend: http")
        self._device = torch.device("cuda", torch.cuda.current_device())
        try:
            super().__init__()
        except NcclError as error:
            raise WeightSyncError(f"weightSync.backend nccl: {error}; set backend: http") from error

    def join(self, unique_id: bytes, num_ranks: int) -> Group:
        """See `Endpoint.join`."""
        with torch.cuda.device(self._device):
            communicator = Communicator(self, unique_id, num_ranks=num_ranks)
            stream = torch.cuda.current_stream()
            communicator.greet(torch.zeros(1, device=self._device), stream.cuda_stream)
            stream.synchronize()
        return _CudaGroup(communicator, self._device)


class _CudaGroup:
    def __init__(self, communicator: Communicator, device: torch.device) -> None:
        self._communicator, self._device = communicator, device

    def send(self, tensor: Tensor) -> None:
        stream = torch.cuda.current_stream(self._device)
        whole = tensor.to(self._device).contiguous()
        self._communicator.broadcast(whole, stream.cuda_stream)
        stream.synchronize()

    def abort(self) -> None:
        self._communicator.abort()


async def run_in_daemon[T](work: Callable[[], T], description: str, timeout_seconds: float) -> T:
    """Return the result of `work()`, run in a thread that cannot keep the process from ending if it hangs.

    Raises:
        WeightSyncError: it takes longer than `timeout_seconds`, or fails.
    """
    outcome: Future[T] = Future()
    outcome.set_running_or_notify_cancel()  # so that a timeout does not cancel it

    def run() -> None:
        try:
            outcome.set_result(work())
        except Exception as error:  # noqa: BLE001  # handed to the waiting coroutine, which raises it
            outcome.set_exception(error)

    threading.Thread(target=run, name=description, daemon=True).start()
    try:
        async with asyncio.timeout(timeout_seconds):
            return await asyncio.wrap_future(outcome)
    except TimeoutError as error:
        raise WeightSyncError(f"{description} did not end within {timeout_seconds:g} s") from error
    except RuntimeError as error:
        raise WeightSyncError(f"{description} failed: {error}") from error
