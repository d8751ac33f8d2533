"""Rank 0's connections to the rollout servers and the allocator."""

from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass

from gvm_api import env
from gvm_api.spec import GVMTrainingJob
from gvm_host.concurrency import in_background
from gvm_trainer.allocation.client import AllocatorClient
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.weight_sync import WeightSync
from gvm_trainer.weight_sync.choice import weight_sync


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
            retries=spec.rollout.request_retries,
            stop_token_ids=(*spec.rollout.stop_token_ids, *(() if turn_end is None else (turn_end,))),
            stop_strings=spec.rollout.stop,
            on_stale=sync.restore,
            before_use=wake,
        )
    )
    await stack.enter_async_context(in_background(client.heartbeat.run()))
    allocator = await stack.enter_async_context(
        AllocatorClient(
            settings.allocator_url,
            job=job.metadata.name,
            token=settings.allocator_token,
            timeout_seconds=spec.allocator.request_timeout_seconds,
        )
    )
    return Peers(client=client, allocator=allocator, sync=sync)
