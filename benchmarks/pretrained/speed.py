"""Seconds per iteration of the example's job, beside a bare loop and TRL. Run it on idle cores.

    python -m benchmarks.pretrained.speed [--iterations 20] [--trl-iterations 4] [--seeds 0 1 2] [--release CLONE]

All three draw four samples for each of 16 prompts, and make one update of the same adapter. Ours is `gvm run` with
gvm_auto, vLLM, the allocator, weight syncs, checks and records, but without evaluations and checkpoints. They run one
after the other for each seed. A run's figure is the mean of its iterations after the first, and the table has their
median and range over the seeds.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from statistics import fmean, median

import psutil
from benchmarks.pretrained.task import NUM_SAMPLES, ROOT, write_job
from benchmarks.versus_trl.process import lines, trl
from tests.support.job_files import Settings

_GROUPS_OF_FOUR: Settings = {
    "allocation": {"policy": "uniform", "samplesPerPrompt": 4},
    "algorithm.promptsPerIteration": NUM_SAMPLES // 4,
}
_STAGES = {"main": "of which sampling", "train": "training", "sync": "weight sync and its checks"}
_BARE = {"seconds": "bare loop", "sampling": "bare loop: sampling", "groups": "bare loop: trained groups"}


def measure(folder: Path, seed: int, iterations: int, trl_iterations: int, release: Path | None) -> dict[str, float]:
    """Seconds per iteration by name."""
    settings: Settings = {"algorithm.seed": seed, "algorithm.maxIterations": iterations}
    settings["allocation.policy"] = "gvm_auto"
    # A run writes a checkpoint after its last iteration.
    job = write_job(folder / "ours.yaml", settings | {"algorithm.maxIterations": iterations + 1})
    seconds = _run(job, folder / "run", ROOT)
    if release is not None:
        seconds |= {f"release: {name}": value for name, value in _run(job, folder / "release", release).items()}
        seconds["release / ours"] = seconds["release: ours"] / seconds["ours"]
    job = write_job(folder / "peers.yaml", settings | _GROUPS_OF_FOUR)
    bare = [json.loads(line) for line in _output("benchmarks.pretrained.bare", str(job)).splitlines()[1:]]
    seconds |= {name: fmean(line[key] for line in bare) for key, name in _BARE.items()}
    if trl_iterations:
        with trl(job, "--iterations", str(trl_iterations), "--micro-batches", "4") as process:
            seconds["TRL"] = fmean([line["seconds"] for line in lines(process)][1:])
    return seconds


def _run(job: Path, run_dir: Path, clone: Path) -> dict[str, float]:
    """`gvm run` with the code in `clone`. Memory is the proportional set size of all its processes."""
    folders = {str(package.parent) for package in clone.resolve().glob("*/gvm_*")}
    command = [sys.executable, "-m", "gvm_cli", "run", "--quiet", "--static", str(job), "--run-dir", str(run_dir)]
    process = psutil.Popen(command, stdout=subprocess.DEVNULL, env=os.environ | {"PYTHONPATH": ":".join(folders)})
    peak, deadline = 0, time.monotonic() + 3600
    while process.poll() is None:
        if time.monotonic() > deadline:
            process.terminate()
        with suppress(psutil.NoSuchProcess):  # the next reading is without it
            peak = max(peak, sum(p.memory_full_info().pss for p in [process, *process.children(recursive=True)]))
        time.sleep(2)
    if process.returncode:
        raise subprocess.CalledProcessError(process.returncode, command)
    lines = [json.loads(line) for line in (run_dir / "metrics.jsonl").read_text().splitlines()][2:-1]
    means = {stage: fmean(line["seconds"].get(stage, 0.0) for line in lines) for stage in ("total", *_STAGES)}
    figures = {"ours": means["total"]} | {name: means[stage] for stage, name in _STAGES.items()}
    figures["trained groups"] = fmean(line["num_with_gradient"] for line in lines)
    return figures | {"share of the sync": means["sync"] / means["total"], "peak memory in GiB": peak / 2**30}


def _output(module: str, *arguments: str) -> str:
    command = [sys.executable, "-m", module, *arguments]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=3600).stdout


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--iterations", type=int, default=20)
    parser.add_argument(
        "--trl-iterations", type=int, default=4, help="its iterations all take the same time; 0 skips it"
    )
    parser.add_argument("--seeds", type=int, nargs="+", default=[0, 1, 2])
    parser.add_argument("--release", type=Path, help="a clone of another release, to time it too")
    options = parser.parse_args()
    runs = []
    for seed in options.seeds:
        with tempfile.TemporaryDirectory(prefix="speed-") as folder:
            run = measure(Path(folder), seed, options.iterations, options.trl_iterations, options.release)
        run["ours / bare loop"] = run["ours"] / run["bare loop"]
        run |= {"TRL / ours": run["TRL"] / run["ours"]} if "TRL" in run else {}
        print(json.dumps(run), file=sys.stderr, flush=True)
        runs.append(run)
    for name in runs[0]:
        values = [run[name] for run in runs]
        print(f"| {name} | {median(values):.2f} ({min(values):.2f} to {max(values):.2f}) |")


if __name__ == "__main__":
    main()
