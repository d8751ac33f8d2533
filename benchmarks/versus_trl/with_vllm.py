"""Seconds per iteration beside TRL's GRPOTrainer that samples with vLLM, on the same CPUs or GPU. Keep them idle.

    python -m benchmarks.versus_trl.with_vllm [--device cuda] [--model ID] [--dataset FILE] [--set FIELD=VALUE …]

Both read the same job file. They draw groups of 8 responses to word problems, and train all weights in two updates,
with float32 master weights. The reward accepts responses of even length, so that nearly every group has a gradient
whatever the model can do, and we skip almost none. `--dataset` takes a JSON Lines file with `prompt` and `answer`.

TRL is set up as its guide to faster training advises: vLLM in its own process, bfloat16 on a GPU, and neither sleep
nor gradient checkpointing. It runs once for each size of `--micro-batch`, and its fastest run counts. Its kernels from
the hub need the package `kernels`, which is not pinned here. If you have it, add:

    --trl-config '{"model_init_kwargs": {"use_kernels": true, "attn_implementation": "kernels-community/flash-attn2"}}'

Times are the smallest, median and largest of the iterations after the first. Our last one, which saves, is left out.
"""

import argparse
import json
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from importlib.metadata import version
from itertools import pairwise
from pathlib import Path
from statistics import fmean
from typing import Any

from benchmarks.devices import Device, add_device
from benchmarks.figures import spread, tell
from benchmarks.servers import ONE_GPU
from benchmarks.versus_trl.process import TrlError, lines, trl
from tests.support.job_files import Settings, parse_settings, set_fields

from gvm_api.load import load_job
from gvm_api.spec import API_VERSION, KIND
from gvm_runs.directory import RunDirectory

DATASET = Path(__file__).parents[2] / "examples/word-problems/train.jsonl"
MICRO_BATCHES: dict[Device, list[int]] = {"cpu": [4], "cuda": [32, 128]}
_WORK: Settings = {
    "dataset.systemPrompt": r"Please reason step by step, and put your final answer within \boxed{}.",
    "reward": {"type": "regex", "pattern": r"(?s)\A(?:..)*\Z"},
    "algorithm": {"name": "grpo", "baseline": "group", "updatesPerIteration": 2},
    "allocation": {"policy": "uniform", "samplesPerPrompt": 8},
    "learner.learningRate": 1e-6,
    "evaluation.datasets": [],
    "storage.checkpointEveryIterations": 10_000,
}
_SIZES: dict[Device, Settings] = {
    "cpu": {
        "model": {"path": "HuggingFaceTB/SmolLM2-135M-Instruct", "dtype": "float32"},
        "algorithm.promptsPerIteration": 4,
        "rollout.maxResponseTokens": 64,
        "learner.microBatchTokens": 2048,
    },
    "cuda": {
        "model": {"path": "ibm-granite/granite-4.0-350m", "dtype": "bfloat16"},
        "algorithm.promptsPerIteration": 128,
        "rollout": {"maxResponseTokens": 512, "colocate": True, "resources": ONE_GPU},
        "learner.resources": ONE_GPU,
    },
}
_VLLM_ON_CPUS = {
    "VLLM_ENABLE_V1_MULTIPROCESSING": "0",
    "VLLM_CPU_KVCACHE_SPACE": "1",
    "VLLM_CPU_OMP_THREADS_BIND": "nobind",
    "TORCH_COMPILE_DISABLE": "1",
}
_RUN_SECONDS = 3600


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--model", help="a hub ID or a folder; default: SmolLM2-135M, and granite-4.0-350m on a GPU")
    parser.add_argument("--dataset", type=Path, default=DATASET, help="default: the example's word problems")
    parser.add_argument("--iterations", type=int, default=3, help="that are timed")
    parser.add_argument("--set", action="append", default=[], metavar="FIELD=VALUE", help="change the job")
    parser.add_argument("--micro-batch", type=int, nargs="+", metavar="N", help="samples in a pass of TRL")
    parser.add_argument("--trl-config", default="{}", metavar="JSON", help="further arguments of GRPOConfig")
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    add_device(parser)
    options = parser.parse_args()
    if options.iterations < 1:
        parser.error(f"--iterations {options.iterations} leaves nothing to time; give 1 or more")
    settings = {"dataset.path": str(options.dataset.absolute()), "algorithm.maxIterations": options.iterations + 2}
    settings |= ({"model.path": options.model} if options.model else {}) | parse_settings(options.set)
    job = manifest(options.device, settings)
    with tempfile.TemporaryDirectory() as folder:
        (file := Path(folder, "job.json")).write_text(json.dumps(job))
        ours = own_run(file)
        runs = [trl_run(file, size, options) for size in options.micro_batch or MICRO_BATCHES[options.device]]
    finished = [run for run in runs if "seconds" in run]
    theirs = min(finished, key=lambda run: run["seconds"][1], default=None)
    result = {"model": job["spec"]["model"]["path"], "trl_version": version("trl"), "trl_config": options.trl_config}
    result |= {"ours": ours, "trl": theirs, "other_trl_runs": [run for run in runs if run is not theirs]}
    result["trl_over_ours"] = theirs and round(theirs["seconds"][1] / ours["seconds"][1], 2)
    tell(result, as_json=options.json)
    if theirs is None:
        sys.exit("with_vllm: no run of TRL finished; if it ran out of memory, give a smaller --micro-batch")


