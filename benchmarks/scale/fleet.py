"""What a sample costs on a fleet of H100s with each maxStaleness, for Qwen3-8B and 2,048 samples for two updates.

Loop, schedule, client, allocator and the checks of a sync are real. Servers are a `simulation`, and all times are those
of `gvm plan`. Each setting gets the best of the layouts that the plan ranks first, with the backend http. With one
update, an iteration has half the samples. Lengths are log-normal, as in `idle`. Judging, evaluations and checkpoints
are left out.
"""

import asyncio
import math
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, cast
from unittest import mock

import httpx2
import numpy as np
from benchmarks.scale.prices import Price
from benchmarks.scale.simulation import BLOCK, PAUSE_SECONDS, Clock, Server, Servers, Times
from benchmarks.studies.records import write_rows
from tests.support.job_files import set_fields
from tests.support.lab import run as lab
from tests.support.lab import stand_ins
from tests.support.public_configs import CONFIGS
from transformers import AutoConfig

from gvm_api import yaml_format
from gvm_api.gpu_time import sampling as decoding
from gvm_api.gpu_time.gpus import GPUS
from gvm_api.gpu_time.speed import STEP_SECONDS
from gvm_api.spec import API_VERSION, KIND, GVMTrainingJob
from gvm_checks.plan import layout
from gvm_checks.plan.duration import _speed
from gvm_checks.plan.estimate import Estimate
from gvm_checks.plan.fields import with_fields
from gvm_checks.plan.machine import Machine
from gvm_checks.plan.model_shape import model_shape
from gvm_checks.plan.operations import forward_work, size_of
from gvm_checks.plan.workload import Assumptions
from gvm_runs.directory import RunDirectory
from gvm_tasks.datatypes.samples import Prompt, Rollout, SampledBatch, TrainingSample
from gvm_tasks.environments.base import Generate
from gvm_tasks.prompts import upcoming
from gvm_trainer.allocation.client import AllocatorClient
from gvm_trainer.engine.update_stats import UpdateStats
from gvm_trainer.leader_setup import LeaderSetup
from gvm_trainer.method.schedules.sequential import Sequential
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.steps.update import Updater
from gvm_trainer.weight_sync.contract import SyncResult, Weights

LENGTHS = ((4096, 16_384), (8192, 16_384), (8192, 32_768))
"""The mean and the limit of a response."""
_CONCURRENCY = 256
_PER_UPDATE, _NUM_PROMPTS, _MEASURED_UPDATES = 1024, 16_384, 12
_SHAPE = model_shape(CONFIGS["Qwen3-8B"])
_POLICY = stand_ins.ROOT / "examples/arithmetic/policy"


def measure(mean: int, limit: int, num_gpus: int, lead: int, updates: int, *, num_layouts: int) -> Price:
    """The price on the best of these layouts."""
    algorithm = {"name": "grpo", "baseline": "group", "maxStaleness": lead, "updatesPerIteration": updates}
    algorithm |= {"samplesPerIteration": _PER_UPDATE * updates, "maxIterations": 1000}
    assumed = Assumptions(prompt_tokens=BLOCK, response_tokens=mean)
    prices = []
    for job, plan in sorted(_layouts(algorithm, limit, num_gpus, assumed), key=lambda pair: pair[1].seconds)[
        :num_layouts
    ]:
        run = _Run(Clock(), plan, lead, updates)
        seconds, age, unused = run.measure(job, _times(job, plan, assumed), algorithm, _lengths(mean, limit))
        servers = f"{job.spec.rollout.replicas} x {job.spec.rollout.tensor_parallel_size}"
        prices.append(
            Price(
                mean_tokens=mean,
                limit=limit,
                num_gpus=num_gpus,
                lead=lead,
                updates=updates,
                layout=f"{servers} + {plan.num_learner_gpus}",
                gpu_seconds=round(seconds * num_gpus, 3),
                age=round(age, 2),
                unused=round(unused, 3),
                planned_gpu_seconds=round(plan.seconds * num_gpus / plan.work.num_samples, 3),
            )
        )
    return min(prices, key=lambda price: price.gpu_seconds)


def _manifest(spec: dict[str, Any]) -> dict[str, Any]:
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "fleet"}, "spec": spec}


