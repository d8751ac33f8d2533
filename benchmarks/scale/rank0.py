"""What one iteration of GRPO costs rank 0. Only the work of GPUs is left out.

Client, decoding, rewards, allocator, records and the division among ranks are real. The shares of 31 ranks go over gloo
to one other process.

    tokens_per_second   generated tokens per second of rank 0's processor time while it samples
    bytes_per_token     growth of its peak memory, including training and records, without a checkpoint
    ranks_wait_percent  the stage `train`, relative to what 32 GPUs need for a model of 1.5B: 1 µs per token
    records_seconds     what writing the samples takes beyond that stage. The GPUs' work would hide it
"""

import math
import multiprocessing
import os
import resource
import socket
import tempfile
import time
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any, cast
from unittest import mock

import psutil
from benchmarks.scale import instant_servers
from tests.support.job_files import RAFT_JOB, read_job, set_fields
from tests.support.lab import stand_ins
from tests.support.lab.run import run_around
from transformers import AutoConfig, AutoTokenizer

from gvm_api import yaml_format
from gvm_cli.run.ports import free_ports
from gvm_runs.directory import RunDirectory
from gvm_tasks.datatypes.samples import TrainingSample
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.scatter import scatter
from gvm_trainer.engine.update_stats import UpdateStats
from gvm_trainer.losses.batching import collate
from gvm_trainer.method.schedules.base import Schedule

NUM_RANKS, GPU_SECONDS_PER_TOKEN = 32, 1e-6
TEXT = stand_ins.ROOT / "docs/algorithm.md"
"""English with formulas. Python keeps such text in two bytes per character."""


class ManyRanks(Gang):
    """Two processes, of which the second stands for all ranks but the leader."""

    def __init__(self, rank: int, port: int) -> None:
        os.environ |= {"RANK": str(rank), "WORLD_SIZE": "2", "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(port)}
        super().__init__(collective_timeout_seconds=1800)
        self.size = NUM_RANKS

    def _send(self, content: bytearray | memoryview, _: int) -> None:
        super()._send(content, 1)


def follow(port: int) -> None:
    """Only receive the shares, because real ranks unpack theirs at the same time, as the leader does its own."""
    gang = ManyRanks(1, port)
    while True:
        gang._receive(0)


class Learner(stand_ins.Learner):
    """Divides the samples among the ranks, and computes nothing."""

    gang: Gang

    def update(self, samples: Sequence[TrainingSample], position: int, *_arguments: Any) -> UpdateStats:
        """See `Engine.update`."""
        shard = scatter(self.gang, samples, collate, max_tokens=32768, width=1536, shares_prefixes=True)
        for _ in shard:
            pass
        return super().update((), position)


class Versions:
    """Tells the servers their policy version, in place of a weight sync."""

    def __init__(self) -> None:
        self.shared = multiprocessing.get_context("spawn").Value("i", 0)

    def load(self, _: Iterable[Any], version: int) -> int:
        """See `Sampler.load`."""
        self.shared.value = version
        return 8


def write_job(folder: Path, model: str, num_prompts: int) -> Path:
    """Eight samples of each of the arithmetic example's prompts."""
    job = read_job(RAFT_JOB)
    changes = {
        "model.path": model,
        "dataset.maxPromptTokens": 256,
        "reward": {"type": "regex", "pattern": r"\\boxed\{7\}", "workers": 1},
        "algorithm": {"name": "grpo", "maxIterations": 1, "promptsPerIteration": num_prompts, "updatesPerIteration": 4},
        "allocation": {"policy": "uniform", "samplesPerPrompt": 8},
        "rollout.maxResponseTokens": instant_servers.MOST_TOKENS,
        "learner.microBatchTokens": 2 * instant_servers.MOST_TOKENS,
        "evaluation": {"datasets": []},
    }
    set_fields(job["spec"], changes)
    (folder / "job.yaml").write_text(yaml_format.dump(job))
    return folder / "job.yaml"


def measure(model: str, num_prompts: int, num_servers: int) -> dict[str, float]:
    """The figures of one run."""
    tokenizer, versions, (port,) = AutoTokenizer.from_pretrained(model), Versions(), free_ports(1)
    text, *endings = tokenizer([TEXT.read_text(), r"\boxed{7} x", r"\boxed{8} x"], add_special_tokens=False).input_ids
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(num_servers)]
        serving = partial(instant_servers.serve, listeners, text, endings, stand_ins.LOGPROB, versions.shared)
        for target in (serving, partial(follow, port)):
            process = multiprocessing.get_context("spawn").Process(target=target)
            process.start()
            stack.callback(process.join)
            stack.callback(process.kill)
        learner = Learner(lambda: None, lambda: None, AutoConfig.from_pretrained(model))
        learner.gang = ManyRanks(0, port)
        urls = [f"http://127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]
        spent: dict[str, float] = {}
        with mock.patch.object(Schedule, "sample", _measured(Schedule.sample, spent)):
            job = write_job(folder, model, num_prompts)
            run_around(cast(Any, learner), cast(Any, learner), cast(Any, versions), job, folder / "run", urls=urls)
        record = RunDirectory(folder / "run").read_metrics().records[-1]
    assert record.tokens_total
    peak = 1024 * resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return {
        "million_tokens": record.tokens_total / 1e6,
        "tokens_per_second": record.tokens_total / spent["seconds"],
        "bytes_per_token": (peak - spent["memory"]) / record.tokens_total,
        "records_seconds": record.stage_seconds("records") or math.nan,
        "ranks_wait_percent": 100
        * (record.stage_seconds("train") or math.nan)
        / (GPU_SECONDS_PER_TOKEN * record.tokens_total),
    }


def _measured(sample: Any, spent: dict[str, float]) -> Any:
    async def measured(*arguments: Any) -> Any:
        spent["memory"], began = psutil.Process().memory_info().rss, time.process_time()
        batch = await sample(*arguments)
        spent["seconds"] = time.process_time() - began
        return batch

    return measured
