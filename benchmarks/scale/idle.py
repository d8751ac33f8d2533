"""How much of the servers' time the longest responses leave unused.

The client is real. A server is a model of vLLM with 8B parameters on an H100: a step reads the weights and the
cache of its samples. With overlap, and a learner that keeps up, one iteration's sampling follows the last. The pause
between them, prefill, and the time to judge are left out.

    idle_percent    time in which a server has no sample
    unused_percent  time beyond that which the same samples take on servers that are always full
    shown_percent   the client's estimate of that, which a run records as unused_rollout
"""

import asyncio
import json
import selectors
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from typing import Any

import httpx2
import numpy as np
from benchmarks.scale.instant_servers import MOST_TOKENS

from gvm_tasks.datatypes.samples import Group, Prompt, Rollout
from gvm_tasks.environments.base import Generate
from gvm_trainer.method.schedules.sampling import sample_groups
from gvm_trainer.rollouts import samples_api
from gvm_trainer.rollouts.client import RolloutClient
from gvm_vllm.samples_wire import EndLine, SampleLine, pack_logprobs, write_line

BLOCK = 128
"""Tokens that travel as one."""
_CACHE_BLOCKS, _MOST_BLOCKS = 370_000 // BLOCK, MOST_TOKENS // BLOCK
_WEIGHTS_SECONDS, _CACHE_SECONDS = BLOCK * 16e9 / 2e12, BLOCK * BLOCK * 147e3 / 2e12
"""For a block of steps at 2 TB/s: to read the weights, and to read one block of the cache."""


class SimulatedClock(asyncio.SelectorEventLoop):
    """Jumps to the next timer instead of waiting for it."""

    def __init__(self) -> None:
        self.now = 0.0
        loop = self

        class Selector(selectors.DefaultSelector):
            def select(self, timeout: float | None = None) -> Any:
                loop.now += timeout or 0.0
                return super().select(0)

        super().__init__(Selector())

    def time(self) -> float:
        """Simulated seconds."""
        return self.now


@dataclass(eq=False)
class _Sample:
    length: int
    on_end: Callable[[int], None]
    num_drawn: int = 0


@dataclass
class _Server:
    cache_blocks: int
    concurrency: int
    samples: list[_Sample] = field(default_factory=list)
    busy_seconds: float = 0.0
    full_seconds: float = 0.0
    """What its work would have taken with a full cache, or with `concurrency` samples if that comes first."""
    stepping: asyncio.Task[None] | None = None

    def add(self, sample: _Sample) -> None:
        self.samples.append(sample)
        if self.stepping is None or self.stepping.done():
            self.stepping = asyncio.create_task(self._step())

    async def _step(self) -> None:
        """As in vLLM, earlier samples get the cache. Computing preempted ones again is left out."""
        while self.samples:
            held = np.cumsum([sample.num_drawn + 1 for sample in self.samples])
            running = self.samples[: np.searchsorted(held, self.cache_blocks, side="right")]
            num_blocks = int(held[len(running) - 1])
            seconds = _WEIGHTS_SECONDS + num_blocks * _CACHE_SECONDS
            self.busy_seconds += seconds
            filled = max(num_blocks / self.cache_blocks, len(running) / self.concurrency)
            self.full_seconds += filled * _WEIGHTS_SECONDS + num_blocks * _CACHE_SECONDS
            await asyncio.sleep(seconds)
            for sample in running:
                sample.num_drawn += 1
                if sample.num_drawn == sample.length:
                    self.samples.remove(sample)
                    sample.on_end(sample.length)