def _layouts(
    algorithm: dict[str, Any], limit: int, num_gpus: int, assumed: Assumptions
) -> Iterator[tuple[GVMTrainingJob, Estimate]]:
    spec = {"model": {"path": "m"}, "dataset": {"path": "d"}, "algorithm": algorithm}
    job = GVMTrainingJob.model_validate(
        _manifest(spec | {"rollout": {"maxResponseTokens": limit, "concurrency": _CONCURRENCY}})
    )
    machine = Machine(num_gpus=num_gpus, gpu="H100")
    for split, _ in layout._splits(machine):
        base = with_fields(job.spec, split | {"algorithm.maxStaleness": algorithm["maxStaleness"]})
        if base.rollout.colocate or (learner := layout._fastest_learner(base, _SHAPE, machine, assumed)) is None:
            continue
        base = with_fields(base, learner)
        for servers in layout._servers(base, _SHAPE, machine, allows_nccl=False):
            candidate = job.model_copy(update={"spec": with_fields(base, servers)})
            if (plan := Estimate(candidate, _SHAPE, "H100", assumed)).servers_fit:
                yield candidate, plan


def _times(job: GVMTrainingJob, plan: Estimate, assumed: Assumptions) -> Times:
    """The terms of `sampling_time`."""
    speed, size = _speed(job.spec, GPUS["H100"], assumed), size_of(_SHAPE)
    num_gpus, work = job.spec.rollout.tensor_parallel_size, forward_work(_SHAPE, assumed.response_tokens, value_bytes=2)
    per_token = plan.server.cache_per_key * size.num_layers
    exchange = 4 * size.num_layers * size.width * 2 * (1 - 1 / num_gpus) / speed.link
    matrices = work.matrices / (num_gpus * speed.operations) + exchange
    latency = 2 * size.num_layers * decoding._ALL_REDUCE_SECONDS * (num_gpus > 1)
    return Times(
        room=plan.server.cache / per_token,
        step=max(plan.server.weights / speed.bandwidth, STEP_SECONDS) + latency,
        cached=per_token / speed.bandwidth,
        generated=matrices + decoding._BYTES_PER_LOGIT * size.num_vocab / speed.bandwidth,
        prefilled=matrices + work.attention / (num_gpus * speed.operations),
    )