def manifest(device: Device, settings: Settings) -> dict[str, Any]:
    """The job of both sides."""
    spec: dict[str, Any] = {}
    set_fields(spec, _WORK | _SIZES[device] | settings)
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "with-vllm"}, "spec": spec}


def own_run(file: Path) -> dict[str, Any]:
    """The figures of `gvm run`."""
    run = RunDirectory(file.with_name("run"))
    command = [sys.executable, "-m", "gvm_cli", "run", str(file), "--run-dir", str(run.path)]
    subprocess.run(
        ["timeout", "--foreground", "--signal=INT", str(_RUN_SECONDS), *command], stdout=sys.stderr, check=True
    )
    timed = [line for line in run.read_metrics().records if line.iteration > 1][:-1]
    mfu = _known(line.learner_mfu for line in timed)
    return {
        "seconds": spread(_known(line.stage_seconds("total") for line in timed)),
        "training_seconds": spread(_known(line.stage_seconds("train") for line in timed)),
        "response_tokens": round(fmean(_known(line.response_tokens_mean for line in timed)), 1),
        "groups_without_gradient": round(fmean(_known(line.zero_gradient_fraction for line in timed)), 3),
        "staleness": max(line.staleness or 0 for line in timed),
        "mfu": spread(mfu) if mfu else None,
    }


def _known(values: Iterable[float | None]) -> list[float]:
    return [value for value in values if value is not None]


def trl_run(file: Path, micro_batch: int, options: argparse.Namespace) -> dict[str, Any]:
    """The figures of TRL, or its failure, because a large micro-batch may not fit."""
    spec = load_job(file).spec
    num_samples = round(spec.algorithm.prompts_per_iteration * spec.allocation.samples_per_prompt)
    per_update = num_samples // spec.algorithm.updates_per_iteration
    num_passes = -(-per_update // micro_batch)
    arguments = [
        f"--iterations={options.iterations + 1}",
        f"--micro-batches={num_passes}",
        "--config",
        options.trl_config,
    ]
    variables = {"VLLM_HOST_IP": "127.0.0.1", "VLLM_NO_USAGE_STATS": "1"}
    try:
        with trl(
            file, "--vllm", *arguments, **variables, **(_VLLM_ON_CPUS if options.device == "cpu" else {})
        ) as process:
            iterations = list(lines(process))
    except TrlError as error:
        return {"micro_batch": micro_batch, "error": str(error)}
    lengths = ((line["tokens"] - before["tokens"]) / num_samples for before, line in pairwise(iterations))
    return {
        "micro_batch": per_update // num_passes,
        "seconds": spread([line["seconds"] for line in iterations[1:]]),
        "training_seconds": spread([line["updates"]["seconds"] for line in iterations[1:]]),
        "response_tokens": round(fmean(lengths), 1),
    }


if __name__ == "__main__":
    main()
