"""Probes a model, and trains the jobs that `gvm init` writes for this machine's GPUs, with both baselines.

    python -m benchmarks.first_hour [--model ID] [--dataset FILE] [--iterations 5] [--device cpu]

Prints measured times and memory beside those of `gvm plan`, as Markdown. The plan is given the run's real lengths.
`--device cpu` pretends two H100s for init and the plan, and runs much smaller iterations without them.
"""

import argparse
import json
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from statistics import fmean, median
from typing import Any

from benchmarks import rehearsal
from benchmarks.devices import Device, add_device
from benchmarks.studies.tables import markdown
from tests.support.job_files import Settings, read_job, set_fields

from gvm_api import yaml_format
from gvm_api.iteration import IterationRecord
from gvm_cli.run.gpus import visible_gpus
from gvm_runs.directory import RunDirectory

MODELS: dict[Device, str] = {"cuda": "Qwen/Qwen2.5-Math-1.5B", "cpu": rehearsal.MODEL}
BASELINES = ("group", "weighted")
_PRETENDED = ["--gpus", "2", "--gpu", "H100"]
_COMMAND_SECONDS, _POLL_SECONDS = 7200, 1.0

Row = dict[str, str]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--model", help=f"a hub ID or a folder; default: {MODELS['cuda']}")
    parser.add_argument("--dataset", default=str(rehearsal.DATASET), help="as for gvm init; default: word problems")
    parser.add_argument("--iterations", type=int, default=5, help="of each job, at least 3")
    add_device(parser, default="cuda")
    options = parser.parse_args()
    if options.iterations < 3:
        parser.error(f"--iterations {options.iterations} leaves no typical iteration to time; give 3 or more")
    model = options.model or MODELS[options.device]
    machine = _PRETENDED if options.device == "cpu" else ["--gpus", str(len(visible_gpus()))]
    with tempfile.TemporaryDirectory() as folder:
        files = {baseline: Path(folder, f"{baseline}.yaml") for baseline in BASELINES}
        for baseline, file in files.items():
            _gvm("init", file, "--model", model, "--dataset", options.dataset, "--baseline", baseline, *machine)
        runnable = {name: _runnable(file, options.device, options.iterations) for name, file in files.items()}
        print(f"Model {model}, data {Path(options.dataset).name}.\n", flush=True)
        prompts = ["--prompts", "32"] if options.device == "cpu" else []
        probe = json.loads(_gvm("probe", runnable["weighted"], "--json", "--run-dir", Path(folder, "probe"), *prompts))
        counts = probe["promptsByAccepted"]
        print(f"Probe: {probe['verdict']['reason']}. Prompts with 0 to 4 accepted responses: {counts}.", flush=True)
        for baseline, file in runnable.items():
            run, peaks = RunDirectory(Path(folder, baseline)), dict[str, float]()
            _gvm("run", file, "--run-dir", run.path, meanwhile=partial(_note_memory, peaks))
            lines = run.read_metrics().records
            plan = _plan(files[baseline], file, lines, machine[2:])
            print(f"\n### baseline: {baseline}\n\n{markdown(comparison(lines, plan, peaks))}", flush=True)


def _runnable(file: Path, device: Device, num_iterations: int) -> Path:
    """Init's job with fewer iterations, and for a CPU also with small ones and a reward that they can meet."""
    job = rehearsal.written_out(file)
    if device == "cpu":
        rehearsal.shrink(job["spec"], device)
    set_fields(job["spec"], {"algorithm.maxIterations": num_iterations})
    (changed := file.with_suffix(".short.yaml")).write_text(yaml_format.dump(job))
    return changed