def _lengths(mean: int, limit: int) -> Callable[[int, int], int]:
    rng = np.random.default_rng(0)
    of_prompts, of_samples = rng.lognormal(0, 0.58, _NUM_PROMPTS), rng.lognormal(0, 0.55, _NUM_PROMPTS)
    for _ in range(20):
        of_prompts *= mean / np.minimum(of_prompts * of_samples, limit).mean()
    return lambda n, seed: min(max(round(of_prompts[n] * of_samples[seed % _NUM_PROMPTS] / BLOCK), 1), limit // BLOCK)


class _Judging:
    """An environment in which each prompt has its acceptance rate, whatever its length."""

    _rates = np.random.default_rng(1).beta(0.7, 0.7, _NUM_PROMPTS)

    async def rollout(self, prompt: Prompt, generate: Generate, *, seed: int) -> Rollout:
        drawn = await generate((int(prompt.id),), seed)
        is_accepted = seed * 0.618034 % 1 < self._rates[int(prompt.id)]
        return Rollout(
            prompt_id=prompt.id,
            token_ids=drawn.token_ids,
            logprobs=drawn.logprobs,
            loss_mask=np.ones(len(drawn.token_ids), np.bool_),
            text="",
            finish_reason="stop",
            policy_version=drawn.policy_version,
            reward=float(is_accepted),
            outcome="accepted" if is_accepted else "rejected",
        )


class _Learner(stand_ins.Learner):
    def update(self, _: Sequence[TrainingSample], position: int, *_arguments: Any) -> UpdateStats:
        stats, self._is_amid_updates = super().update((), position), False
        return stats


class _MeasuredError(Exception):
    """Ends the run while all its iterations are still open."""


@dataclass
class _Run:
    """Gives the loop's stages their simulated times, and takes the place of the weight sync."""

    clock: Clock
    plan: Estimate
    lead: int
    updates: int
    servers: list[Server] = field(default_factory=list)
    marks: list[tuple[float, float, int]] = field(default_factory=list)
    """When training begins: the time, the servers' used seconds, and the batch's samples."""
    sent: int | None = None

    @property
    def window(self) -> slice:
        """Iterations end in bursts of lead + 1. The first two bursts are left out."""
        burst = self.lead + 1 if self.lead > 1 else 1
        return slice(2 * burst, burst * (2 + math.ceil(_MEASURED_UPDATES / self.updates / burst)))

    async def send_ahead(self, _: Weights, version: int) -> None:
        await self.clock.after(self.plan.stages[2].seconds)
        self.sent = version

    async def push(self, weights: Weights, version: int) -> SyncResult:
        if self.sent != version:
            await self.send_ahead(weights, version)
        for server in self.servers:
            server.version = version
        await self.clock.after(PAUSE_SECONDS)
        return SyncResult(seconds=0.0, num_bytes=0, num_servers=len(self.servers))

    def measure(
        self, job: GVMTrainingJob, times: Times, algorithm: dict[str, Any], length: Callable[[int, int], int]
    ) -> tuple[float, float, float]:
        """Seconds for a sample, the mean age of a token, and the servers' unused share."""
        rollout = job.spec.rollout
        self.servers = [Server(self.clock, times, _CONCURRENCY) for _ in range(rollout.replicas)]
        learner = cast(Any, _Learner(lambda: None, lambda: None, AutoConfig.from_pretrained(_POLICY)))
        with ExitStack() as stack:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            for patch in self._patches(transport := Servers(self.clock, self.servers, length)):
                stack.enter_context(patch)
            file = _write_job(folder, algorithm, rollout.max_response_tokens // BLOCK)
            urls = [f"http://{name}" for name in transport.by_name]
            with suppress(_MeasuredError):
                lab.run_around(learner, learner, learner, file, folder / "run", urls=urls)
            records = RunDirectory(folder / "run").read_metrics().records[1:][self.window]
        (began, used_before, _), (ended, used, _) = self.marks[self.window.start - 1], self.marks[self.window.stop - 1]
        return (
            (ended - began) / sum(num_samples for *_, num_samples in self.marks[self.window]),
            float(np.mean([cast(float, record.token_age_mean) for record in records])),
            1 - (used - used_before) / (ended - began) / len(self.servers),
        )

    def _patches(self, transport: httpx2.AsyncBaseTransport) -> list[Any]:
        clock, train, plan, send = self.clock, Updater.run, Sequential.plan, AllocatorClient._send

        async def timed_training(updater: Updater, batch: SampledBatch, **options: Any) -> Any:
            if len(self.marks) == self.window.stop:
                raise _MeasuredError
            self.marks.append((clock.now, sum(server.used_seconds for server in self.servers), len(batch.rollouts)))
            await clock.after(self.plan.stages[1].seconds)
            return await train(updater, batch, **options)

        async def timed_plan(*arguments: Any, **options: Any) -> Any:
            await clock.after(self.plan.allocation.seconds)
            return await plan(*arguments, **options)

        def run_on_clock(main: Any) -> None:
            with asyncio.Runner(loop_factory=lambda: clock) as runner:
                runner.run(main)

        def client(*arguments: Any, **options: Any) -> RolloutClient:
            options["transport"] = transport
            return RolloutClient(*arguments, **options)

        return [
            mock.patch.object(Updater, "run", timed_training),
            mock.patch.object(Sequential, "plan", timed_plan),
            mock.patch.object(
                AllocatorClient, "_send", lambda *a, **k: clock.holding(clock.create_task(send(*a, **k)))
            ),
            mock.patch.object(LeaderSetup, "open_environment", mock.AsyncMock(return_value=(_Judging(), ""))),
            mock.patch.object(upcoming, "_WORTH_A_PROCESS", math.inf),  # it takes long to start
            mock.patch.object(lab, "RolloutClient", client),
            mock.patch.object(lab, "InProcessSync", return_value=self),
            mock.patch.object(asyncio, "run", run_on_clock),
        ]


def _write_job(folder: Path, algorithm: dict[str, Any], most_blocks: int) -> Path:
    write_rows(
        folder / "prompts.jsonl", ({"id": str(n), "prompt": f"{n}=", "answer": "1"} for n in range(_NUM_PROMPTS))
    )
    spec: dict[str, Any] = {}
    settings = {
        "model": {"path": str(_POLICY), "dtype": "float32"},
        "dataset": {"path": str(folder / "prompts.jsonl"), "idField": "id", "maxPromptTokens": 16},
        "reward": {"type": "exact", "workers": 1},
        "algorithm": algorithm,
        "rollout.maxResponseTokens": most_blocks,
        "weightSync.paritySamples": 1,
        "evaluation.datasets": [],
        "storage": {"checkpointEveryIterations": 1000, "saveSamples": False},
    }
    set_fields(spec, settings)
    (folder / "job.yaml").write_text(yaml_format.dump(_manifest(spec)))
    return folder / "job.yaml"