class Servers(httpx2.AsyncBaseTransport):
    """A prompt's only token is its index in `typical`, the median length of its responses."""

    def __init__(self, num_servers: int, typical: np.ndarray, *, cache_blocks: int, concurrency: int) -> None:
        self.by_name = {f"server-{number}": _Server(cache_blocks, concurrency) for number in range(num_servers)}
        self._typical = typical

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        """Answer like a rollout server."""
        if request.url.path != samples_api.PATH:
            return httpx2.Response(200, json={"cache_tokens": self.by_name[request.url.host].cache_blocks})
        call = json.loads(request.content)
        lines: asyncio.Queue[bytes] = asyncio.Queue()
        for row, (prompt, seed) in enumerate(call["rows"]):

            def on_end(length: int, row: int = row) -> None:
                lines.put_nowait(write_line(SampleLine(row, [0] * length, pack_logprobs([0] * length), "stop", ["0"])))

            length = self._typical[call["prompts"][prompt][0]] * np.random.default_rng(seed).lognormal(0, 0.55)
            blocks = min(max(round(length / BLOCK), 1), _MOST_BLOCKS)
            self.by_name[request.url.host].add(_Sample(blocks, on_end))

        async def answer() -> AsyncIterator[bytes]:
            for _ in call["rows"]:
                yield await lines.get()
            yield write_line(EndLine(len(call["rows"])))

        return httpx2.Response(200, content=answer())


class Rejecting:
    """An environment that takes no time to judge."""

    async def rollout(self, prompt: Prompt, generate: Generate, *, seed: int) -> Rollout:
        """See `Environment.rollout`."""
        drawn = await generate(prompt.token_ids, seed)
        return Rollout(
            prompt_id=prompt.id,
            token_ids=drawn.token_ids,
            logprobs=drawn.logprobs,
            loss_mask=np.ones(len(drawn.token_ids), np.bool_),
            text="",
            finish_reason="stop",
            policy_version=0,
            reward=0.0,
            outcome="rejected",
        )


def measure(
    num_prompts: int,
    num_servers: int,
    seed: int,
    *,
    cache_blocks: int = _CACHE_BLOCKS,
    concurrency: int = 256,
) -> dict[str, float]:
    """The second iteration with groups of 8, on new prompts.

    Lengths are log-normal with σ = 0.8. Half of that variance belongs to the prompt. Prompts have one block.
    """
    # Any standard normals would do. The published figures have these.
    normal = np.random.default_rng(seed).multivariate_normal([0, 0], [[1, -0.5], [-0.5, 1]], 2 * num_prompts)[:, 0]
    typical = 6150 * np.exp(0.58 * normal)
    servers = Servers(num_servers, typical, cache_blocks=cache_blocks, concurrency=concurrency)
    with asyncio.Runner(loop_factory=SimulatedClock) as runner:
        return runner.run(_measure(servers, num_prompts, seed, concurrency))


async def _measure(servers: Servers, num_prompts: int, seed: int, concurrency: int) -> dict[str, float]:
    num_servers, clock = len(servers.by_name), asyncio.get_running_loop().time
    async with RolloutClient(
        [f"http://{name}" for name in servers.by_name],
        max_tokens=_MOST_BLOCKS,
        concurrency=concurrency,
        timeout_seconds=1e6,
        retries=0,
        lookup_seconds=1e6,
        transport=servers,
    ) as client:
        await client.wait_until_ready(1e6)
        for iteration, numbers in enumerate(np.split(np.arange(2 * num_prompts), 2), start=1):
            groups = [Group(prompt=Prompt(id=str(n), text="", token_ids=(n,), answer="")) for n in numbers.tolist()]
            began = clock()
            client.usage.restart(now=began)
            for server in servers.by_name.values():
                server.busy_seconds = server.full_seconds = 0.0
            groups = await sample_groups(
                client,
                Rejecting(),
                groups,
                [8] * num_prompts,
                stage="main",
                seed=2 * seed + iteration,
                on_progress=lambda _: None,
            )
        seconds = clock() - began
    return {
        "seconds": seconds,
        "idle_percent": 100
        - 100 * sum(server.busy_seconds for server in servers.by_name.values()) / num_servers / seconds,
        "unused_percent": 100
        - 100 * sum(server.full_seconds for server in servers.by_name.values()) / num_servers / seconds,
        "shown_percent": 100 * client.usage.unused_share(seconds=seconds, num_servers=num_servers),
    }
