"""Weight sync compared with a copy of the same bytes.

    python -m benchmarks.weight_sync [--shape Qwen2.5-0.5B] [--layers 6] [--folder /dev/shm] [--json]

Starts a real vLLM server with random weights in a real shape, and sends them as the learner does after an iteration:
written as shards, fetched, verified, and loaded into the running model. The peer is the least that any sync over a
network does: `python -m http.server` sends a file of the same size over the loopback, and the receiver writes it to its
disk. Both are repeated in turn. Prints seconds, and the ratio of neighbouring repetitions: smallest, median, largest.

A server on the learner's machine links the files instead of downloading them. If `--folder` is on another disk than
temporary files, it has to download them, as from another machine.
"""

import argparse
import asyncio
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import torch
from benchmarks.devices import add_device
from benchmarks.figures import spread, tell
from benchmarks.servers import rollout_server
from tests.support.real_shapes import SHAPES, write_policy
from torch import Tensor
from transformers import AutoModelForCausalLM

from gvm_api.spec import API_VERSION, KIND, GVMTrainingJob
from gvm_cli.run.ports import free_ports
from gvm_trainer.weight_sync.contract import WeightShape
from gvm_trainer.weight_sync.staged import HttpWeightSync


class LoadedWeights:
    """`Weights` that are completely in memory."""

    def __init__(self, named: Iterable[tuple[str, Tensor]]) -> None:
        self._named = [(name, tensor.detach()) for name, tensor in named]

    def declared(self) -> list[WeightShape]:
        """See `Weights.declared`."""
        return [WeightShape(name, tensor.dtype, tuple(tensor.shape)) for name, tensor in self._named]

    async def read[T](self, use: Callable[[Iterator[tuple[str, Tensor]]], T], *, trained_only: bool = False) -> T:  # noqa: ARG002  # they were chosen before
        """See `Weights.read`."""
        return await asyncio.to_thread(use, iter(self._named))


def server_job(model: dict[str, Any]) -> GVMTrainingJob:
    """A job with this `spec.model` and short sequences, of which only the server is started."""
    spec = {
        "model": model,
        "dataset": {"path": "unused.jsonl", "maxPromptTokens": 64},
        "rollout": {"maxResponseTokens": 64},
    }
    return GVMTrainingJob.model_validate(
        {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "weight-sync"}, "spec": spec}
    )


@contextmanager
def file_server(folder: Path) -> Iterator[str]:
    """Serves a directory over HTTP from a process of its own. Yields the URL."""
    (port,) = free_ports(1)
    command = [sys.executable, "-m", "http.server", str(port), "--bind", "127.0.0.1", "--directory", str(folder)]
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        time.sleep(1.0)
        yield f"http://127.0.0.1:{port}"
    finally:
        process.terminate()
        process.wait()


def copy(url: str, target: Path) -> float:
    """Seconds for downloading a file to `target`."""
    without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    begun = time.perf_counter()
    with without_proxy.open(url, timeout=60) as response, target.open("wb") as file:
        shutil.copyfileobj(response, file, 1024 * 1024)
    return time.perf_counter() - begun


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    parser.add_argument("--shape", choices=tuple(SHAPES), default="Qwen2.5-0.5B")
    parser.add_argument("--layers", type=int, default=6, help="of the model; the vocabulary stays complete")
    parser.add_argument("--repeats", type=int, default=5)
    parser.add_argument("--folder", type=Path, help="where the learner writes the weights; by default a temporary one")
    add_device(parser)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch, tempfile.TemporaryDirectory(dir=options.folder) as written:
        folder = Path(scratch)
        write_policy(folder / "policy", options.shape, num_hidden_layers=options.layers)
        job = server_job({"path": str(folder / "policy"), "dtype": "float32"})
        model: torch.nn.Module = AutoModelForCausalLM.from_pretrained(folder / "policy", dtype=torch.float32)
        weights = LoadedWeights(model.to(options.device).named_parameters())
        with rollout_server(job, folder / "server.log", options.device) as url, file_server(folder) as files:
            sync = HttpWeightSync(
                [url], directory=Path(written), advertise_host="127.0.0.1", port=0, timeout_seconds=600
            )
            ours, peer, num_bytes = [], [], 0
            for version in range(options.repeats + 1):
                pushed = asyncio.run(sync.push(weights, version))
                num_bytes = pushed.num_bytes
                if version == 0:
                    (folder / "same").write_bytes(b"\1" * num_bytes)
                copied = copy(f"{files}/same", folder / "copy")
                if version:  # the first one warms up
                    ours.append(pushed.seconds)
                    peer.append(copied)
            sync.close()
    result = {
        "benchmark": "weight_sync",
        "shape": options.shape,
        "layers": options.layers,
        "gigabytes": round(num_bytes / 1e9, 3),
        "ours_seconds": spread(ours),
        "copy_seconds": spread(peer),
        "ratio": spread([our_time / peer_time for our_time, peer_time in zip(ours, peer, strict=True)]),
    }
    tell(result, as_json=options.json)


if __name__ == "__main__":
    main()