def _plan(original: Path, trained: Path, lines: Sequence[IterationRecord], gpu: Sequence[str]) -> dict[str, Any]:
    """`gvm plan` for init's layout, with the batch and the lengths of the run."""
    spec, typical = read_job(trained)["spec"], lines[1:]
    prefilled = fmean((line.work.prefilled if line.work else 0) / (line.num_sampled or 1) for line in typical)
    settings: Settings = {
        "algorithm.samplesPerIteration": "null",
        "algorithm.promptsPerIteration": spec["algorithm"]["promptsPerIteration"],
        "allocation.samplesPerPrompt": spec["allocation"]["samplesPerPrompt"],
    }
    assumed = {
        "--prompt-tokens": min(max(round(prefilled), 1), spec["dataset"]["maxPromptTokens"]),
        "--response-tokens": max(round(fmean(line.response_tokens_mean or 0.0 for line in typical)), 1),
        "--accept-rate": min(max(fmean(line.accept_rate or 0.0 for line in typical), 0.01), 0.99),
    }
    options = [f"--set={name}={value}" for name, value in settings.items()]
    options += [f"{name}={value}" for name, value in assumed.items()]
    plan: dict[str, Any] = json.loads(_gvm("plan", original, "--json", *gpu, *options))
    return plan


def comparison(lines: Sequence[IterationRecord], plan: dict[str, Any], peaks: dict[str, float]) -> list[Row]:
    """Medians without the first iteration, which compiles kernels, and the last, which overlaps with nothing."""

    def typical(figure: Callable[[IterationRecord], float | None]) -> float:
        return median(figure(line) or 0.0 for line in lines[2:-1])

    def spent(*stages: str) -> float:
        return typical(lambda line: sum(line.stage_seconds(stage) or 0.0 for stage in stages))

    planned = {stage["name"]: stage["seconds"] for stage in (*plan["stages"], plan["allocation"])}
    measured = {
        "sampling": typical(lambda line: (line.num_samples or 0) / (line.samples_per_second or 1.0)),
        "training": spent("train"),
        "weight sync": spent("sync"),
        "allocation": spent("plan", "score"),
    }
    rows = [(name, f"{measured[name]:.1f} s", f"{seconds:.1f} s") for name, seconds in planned.items()]
    whole = spent("total") - spent("evaluate", "checkpoint")
    trained = typical(lambda line: line.work.trained if line.work else 0)
    work, servers = plan["iteration"], plan["server_memory"]
    memory = ", ".join(f"GPU {index}: {peak:.1f}" for index, peak in peaks.items()) or "no GPU was found"
    server_bytes = sum(size for part, size in servers.items() if part != "num_sequences")
    first, last = (next(iter(line.scores.values())).accuracy for line in (lines[0], lines[-1]))
    rows += [
        ("iteration, without evaluation and checkpoint", f"{whole:.1f} s", f"{work['seconds']:.1f} s"),
        ("trained tokens", f"{trained:,.0f}", f"{work['tokens_trained'] - work['tokens_shared']:,}"),
        ("peak GB", memory, f"learner {plan['learner_memory']['peak'] / 1e9:.1f}, server {server_bytes / 1e9:.1f}"),
        ("held-out accuracy", f"{first:.3f} to {last:.3f}", ""),
    ]
    title = f"{plan['num_gpus']['learner']} + {plan['num_gpus']['servers']} × {plan['gpu']}"
    return [{title: name, "measured": ours, "planned": theirs} for name, ours, theirs in rows]


def _note_memory(peaks: dict[str, float]) -> None:
    if (program := shutil.which("nvidia-smi")) is None:
        return
    command = [program, "--query-gpu=index,memory.used", "--format=csv,noheader,nounits"]
    for line in subprocess.run(command, capture_output=True, text=True, timeout=30, check=False).stdout.splitlines():
        index, _, used = line.partition(", ")
        if used.isdecimal():  # MIG slices do not tell
            peaks[index] = max(peaks.get(index, 0.0), int(used) * 2**20 / 1e9)


def _gvm(*arguments: object, meanwhile: Callable[[], None] = lambda: None) -> str:
    """The command's output. If it fails, this program ends with its messages."""
    command, deadline = (
        [sys.executable, "-m", "gvm_cli.main", *map(str, arguments)],
        time.monotonic() + _COMMAND_SECONDS,
    )
    with tempfile.TemporaryFile("w+") as output:
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output) as process:
            try:
                while process.poll() is None and time.monotonic() < deadline:
                    meanwhile()
                    time.sleep(_POLL_SECONDS)
            finally:
                process.terminate()  # it has its own deadline for stopping
        output.seek(0)
        if process.returncode:
            sys.exit(f"{output.read()[-4000:]}gvm {arguments[0]} ended with exit code {process.returncode}")
        return output.read()


if __name__ == "__main__":
    main()
