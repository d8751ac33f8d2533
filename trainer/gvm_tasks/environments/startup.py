"""Starts the workers of `spec.environment`, and checks the user's code in one of them. Loads no torch."""

from contextlib import AsyncExitStack
from typing import TYPE_CHECKING, NamedTuple

from gvm_api.errors import SpecError
from gvm_api.spec import JobSpec
from gvm_api.spec.environment import MOST_EPISODES
from gvm_tasks.environments import hosted, routing
from gvm_tasks.workers import credentials
from gvm_tasks.workers.forks import Forks
from gvm_tasks.workers.text import CallError

if TYPE_CHECKING:
    from gvm_tasks.environments.endpoint import Endpoint

_IMPORT_SECONDS = 120.0
"""For transformers, which describes the tools."""


class Started(NamedTuple):
    """The workers, what they found in the user's code, and the endpoint if that code is an agent."""

    workers: Forks
    description: hosted.Description
    endpoint: Endpoint | None


async def start_workers(stack: AsyncExitStack, spec: JobSpec) -> Started:
    """Workers for as long as the stack is open.

    Raises:
        ValueError: the user's code cannot be used, or not with the job's reward. The message names the spec's field.
    """
    started = await _start(stack, spec)
    _check_reward(spec, started.description)
    return started


async def describe(spec: JobSpec) -> hosted.Description:
    """What the user's code says about itself, whatever the job's reward is. Raises like `start_workers`."""
    async with AsyncExitStack() as stack:
        return (await _start(stack, spec)).description


async def _start(stack: AsyncExitStack, spec: JobSpec) -> Started:
    environment, rollout = spec.environment, spec.rollout
    assert environment is not None
    places = (rollout.fixed_concurrency or MOST_EPISODES) * rollout.data_parallel_size * rollout.replicas
    variables = credentials.environment((*credentials.job_variables(spec), *credentials.OF_THE_HUB))
    endpoint = None
    if environment.agent:
        from gvm_tasks.environments.endpoint import Endpoint  # only agents need a web server

        endpoint = await stack.enter_async_context(Endpoint.serving(environment))
        variables = routing.with_endpoint(variables, endpoint.shared_url)
    workers = Forks(
        hosted.prepare,
        hosted.load,
        environment,
        size=environment.concurrency or min(places, MOST_EPISODES),
        name="environment",
        environment=variables,
        memory_gib=environment.worker_memory_gib,
        memory_field="environment.workerMemoryGib",
    )
    stack.push_async_callback(workers.close)
    field = "agent" if environment.agent else "class" if environment.class_ else "tools"
    name = environment.agent or environment.class_ or ", ".join(environment.tools)
    try:
        async with workers.acquire() as worker:
            seconds = environment.step_timeout_seconds + _IMPORT_SECONDS
            description = hosted.Description(*await worker.call("describe", seconds=seconds))
    except CallError as error:
        await workers.close()  # now, because the next attempt after an outage has its own
        raise SpecError(f"spec.environment.{field}", f"{name} {error}") from error
    return Started(workers, description, endpoint)


def _check_reward(spec: JobSpec, description: hosted.Description) -> None:
    environment = spec.environment
    assert environment is not None
    name = environment.class_ or ", ".join(environment.tools)
    types = {part.type for part in spec.reward.resolved_parts}
    if "environment" in types and not (description.has_reward or environment.agent):
        raise SpecError("spec.reward", f"type environment needs a class with get_reward, which {name} lacks", "add it")
    if description.has_reward and "environment" not in types:
        raise SpecError(
            "spec.reward",
            f"{name} has get_reward, which would not count",
            "set reward.type: environment, or add a part of that type to reward.parts, with weight 0 if it is only to "
            "be reported",
        )
