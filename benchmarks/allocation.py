"""Times sample sizes for a million prompts: the exact integer optimum compared with a rounded continuous one.

The peer solves the same problem with scipy: brentq finds the multiplier of n_i = clip(√v_i·τ, floor, cap), np.round
rounds, and sizes are corrected by ±1 until the sum fits, like in the paper's code. Both get the same coefficients in
the same run, alternately. `gvm allocate` is timed as a whole process, with JSON lines in and out.
    python -m benchmarks.allocation [--json] [--prompts M] [--repeats R]
"""

import argparse
import json
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypedDict

import numpy as np
from scipy.optimize import brentq  # type: ignore[import-untyped]  # has no type hints

from gvm_allocator.allocation.apportion import apportion
from gvm_allocator.allocation.arrays import FloatArray, IntArray
from gvm_allocator.allocation.two_stage import PromptStatistics, TwoStageSettings, get_coefficients

PER_PROMPT, FLOOR, CAP = 8, 1, 64
COMMAND = "import typer; from gvm_cli.allocate.command import allocate; typer.run(allocate)"


class Result(TypedDict):
    """Measurements. Each list has one value per repetition."""

    num_prompts: int
    budget: int
    exact_seconds: list[float]
    peer_seconds: list[float]
    command_seconds: list[float]
    command_cpu_seconds: list[float]
    peer_excess_variance: float
    ratio: float


def peer(coefficients: FloatArray, budget: int, *, floor: int, cap: int) -> IntArray:
    """Continuous Neyman allocation within bounds, rounded and repaired."""
    roots = np.sqrt(coefficients)

    def excess(tau: float) -> float:
        return float(np.clip(roots * tau, floor, cap).sum()) - budget

    exact = np.clip(roots * brentq(excess, 0.0, cap / roots.min(), rtol=1e-12), floor, cap)
    sizes: IntArray = np.round(exact).astype(np.int64)
    error = budget - int(sizes.sum())
    residuals = exact - sizes
    order = np.argsort(-residuals if error > 0 else residuals)
    sizes[order[: abs(error)]] += np.sign(error)
    return sizes


def timed(work: Callable[[], IntArray]) -> tuple[float, IntArray]:
    started = time.perf_counter()
    sizes = work()
    return time.perf_counter() - started, sizes


def command_seconds(source: Path, num_prompts: int, budget: int) -> tuple[float, float]:
    """Wall and processor time of one process. On a busy machine the latter is more reliable."""
    target = source.with_name("sizes.jsonl")
    started, before = time.perf_counter(), resource.getrusage(resource.RUSAGE_CHILDREN)
    with source.open("rb") as stdin, target.open("wb") as stdout:
        arguments = [sys.executable, "-c", COMMAND, "--budget", str(budget)]
        subprocess.run(arguments, stdin=stdin, stdout=stdout, stderr=subprocess.DEVNULL, check=True)
    seconds, after = time.perf_counter() - started, resource.getrusage(resource.RUSAGE_CHILDREN)
    assert target.read_bytes().count(b"\n") == num_prompts, "one size a prompt"
    return seconds, after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def measure(num_prompts: int, repeats: int, folder: Path) -> Result:
    random = np.random.default_rng(0)
    p = np.clip(random.beta(0.5, 0.5, num_prompts), 1e-3, 1.0)
    G = random.lognormal(0.0, 1.0, num_prompts)
    v = get_coefficients("gvm_paper")(PromptStatistics(accept_rate=p, grad_norm=G), TwoStageSettings())
    budget = PER_PROMPT * num_prompts
    rows = zip(p.tolist(), G.tolist(), strict=True)
    text = (f'{{"id":"prompt-{i}","accept_rate":{a},"grad_norm":{g}}}\n' for i, (a, g) in enumerate(rows))
    source = folder / "statistics.jsonl"
    source.write_text("".join(text), encoding="utf-8")
    exact_seconds, peer_seconds, cli_seconds, cli_cpu_seconds = [], [], [], []
    exact_sizes = peer_sizes = np.empty(0, dtype=np.int64)
    for _ in range(repeats):
        seconds, exact_sizes = timed(lambda: apportion(v, budget, floor=FLOOR, cap=CAP))
        exact_seconds.append(seconds)
        seconds, peer_sizes = timed(lambda: peer(v, budget, floor=FLOOR, cap=CAP))
        peer_seconds.append(seconds)
        seconds, cpu_seconds = command_seconds(source, num_prompts, budget)
        cli_seconds.append(seconds)
        cli_cpu_seconds.append(cpu_seconds)
    assert exact_sizes.sum() == peer_sizes.sum() == budget, "the same work"
    return {
        "num_prompts": num_prompts,
        "budget": budget,
        "exact_seconds": exact_seconds,
        "peer_seconds": peer_seconds,
        "command_seconds": cli_seconds,
        "command_cpu_seconds": cli_cpu_seconds,
        "peer_excess_variance": float((v / peer_sizes).sum() / (v / exact_sizes).sum() - 1),
        "ratio": statistics.median(peer_seconds) / statistics.median(exact_seconds),
    }


def report(name: str, seconds: list[float]) -> None:
    median, low, high = statistics.median(seconds), min(seconds), max(seconds)
    print(f"{name:<36} {median:7.3f} s  ({low:.3f} to {high:.3f}, {len(seconds)} runs)")


def main() -> None:
    parser = argparse.ArgumentParser(description="Time the allocation of a million prompts.")
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    parser.add_argument("--prompts", type=int, default=1_000_000)
    parser.add_argument("--repeats", type=int, default=5)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        result = measure(arguments.prompts, arguments.repeats, Path(folder))
    if arguments.json:
        print(json.dumps(result))
        return
    print(f"{result['num_prompts']} prompts, {result['budget']} samples, floor {FLOOR}, cap {CAP}")
    report("exact integer optimum", result["exact_seconds"])
    report("scipy brentq + round and repair", result["peer_seconds"])
    report("gvm allocate, process start to end", result["command_seconds"])
    report("the same, processor time", result["command_cpu_seconds"])
    print(f"the peer's variance is {result['peer_excess_variance']:.3g} above the optimum (relative)")
    print(f"ratio {result['ratio']:.2f}  (peer / exact, medians)")


if __name__ == "__main__":
    main()
