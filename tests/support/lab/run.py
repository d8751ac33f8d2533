"""One run of a job file in this process: the learner, connected to the allocator's routes and a sampler.

The loop, the schedule, estimates, rules, estimators, losses, DeepSpeed, records, checkpoints and the run directory are
the real ones. Only vLLM, torchrun and the network between them are replaced.
"""

import asyncio
import os
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, nullcontext
from functools import partial
from pathlib import Path

import httpx2
from tests.support.lab.sampler import Sampler
from tests.support.lab.server import SamplerServer
from torch import Tensor
from transformers import PreTrainedTokenizerBase

from gvm_allocator.app import create_app
from gvm_allocator.service.store import Store
from gvm_api import env
from gvm_api.load import load_job
from gvm_api.outages import Outage
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_cli.run.ports import free_ports
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.prompts.rows import with_data_commits
from gvm_tasks.prompts.template_date import with_date
from gvm_tasks.prompts.tokenizer import load_tokenizer
from gvm_trainer.allocation.client import AllocatorClient
from gvm_trainer.checkpoints.pins import find_pins
from gvm_trainer.engine.collective import open_collective
from gvm_trainer.engine.engine import Engine
from gvm_trainer.engine.gang import Gang
from gvm_trainer.factory.engine import build_engine
from gvm_trainer.leader import lead
from gvm_trainer.peers import Peers, Wake
from gvm_trainer.records.prometheus import LearnerMetrics
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.weight_sync.contract import SyncResult, Weights

_SAMPLER, _ALLOCATOR = "http://sampler:80", "http://allocator:80"


class InProcessSync:
    """Copies weights into the sampler."""

    def __init__(self, sampler: Sampler) -> None:
        self._sampler = sampler
        self._ahead: list[tuple[str, Tensor]] = []

    async def send_ahead(self, weights: Weights, version: int) -> None:
        """See `WeightSync.send_ahead`."""
        self._ahead = await weights.read(
            lambda named: [(name, tensor.clone()) for name, tensor in named], trained_only=True
        )

    async def push(self, weights: Weights, version: int) -> SyncResult:
        """See `WeightSync.push`."""
        began = time.perf_counter()
        if not self._ahead:
            await self.send_ahead(weights, version)
        num_bytes, self._ahead = self._sampler.load(self._ahead, version), []
        return SyncResult(seconds=time.perf_counter() - began, num_bytes=num_bytes, num_servers=1)

    async def restore(self, url: str) -> None:
        """The sampler is never restarted."""

    def close(self) -> None:
        """Does nothing."""


def run(job_file: Path, run_dir: Path) -> None:
    """Run the job, or resume it if `run_dir` contains a checkpoint.

    Raises:
        ValueError: the lab does not support this job.
    """
    job = load_job(job_file)
    if job.spec.learner.zero_stage == 3 or job.spec.model.dtype != "float32":
        raise ValueError(
            f"zeroStage {job.spec.learner.zero_stage}, dtype {job.spec.model.dtype}: the lab runs one process in "
            "float32; set learner.zeroStage: 2 and model.dtype: float32"
        )
    gang = one_rank(job.spec)
    tokenizer = load_tokenizer(job.spec.model)
    sampler = Sampler(job.spec.model.path, end=int(tokenizer.eos_token_id))
    run_around(gang, build_engine(job.spec, gang), sampler, job_file, run_dir)
    gang.close()


def one_rank(spec: JobSpec) -> Gang:
    """A gang with only this process, without torchrun."""
    (port,) = free_ports(1)
    os.environ |= {
        "RANK": "0",
        "LOCAL_RANK": "0",
        "WORLD_SIZE": "1",
        "MASTER_ADDR": "127.0.0.1",
        "MASTER_PORT": str(port),
    }
    return Gang(collective_timeout_seconds=spec.learner.collective_timeout_seconds)


def run_around(
    gang: Gang, engine: Engine, sampler: Sampler, job_file: Path, run_dir: Path, *, urls: Sequence[str] = ()
) -> None:
    """Run the learner's loop with one policy to train, and one to sample from, or else the servers at `urls`."""
    job = load_job(job_file)
    settings = env.LearnerEnv(
        job_file=job_file,
        run_dir=run_dir,
        allocator_url=_ALLOCATOR,
        allocator_token="lab",
        rollout_urls=tuple(urls) or (_SAMPLER,),
        weights_host="",  # nothing listens there
        weights_port=0,
        host="",
        port=0,
        learner_id="lab",
    )
    outage = Outage("the mirror", deadline_seconds=job.spec.run_policy.outage_seconds)
    pins = find_pins(job.spec, run_dir, lambda: nullcontext(outage))
    tokenizer = load_tokenizer(job.spec.model, pins)
    pins = with_data_commits(with_date(pins, job.spec.model, tokenizer), job.spec)
    training, held_out = load_prompts(job.spec, tokenizer, pins)
    with open_collective(gang, engine) as collective:
        peers = partial(_in_this_process, sampler, tokenizer)
        metrics = LearnerMetrics(job)
        asyncio.run(lead(job, settings, collective, metrics, tokenizer, training, held_out, pins, peers))


async def _in_this_process(
    sampler: Sampler,
    tokenizer: PreTrainedTokenizerBase,
    stack: AsyncExitStack,
    job: GVMTrainingJob,
    settings: env.LearnerEnv,
    turn_end: int | None,
    wake: Wake,
) -> Peers:
    """The sampler in place of the servers, and the allocator's routes without a port."""
    spec, is_here = job.spec, settings.rollout_urls == (_SAMPLER,)
    worker = stack.enter_context(ThreadPoolExecutor(max_workers=1))
    store = Store(settings.run_dir / "allocator.sqlite")
    stack.callback(store.close)
    client = await stack.enter_async_context(
        RolloutClient(
            settings.rollout_urls,
            max_tokens=spec.rollout.max_response_tokens,
            temperature=spec.rollout.temperature,
            top_p=spec.rollout.top_p,
            concurrency=100_000 if is_here else spec.rollout.fixed_concurrency,  # waiting samples are drawn together
            timeout_seconds=spec.rollout.request_timeout_seconds,
            retries=0 if is_here else spec.rollout.request_retries,
            stop_token_ids=(*spec.rollout.stop_token_ids, *(() if turn_end is None else (turn_end,))),
            stop_strings=spec.rollout.stop,
            before_use=wake,
            transport=httpx2.ASGITransport(SamplerServer(sampler, worker, tokenizer).app) if is_here else None,
        )
    )
    routes = create_app(store, settings.allocator_token, run_dir=settings.run_dir)
    allocator = await stack.enter_async_context(
        AllocatorClient(
            settings.allocator_url,
            job=job.metadata.name,
            token=settings.allocator_token,
            timeout_seconds=spec.allocator.request_timeout_seconds,
            transport=httpx2.ASGITransport(routes),
        )
    )
    return Peers(client=client, allocator=allocator, sync=InProcessSync(sampler))
