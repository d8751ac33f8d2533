"""Times each command on a small input, and on one a hundred times as large.

    python -m benchmarks.commands [--only report samples] [--repeats 3] [--folder build/commands]

The small input has 1,000 rows, a run of 10 iterations, and 2 jobs in a cluster. Data is for the arithmetic example's
model, on real vLLM. The runs that are read have a model without layers, and are kept in the folder for the next call.
The cluster is a control plane without nodes: etcd, kubectl and Kubernetes' servers must be on the PATH. Prints a table
of elapsed seconds, with the processor time of the command and its processes.
"""

import argparse
import json
import os
import random
import resource
import shlex
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from benchmarks.chaos.jobs import write_job
from benchmarks.many_jobs import install_crd, smallest_job
from tests.support.control_plane import control_plane
from tests.support.job_files import read_job, set_fields

from gvm_api import yaml_format
from gvm_runs.directory import RunDirectory

SCALES = (1, 100)
NUM_ROWS, NUM_ITERATIONS, NUM_JOBS = 1000, 10, 2
MODEL = Path("examples/arithmetic/policy").absolute()
COMMANDS = {
    "init": f"init out/job.yaml --model {MODEL} --dataset rows.jsonl --gpus 0 --prompt-template {{prompt}}",
    "validate": "validate job.yaml",
    "plan": "plan job.yaml",
    "render": "render job.yaml",
    "doctor": "doctor job.yaml --run-dir out/run",
    "probe": "probe job.yaml --run-dir out/run",
    "run": "run job.yaml --run-dir out/run",
    "eval": "eval job.yaml --run-dir out/run",
    "score": "score --reward exact < rows.jsonl",
    "allocate": "allocate --budget $BUDGET < rows.jsonl",
    "report": "report run -o out/report.html",
    "samples": "samples run",
    "search": "samples run --iteration all --search 9+9 --sort tokens",
    "compare": "compare a=run b=copy -o out/compare.html",
    "export": "export run out/model --checkpoint final",
    "status": "status",
}
"""The arguments of gvm, in the folder of an input."""
_READ_RUNS = {"report", "samples", "search", "compare", "export"}


def write_data(folder: Path, num_rows: int) -> None:
    """Sums, with the columns that `gvm score` and `gvm allocate` read too, and a job of two iterations on them."""
    generator = random.Random(0)
    with (folder / "rows.jsonl").open("w") as file:
        for index, pair in enumerate(generator.sample(range(10**6), num_rows)):
            a, b = divmod(pair, 1000)
            row = {"id": index, "prompt": f"{a}+{b}=", "answer": str(a + b), "completion": str(a + b + index % 2)}
            print(json.dumps(row | {"accept_rate": generator.random(), "grad_norm": generator.random()}), file=file)
    job = read_job(Path("examples/arithmetic.yaml"))
    del job["spec"]["evaluation"]
    paths = {"model.path": str(MODEL), "dataset.path": str(folder / "rows.jsonl")}
    set_fields(job["spec"], paths | {"algorithm.maxIterations": 2})
    (folder / "job.yaml").write_text(yaml_format.dump(job))


def write_runs(folder: Path, num_iterations: int) -> None:
    """A finished run, and a copy to compare it with."""
    if RunDirectory(folder / "copy").status.exists():
        return
    settings = {"storage": {"checkpointEveryIterations": 100}, "learner": {"learningRate": 1e-4}}
    job = write_job(folder, "gvm_auto", iterations=num_iterations, on_vllm=False, settings=settings)
    _call([sys.executable, "-m", "benchmarks.lab", str(job), f"--run-dir={folder / 'run'}"], Path.cwd())
    shutil.copytree(folder / "run", folder / "copy")


@contextmanager
def cluster(num_jobs: int) -> Iterator[Path]:
    """A control plane with jobs. Yields its kubeconfig."""
    with tempfile.TemporaryDirectory() as folder, control_plane(Path(folder)) as kubeconfig:
        install_crd(kubeconfig)
        jobs = {"apiVersion": "v1", "kind": "List", "items": [smallest_job(f"job-{n}") for n in range(num_jobs)]}
        Path(folder, "jobs.json").write_text(json.dumps(jobs))
        _call(["kubectl", f"--kubeconfig={kubeconfig}", "create", "-f", "jobs.json"], Path(folder))
        yield kubeconfig


def measure(name: str, folder: Path, *, scale: int, repeats: int) -> str:
    """The table's cell for a command and an input."""
    if name in _READ_RUNS:
        write_runs(folder, NUM_ITERATIONS * scale)
    arguments = COMMANDS[name].replace("$BUDGET", str(8 * NUM_ROWS * scale))
    if name != "status":
        return _cell([_timed(arguments, folder, Path(os.devnull)) for _ in range(repeats)])
    with cluster(NUM_JOBS * scale) as kubeconfig:
        return _cell([_timed(arguments, folder, kubeconfig) for _ in range(repeats)])


def _timed(arguments: str, folder: Path, kubeconfig: Path) -> tuple[float, float]:
    """Elapsed seconds, and processor seconds."""
    (folder / "out").mkdir()
    used, began = _processor_seconds(), time.perf_counter()
    try:
        line = f"{shlex.quote(sys.executable)} -m gvm_cli {arguments}"
        _call(["sh", "-c", line], folder, os.environ | {"KUBECONFIG": str(kubeconfig)})
        return time.perf_counter() - began, _processor_seconds() - used
    finally:
        shutil.rmtree(folder / "out")


def _call(command: list[str], folder: Path, variables: Mapping[str, str] | None = None) -> None:
    done = subprocess.run(
        command, cwd=folder, env=variables, stdin=subprocess.DEVNULL, capture_output=True, timeout=3600, check=False
    )
    if done.returncode:
        raise SystemExit(f"{shlex.join(command)} failed:\n{(done.stdout + done.stderr).decode()[-3000:]}")


def _processor_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _cell(times: Iterable[tuple[float, float]]) -> str:
    elapsed, processor = zip(*times, strict=True)
    spread = f" ({min(elapsed):.1f} to {max(elapsed):.1f})" if len(elapsed) > 1 else ""
    return f"{statistics.median(elapsed):.1f}{spread} | {statistics.median(processor):.1f}"


def main() -> None:
    """Write the inputs, and print a row for each command."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=COMMANDS, default=list(COMMANDS))
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--folder", type=Path, default=Path("build/commands"))
    options = parser.parse_args()
    folders = {scale: options.folder.absolute() / f"times-{scale}" for scale in SCALES}
    for scale, folder in folders.items():
        folder.mkdir(parents=True, exist_ok=True)
        write_data(folder, NUM_ROWS * scale)
    print("| command | small | processor | 100 times as large | processor |\n|---|---|---|---|---|")
    for name in options.only:
        cells = (measure(name, folder, scale=scale, repeats=options.repeats) for scale, folder in folders.items())
        print(f"| {name} | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
