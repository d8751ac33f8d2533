"""The two ways in which servers use a low-rank adapter (model.lora.serving), compared on the same model.

    python -m benchmarks.adapter [--model FOLDER_OR_HUB_ID] [--rank 16] [--json]

Starts one real vLLM server for each way, and measures them in turn: a weight sync of the same adapter, then 32 samples
of 32 tokens. Without --model, the weights are random, in the shape of Qwen2.5-0.5B with 4 layers. Prints the smallest,
median and largest value of each figure, and for how many tokens between two syncs both ways take equally long. With
fewer tokens `adapter` is faster.
"""

import argparse
import asyncio
import statistics
import tempfile
import time
from contextlib import ExitStack, closing
from pathlib import Path

import httpx2
import torch
from benchmarks.devices import add_device
from benchmarks.figures import spread, tell
from benchmarks.servers import rollout_server
from benchmarks.weight_sync import LoadedWeights, server_job
from tests.support.real_shapes import write_policy
from transformers import AutoModelForCausalLM

from gvm_api.spec import LoraSpec
from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_trainer.engine.model.adapter import adapter_parameters, add_adapter, weights
from gvm_trainer.rollouts import samples_api
from gvm_trainer.rollouts.messages import SamplingParams
from gvm_trainer.weight_sync.staged import HttpWeightSync

WAYS = ("merged", "adapter")
NUM_SAMPLES, NUM_TOKENS = 32, 32


def random_adapter(path: str, rank: int) -> LoadedWeights:
    """An adapter for all linear layers, as the learner sends it."""
    torch.manual_seed(0)
    model = AutoModelForCausalLM.from_pretrained(path)
    add_adapter(model, LoraSpec(rank=rank))
    for matrix in adapter_parameters(model):
        torch.nn.init.normal_(matrix, std=0.01)
    return LoadedWeights((weight.name, weight.read()) for weight in weights(model, trained_only=True))


async def tokens_per_second(url: str) -> float:
    """The speed of one batch of samples."""
    requests = [SampleRequest(token_ids=tuple(range(10 + i, 18 + i)), seed=i) for i in range(NUM_SAMPLES)]
    begun, num_tokens = time.perf_counter(), 0
    async with httpx2.AsyncClient(trust_env=False) as http:
        params = SamplingParams(max_tokens=NUM_TOKENS)
        async for row in samples_api.stream(http, url, requests, params, silence_seconds=600):
            assert isinstance(row, Completion), row
            num_tokens += len(row.token_ids)
    return num_tokens / (time.perf_counter() - begun)


def measure(path: str, folder: Path, options: argparse.Namespace) -> dict[str, list[float]]:
    """Seconds of syncs and tokens per second, by name."""
    adapter = random_adapter(path, options.rank)
    measurements: dict[str, list[float]] = {}
    with ExitStack() as stack:
        servers = {}
        for way in WAYS:
            job = server_job({"path": path, "dtype": options.dtype, "lora": {"rank": options.rank, "serving": way}})
            url = stack.enter_context(rollout_server(job, folder / f"{way}.log", options.device))
            sync = HttpWeightSync(
                [url], directory=folder / way, advertise_host="127.0.0.1", port=0, timeout_seconds=600
            )
            servers[way] = url, stack.enter_context(closing(sync))
        for version in range(options.repeats + 1):
            for way, (url, sync) in servers.items():
                seconds, speed = asyncio.run(sync.push(adapter, version)).seconds, asyncio.run(tokens_per_second(url))
                if version:  # the first one warms up
                    measurements.setdefault(f"{way}_sync_seconds", []).append(seconds)
                    measurements.setdefault(f"{way}_tokens_per_second", []).append(speed)
    return measurements


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    parser.add_argument("--model", help="a folder or a hub ID")
    parser.add_argument("--dtype", choices=("auto", "float32", "bfloat16"), default="auto")
    parser.add_argument("--rank", type=int, default=16)
    parser.add_argument("--repeats", type=int, default=5)
    add_device(parser)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch)
        if options.model is None:
            write_policy(folder / "policy", "Qwen2.5-0.5B", num_hidden_layers=4)
        measurements = measure(options.model or str(folder / "policy"), folder, options)
    median = {name: statistics.median(values) for name, values in measurements.items()}
    saved = median["merged_sync_seconds"] - median["adapter_sync_seconds"]
    lost = 1 / median["adapter_tokens_per_second"] - 1 / median["merged_tokens_per_second"]
    figures = {name: spread(values) for name, values in measurements.items()}
    equal = round(saved / lost) if saved > 0 and lost > 0 else None
    tell({"benchmark": "adapter", **figures, "equal_at_tokens": equal}, as_json=options.json)


if __name__ == "__main__":
    main()
