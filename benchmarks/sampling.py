"""Our endpoint for many samples compared with vLLM's own at its fastest, in turn on the same server.

    python -m benchmarks.sampling [--json]

Starts a real vLLM server with the arithmetic example's policy. Ours: the samples of all prompts in one call of
/gvm/v1/samples, read and decoded like in the learner. The peer: lists of 64 prompts to /v1/completions, all calls at
once, with seeds, log-probabilities and token IDs, read with a bare HTTP client. Prompts × samples are 512 × 1 and 128 ×
4. Prints tokens per second, and the ratio ours/peer of neighbouring repetitions: smallest, median, largest.
"""

import argparse
import asyncio
import json
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import httpx2
from benchmarks.devices import add_device
from benchmarks.figures import spread
from benchmarks.servers import rollout_server
from tests.support.job_files import RAFT_JOB
from transformers import AutoTokenizer, PreTrainedTokenizerBase

from gvm_api.load import load_job
from gvm_api.spec import RewardSpec
from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_tasks.datatypes.samples import Prompt
from gvm_tasks.prompts.loading import load_prompts
from gvm_tasks.rewards.response_text import ResponseText
from gvm_trainer.rollouts import samples_api
from gvm_trainer.rollouts.messages import SamplingParams

SHAPES = ((512, 1), (128, 4))
PROMPTS_PER_CALL = 64


async def ours(
    http: httpx2.AsyncClient,
    url: str,
    tokenizer: PreTrainedTokenizerBase,
    prompts: Sequence[Prompt],
    group_size: int,
    max_tokens: int,
    seed: int,
) -> float:
    """Tokens per second, including the conversion to text."""
    begun = time.perf_counter()
    requests = {
        SampleRequest(token_ids=prompt.token_ids, seed=seed + group_size * i + k): prompt
        for i, prompt in enumerate(prompts)
        for k in range(group_size)
    }
    text, lengths = ResponseText(tokenizer, RewardSpec()), []
    params = SamplingParams(max_tokens=max_tokens)
    async for row in samples_api.stream(http, url, list(requests), params, silence_seconds=300):
        assert isinstance(row, Completion), row
        text.read(requests[row.request], row.token_ids.tolist(), is_cut_off=row.finish_reason != "stop")
        lengths.append(len(row.token_ids))
    assert len(lengths) == len(requests)
    return sum(lengths) / (time.perf_counter() - begun)


async def peer(
    http: httpx2.AsyncClient, url: str, prompts: Sequence[Prompt], group_size: int, max_tokens: int, seed: int
) -> float:
    """Tokens per second for lists of prompts, all calls at once."""
    begun = time.perf_counter()
    calls = [
        http.post(
            f"{url}/v1/completions",
            json={
                "model": "policy",
                "prompt": [list(p.token_ids) for p in prompts[first : first + PROMPTS_PER_CALL]],
                "n": group_size,
                "max_tokens": max_tokens,
                "temperature": 1.0,
                "seed": seed + first,
                "logprobs": 0,
                "return_token_ids": True,
            },
        )
        for first in range(0, len(prompts), PROMPTS_PER_CALL)
    ]
    answers = [response.raise_for_status().json() for response in await asyncio.gather(*calls)]
    num_tokens: int = sum(answer["usage"]["completion_tokens"] for answer in answers)
    return num_tokens / (time.perf_counter() - begun)


async def compare(
    url: str, tokenizer: PreTrainedTokenizerBase, prompts: Sequence[Prompt], group_size: int, options: Any
) -> Any:
    """Measure both in turn, each one first equally often. The first round only warms up the server."""
    rates: dict[str, list[float]] = {"ours": [], "peer": []}
    async with httpx2.AsyncClient(timeout=300, limits=httpx2.Limits(max_connections=None), trust_env=False) as http:
        for repeat in range(options.repeats + 1):
            order = ("ours", "peer") if repeat % 2 else ("peer", "ours")
            for name in order:
                seed = 10_000 * (repeat + 1)
                rate = (
                    await ours(http, url, tokenizer, prompts, group_size, options.max_tokens, seed)
                    if name == "ours"
                    else await peer(http, url, prompts, group_size, options.max_tokens, seed)
                )
                if repeat:
                    rates[name].append(rate)
    ratios = [our_rate / peer_rate for our_rate, peer_rate in zip(rates["ours"], rates["peer"], strict=True)]
    return {
        "prompts": len(prompts),
        "samples_per_prompt": group_size,
        "ours_tokens_per_second": spread(rates["ours"]),
        "peer_tokens_per_second": spread(rates["peer"]),
        "ratio": spread(ratios),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    parser.add_argument("--repeats", type=int, default=7)
    add_device(parser)
    options = parser.parse_args()
    job = load_job(RAFT_JOB)
    options.max_tokens = job.spec.rollout.max_response_tokens
    tokenizer = AutoTokenizer.from_pretrained(job.spec.model.path)
    training, _ = load_prompts(job.spec, tokenizer)
    with (
        tempfile.TemporaryDirectory() as scratch,
        rollout_server(job, Path(scratch) / "server.log", options.device) as url,
    ):
        shapes = [
            asyncio.run(compare(url, tokenizer, training.prompts[:n], group_size, options)) for n, group_size in SHAPES
        ]
    result = {
        "benchmark": "sampling",
        "peer": f"vLLM /v1/completions, {PROMPTS_PER_CALL} prompts a call, all calls at once",
        "shapes": shapes,
    }
    if options.json:
        print(json.dumps(result))
        return
    print(f"peer: {result['peer']}; least, median, largest of {options.repeats}")
    for shape in shapes:
        print(f"{shape['prompts']} x {shape['samples_per_prompt']}")
        for name in ("ours_tokens_per_second", "peer_tokens_per_second", "ratio"):
            print(f"  {name:24} {shape[name]}")


if __name__ == "__main__":
    main()
