"""The FP8 cache and n-gram speculation on real vLLM: whole runs with the parity check, and what a seed still decides.

`pytest -s` prints the figures.
"""

import asyncio
import json
import os
import re
import signal
from pathlib import Path

import httpx2
import pytest
import torch
from real_runs import ROOT, finish, metrics, short_job, start
from transformers import AutoTokenizer
from vllm_servers import start_server

from gvm_cli.run.ports import free_ports
from gvm_tasks.datatypes.completion import SampleRequest
from gvm_trainer.rollouts.client import RolloutClient

pytestmark = [pytest.mark.servers, pytest.mark.slow]

POLICY = ROOT / "examples/arithmetic/policy"
OPTIONS = {
    "fp8": ("kv-cache-dtype", "fp8"),
    "ngram": (
        "speculative-config",
        '{"method": "ngram", "num_speculative_tokens": 4, "prompt_lookup_min": 1, "prompt_lookup_max": 4}',
    ),
}
NUM_SAMPLES = 64


@pytest.fixture(autouse=True)
def _supported_by_the_cpu(name):
    if name == "fp8" and not torch.cpu._is_avx512_supported():
        pytest.skip("no AVX-512, which vLLM needs for an FP8 cache on a CPU")


@pytest.mark.parametrize(("name", "least", "most"), [("fp8", 1e-3, 0.5), ("ngram", 0, 1e-4)])
def test_a_job_trains_and_passes_the_parity_check(tmp_path: Path, name: str, least: float, most: float) -> None:
    rollout = {"engineArgs": dict([OPTIONS[name]]), "temperature": 0.8}
    job = short_job(tmp_path, name, algorithm={"maxIterations": 2}, rollout=rollout, evaluation={"datasets": []})
    finish(start(job, tmp_path / "run"), tmp_path / "run")
    lines = metrics(tmp_path / "run")[1:]
    print(
        name,
        [
            {key: value for key, value in line.items() if key.startswith(("parity", "unused", "kl", "accept"))}
            for line in lines
        ],
    )
    assert all(abs(line["kl"]) < 0.1 for line in lines)
    assert [line["step"] for line in lines] == [2, 4]
    assert all(least <= line["parity_mean_abs"] < most for line in lines)
    assert all(line["accept_rate"] > 0.2 and 0 < line["unused_rollout"] < 1 for line in lines)


async def draw_in_two_companies(url: str) -> tuple[list[list[int]], list[list[int]]]:
    """The same seeds all at once, and four at a time."""
    tokenizer = AutoTokenizer.from_pretrained(POLICY)
    rows = map(json.loads, (ROOT / "examples/arithmetic/eval.jsonl").read_text().splitlines()[:NUM_SAMPLES])
    requests = [
        SampleRequest(token_ids=tuple(tokenizer.encode(row["prompt"])), seed=seed) for seed, row in enumerate(rows)
    ]
    async with RolloutClient([url], max_tokens=80, concurrency=NUM_SAMPLES, timeout_seconds=300, retries=0) as client:
        await client.wait_until_ready(600)

        async def draw(some: list[SampleRequest]) -> list[list[int]]:
            async with client.stream() as stream:
                return [each.token_ids.tolist() for each in await asyncio.gather(*map(stream.draw, some))]

        return await draw(requests), [
            each for at in range(0, NUM_SAMPLES, 4) for each in await draw(requests[at : at + 4])
        ]


@pytest.mark.parametrize("name", OPTIONS)
def test_only_speculation_may_make_a_sample_depend_on_its_batch(tmp_path: Path, name: str) -> None:
    """Steps are small, so that they are full in the large batch."""
    (port,), (option, value) = free_ports(1), OPTIONS[name]
    url = f"http://127.0.0.1:{port}"
    sizes = ("--max-model-len", "112", "--max-num-batched-tokens", "128", "--no-enable-chunked-prefill")
    server = start_server(POLICY, port, "gvm_http", tmp_path / "log", *sizes, f"--{option}", value)
    try:
        together, apart = asyncio.run(draw_in_two_companies(url))
        shown = httpx2.get(f"{url}/metrics", trust_env=False).text
    finally:
        os.killpg(server.pid, signal.SIGTERM)
        server.wait(timeout=60)
    print(name, sum(map(list.__eq__, together, apart, strict=True)), "of", NUM_SAMPLES, "are the same")
    assert re.search({"fp8": 'cache_dtype="fp8"', "ngram": r"spec_decode_num_drafts_total\S* [1-9]"}[name], shown)
    assert together == apart or name == "ngram", "only speculation may let the batch decide"
