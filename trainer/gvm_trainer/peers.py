"""Rank 0's connections to the rollout servers and the allocator."""

import shutil
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass
from hashlib import blake2b
from pathlib import Path

from gvm_api import env
from gvm_api.env import LearnerEnv, weights_dir
from gvm_api.spec import GVMTrainingJob, WeightSyncSpec
from gvm_host.concurrency import in_background
from gvm_trainer.allocation.client import AllocatorClient, allocator_of
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.weight_sync.contract import WeightSync
from gvm_trainer.weight_sync.nccl import CudaEndpoint, NcclWeightSync
from gvm_trainer.weight_sync.staged import FilesystemWeightSync, HttpWeightSync


@dataclass(frozen=True, kw_only=True, slots=True)
class Peers:
    """The services that rank 0 talks to."""

    client: RolloutClient
    allocator: AllocatorClient
    sync: WeightSync


Wake = Callable[[], Awaitable[bool]] | None
"""Wakes the servers, if they take turns with the learner. See `Turns.servers`."""

Connect = Callable[[AsyncExitStack, GVMTrainingJob, env.LearnerEnv, int | None, Wake], Awaitable[Peers]]
"""Connects to the services for as long as the stack is open. The number is the result of `end_of_turn`."""


async def connect_to_peers(
    stack: AsyncExitStack, job: GVMTrainingJob, settings: env.LearnerEnv, turn_end: int | None, wake: Wake
) -> Peers:
    """Connect to the servers and the allocator at the addresses in the environment."""
    spec, concurrency = job.spec, job.spec.rollout.fixed_concurrency
    sync = weight_sync(spec.weight_sync, settings, mid_response=not spec.algorithm.sync_waits_for_responses)
    stack.callback(sync.close)
    client = await stack.enter_async_context(
        RolloutClient(
            settings.rollout_urls,
            max_tokens=spec.rollout.max_response_tokens,
            temperature=spec.rollout.temperature,
            top_p=spec.rollout.top_p,
            concurrency=concurrency and concurrency * spec.rollout.data_parallel_size,
            num_probes=spec.num_probes,
            timeout_seconds=spec.rollout.request_timeout_seconds,
            startup_seconds=spec.run_policy.startup_deadline_seconds,
            retries=spec.rollout.request_retries,
            stop_token_ids=(*spec.rollout.stop_token_ids, *(() if turn_end is None else (turn_end,))),
            stop_strings=spec.rollout.stop,
            on_stale=sync.restore,
            before_use=wake,
        )
    )
    await stack.enter_async_context(in_background(client.heartbeat.run()))
    allocator = await stack.enter_async_context(allocator_of(job, settings))
    return Peers(client=client, allocator=allocator, sync=sync)


def weight_sync(spec: WeightSyncSpec, settings: LearnerEnv, *, mid_response: bool) -> WeightSync:
    """Create the backend named by `spec`. No job asks nccl to sync in `mid_response`.

    Raises:
        WeightSyncError: nccl was requested without a CUDA device or its library.
    """
    if spec.backend == "nccl":
        return NcclWeightSync(settings.rollout_urls, endpoint=CudaEndpoint(), timeout_seconds=spec.timeout_seconds)
    if spec.backend == "filesystem":
        return FilesystemWeightSync(
            settings.rollout_urls,
            directory=settings.run_dir / "weights",
            timeout_seconds=spec.timeout_seconds,
            mid_response=mid_response,
        )
    return HttpWeightSync(
        settings.rollout_urls,
        directory=_own_directory(settings.run_dir),
        advertise_host=settings.weights_host,
        port=settings.weights_port,
        bind_host="127.0.0.1" if settings.weights_host == "127.0.0.1" else "",
        timeout_seconds=spec.timeout_seconds,
        mid_response=mid_response,
    )


def _own_directory(run_dir: Path) -> Path:
    """An empty directory for the shards of this run. What a killed learner left there is deleted.

    It is not in the run directory, which may be a slow shared volume.
    """
    name = blake2b(str(run_dir.absolute()).encode(), digest_size=8).hexdigest()
    directory = weights_dir() / f"gvm-weights-{name}"
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(mode=0o700)
    return directory
