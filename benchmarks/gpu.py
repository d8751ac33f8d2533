"""Tests a machine with NVIDIA GPUs. `make gpu` runs this in an environment with CUDA.

    python -m benchmarks.gpu [--model ID] [--dataset FILE] [--only PART …] [--device cpu] [--output FILE]

Begins with `first_hour`, which probes the model and trains init's jobs. Then it times an iteration beside TRL with vLLM
on word problems, and runs the tests marked `gpu`, short jobs with an adapter, colocation and NCCL (on your model, or
random weights in the shape of Qwen2.5-0.5B), one with Qwen3.5's linear attention on long responses, the rehearsal of
init's jobs, and the benchmarks. The result, time and last lines of each part are written to docs/gpu-results.md. If a
part fails, the next ones still run, and the exit code is 1.
`--device cpu` tries the same without a GPU, as far as that is possible.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from importlib import metadata
from pathlib import Path
from typing import Any

import torch
from benchmarks import rehearsal
from benchmarks.devices import Device, add_device
from benchmarks.servers import ONE_GPU, SHARED_GPU
from tests.support.job_files import Settings, set_fields, with_fixed_defaults
from tests.support.real_shapes import write_policy

from gvm_api.spec import API_VERSION, KIND
from gvm_checks.local_gpus import VARIABLE
from gvm_cli.run import gpus

ROOT = Path(__file__).parents[1]
TESTS = {
    "tests": ["-m", "gpu", "tests"],
    # On GPUs vLLM has another model runner than on CPUs, which also has to drop the samples of a client that has left.
    "hang-up": ["-k", "nobody_waits", "tests/integration/test_servers.py"],
}
JOBS: Mapping[str, Settings] = {
    "adapter": {"algorithm.maxStaleness": 1, "model.lora": {"rank": 8}},
    "served-adapter": {"model.lora": {"rank": 8, "serving": "adapter"}},
    "colocation": {"rollout.colocate": True},
    "nccl": {"weightSync.backend": "nccl"},
    "linear-attention": {
        "model.dtype": "bfloat16",
        "algorithm.promptsPerIteration": 8,
        "rollout.maxResponseTokens": 3968,
    },
}
OWN_MODELS: Mapping[str, tuple[str, Mapping[str, Any]]] = {
    "linear-attention": ("Qwen3.5-4B", {"num_hidden_layers": 4, "vocab_size": 32_000})
}
"""The jobs that always have random weights in a shape of their own, made small enough for one GPU."""
NEEDED_GPUS = {"tests": 1, "linear-attention": 1, "colocation": 1, "nccl": 2}
BENCHMARKS = ("learner_memory", "sampling", "rollout", "weight_sync", "adapter")
VARIANTS = {
    "two-stages": ["benchmarks.rollout", "--two-stages"],
    "download": ["benchmarks.weight_sync", "--folder", "/dev/shm"],  # another disk, so files cannot be linked
}
FIRST_HOUR = "first-hour"
BESIDE_TRL = "beside-trl"
PARTS = (FIRST_HOUR, BESIDE_TRL, *TESTS, *JOBS, *rehearsal.JOBS, *BENCHMARKS, *VARIANTS)
LAST_LINES = 30


@dataclass(frozen=True, kw_only=True, slots=True)
class Outcome:
    """The result of a part."""

    part: str
    command: str
    exit_code: int
    seconds: float
    output: str
    """Its last lines. If it failed, they end with its error messages."""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--model", help="a hub ID or a folder")
    parser.add_argument("--dataset", help="for init's jobs")
    parser.add_argument("--iterations", type=int, default=5, help="of each of init's jobs")
    parser.add_argument("--only", action="append", choices=PARTS, help="these parts only")
    parser.add_argument("--timeout", type=float, default=3600, help="seconds after which a part is stopped")
    add_device(parser, default="cuda")
    parser.add_argument("--output", type=Path, default=ROOT / "docs/gpu-results.md")
    arguments = parser.parse_args()
    for name in ("model", "dataset"):  # the parts run in the repository's root
        if (value := getattr(arguments, name)) and Path(value).exists():
            setattr(arguments, name, str(Path(value).absolute()))
    if arguments.device == "cuda" and not torch.cuda.is_available():
        sys.exit("gpu: torch finds no NVIDIA GPU here; run `make gpu` on a machine that has one")
    num_gpus = torch.cuda.device_count() if arguments.device == "cuda" else 0
    skipped = [part for part in arguments.only or PARTS if needed_gpus(part, arguments.device) > num_gpus]
    with tempfile.TemporaryDirectory() as folder:
        outcomes: list[Outcome] = []
        for part in arguments.only or PARTS:
            if part not in skipped:
                print(f"gpu: {part}", flush=True)
                outcomes.append(run(part, Path(folder), arguments))
                print(outcomes[-1].output, flush=True)
            # After each part, so that an interruption loses nothing.
            arguments.output.write_text(page(device_name(arguments.device), outcomes, skipped), encoding="utf-8")
    print(f"gpu: {arguments.output}")
    sys.exit(any(outcome.exit_code for outcome in outcomes))


def needed_gpus(part: str, device: Device) -> int:
    return rehearsal.needed_gpus(part) if part in rehearsal.JOBS and device == "cuda" else NEEDED_GPUS.get(part, 0)


def run(part: str, folder: Path, arguments: argparse.Namespace) -> Outcome:
    environment: Mapping[str, str] = os.environ
    if part == FIRST_HOUR:
        given = {name: getattr(arguments, name) for name in ("model", "dataset", "iterations", "device")}
        command = ["benchmarks.first_hour", *(f"--{name}={value}" for name, value in given.items() if value)]
    elif part == BESIDE_TRL:
        given = {name: getattr(arguments, name) for name in ("model", "device")}
        command = ["benchmarks.versus_trl.with_vllm", *(f"--{name}={value}" for name, value in given.items() if value)]
    elif part in TESTS:
        command = ["pytest", "-q", *TESTS[part]]
    elif part in JOBS:
        is_trained = arguments.model is not None and part not in OWN_MODELS
        job = manifest(policy(part, folder, arguments.model), arguments.device, is_trained=is_trained)
        set_fields(job["spec"], JOBS[part])
        (file := folder / f"{part}.json").write_text(json.dumps(job))
        command = ["gvm_cli.main", "run", str(file), "--run-dir", str(folder / part)]
        if len(visible := gpus.visible_gpus()) == 1:  # named twice, so that server and learner share it
            environment = {**os.environ, VARIABLE: ",".join(visible * 2)}
    elif part in rehearsal.JOBS:
        command = ["benchmarks.rehearsal", part, "--device", arguments.device]
    elif part in VARIANTS:
        command = [*VARIANTS[part], "--device", arguments.device]
    else:
        # The memory benchmark starts the learner, which takes a GPU if there is one.
        command = [f"benchmarks.{part}", *([] if part == "learner_memory" else ["--device", arguments.device])]
    start = time.monotonic()
    # SIGINT lets a part stop its servers. Output goes to files, because a process left behind would keep a pipe open.
    limit = ["timeout", "--foreground", "--verbose", "--signal=INT", "--kill-after=60", f"{arguments.timeout:g}"]
    out, errors = folder / f"{part}.out", folder / f"{part}.err"
    with out.open("w") as stdout, errors.open("w") as stderr:
        done = subprocess.run(
            [*limit, sys.executable, "-m", *command],
            cwd=ROOT,
            env=environment,
            stdout=stdout,
            stderr=stderr,
            check=False,
        )
    output = out.read_text(errors="replace") + (errors.read_text(errors="replace") if done.returncode else "")
    return Outcome(
        part=part,
        command=" ".join(["python -m", *command]).replace(str(folder), "FOLDER"),
        exit_code=done.returncode,
        seconds=time.monotonic() - start,
        output=output.strip()
        if part == FIRST_HOUR and not done.returncode
        else "\n".join(output.splitlines()[-LAST_LINES:]),
    )


def policy(part: str, folder: Path, model: str | None) -> Path | str:
    """The part's own model, or the user's, or else random weights, which are written once."""
    if part in OWN_MODELS:
        name, changes = OWN_MODELS[part]
        write_policy(folder / name, name, **changes)
        return folder / name
    if model is None and not (folder / "policy").exists():
        write_policy(folder / "policy", "Qwen2.5-0.5B")
    return model or folder / "policy"


def manifest(model: Path | str, device: Device, *, is_trained: bool) -> dict[str, Any]:
    """A job with sums from the arithmetic example. It fits a single GPU of 24 GB with a model of 0.5B parameters.

    Unless the model is trained, every response that ends with an even digit is accepted.
    """
    spec: dict[str, Any] = {
        "model": {"path": str(model)},
        "dataset": {"path": str(ROOT / "examples/arithmetic/train.jsonl"), "idField": "id", "maxPromptTokens": 128},
        "reward": {"type": "math"} if is_trained else {"type": "regex", "pattern": "[02468]$"},
        "algorithm": {"name": "grpo", "baseline": "weighted", "promptsPerIteration": 256, "maxIterations": 3},
        "allocation": {"policy": "gvm_auto", "samplesPerPrompt": 4 if device == "cuda" else 0.125},
        "rollout": {"maxResponseTokens": 256},
        "learner": {"gradientCheckpointing": True, "microBatchTokens": 4096},
    }
    if is_trained:  # the math reward looks for a box
        spec["dataset"]["promptTemplate"] = "{prompt} Put your final answer within \\boxed{}."
    if device == "cuda":
        set_fields(spec, {"rollout.resources": ONE_GPU, "rollout.engineArgs": SHARED_GPU, "learner.resources": ONE_GPU})
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "gpu"}, "spec": with_fixed_defaults(spec)}


def device_name(device: str) -> str:
    if device == "cpu":
        return "CPU"
    names = [torch.cuda.get_device_name(index) for index in range(torch.cuda.device_count())]
    return f"{len(names)} × {names[0]}"


def page(device: str, outcomes: Sequence[Outcome], skipped: Sequence[str]) -> str:
    """The results as Markdown."""
    packages = (f"{name} {metadata.version(name)}" for name in ("gvm-operator", "torch", "transformers", "deepspeed"))
    versions = f"{', '.join(packages)}, {datetime.now(UTC):%Y-%m-%d}"
    lines = [f"# Measured on {device}", "", f"Written by `make gpu`; {versions}.", "", "| part | outcome | time |"]
    lines.append("|---|---|---|")
    for outcome in outcomes:
        word = "done" if outcome.exit_code == 0 else f"failed (exit {outcome.exit_code})"
        lines.append(f"| {outcome.part} | {word} | {outcome.seconds:.0f} s |")
    lines += [f"| {part} | not run, because there are too few GPUs | |" for part in skipped]
    for outcome in outcomes:
        is_markdown = outcome.part == FIRST_HOUR and not outcome.exit_code
        output = [outcome.output] if is_markdown else ["```", outcome.output, "```"]
        lines += ["", f"## {outcome.part}", "", f"    {outcome.command}", "", *output]
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    main()
