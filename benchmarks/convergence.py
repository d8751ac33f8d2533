"""Accuracy by generated tokens with real servers: gvm compared with uniform sampling and other policies.

    python -m benchmarks.convergence [--job FILE] [--designs NAME ...] [--seeds 0 1 2] [--iterations 16] [--json]
    python -m benchmarks.convergence --lab --designs gvm --ablation --variant old:algorithm.replay.maxAge=8

Starts `gvm run` for each design and seed with a job file (by default the arithmetic example), and reads the runs'
records. Every design makes the same number of updates per iteration at the same learning rate. Tokens include the
pilot. gvm has the job file's budget, all others draw `--samples` per iteration. Widths are samples per prompt:
uniform-4 gives four samples to a quarter of the prompts to which uniform-1 gives one.

`ratios` compares the tokens to reach the best mean accuracy of the best uniform design without replay: its own tokens
divided by those of each design, linear between evaluations. Below 1 uniform is ahead, and 0 means never. Bounds come
from a bootstrap over paired seeds, and from the extremes of single pairs. Runs are kept, so a second call resumes or
reuses them.

With `--learning-rates` each design first chooses one of them on separate seeds.

`--lab` runs the same training loop around a sampler in the same process instead of vLLM, which starts much sooner.
It is for sweeps and ablations, see benchmarks/lab. `--variant` adds a design: gvm with some fields changed.
"""

import argparse
import itertools
import json
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import yaml
from benchmarks.job_files import change

from gvm_api.spec.policies import BUILT_IN
from gvm_cli.compare.seed_statistics import reach_ratio

Spec = dict[str, Any]
Curve = list[dict[str, float]]


def as_uniform(spec: Spec, samples: int, *, width: int, replays: bool = False) -> None:
    """Uniform: `samples` per iteration, `width` for each prompt, with as much replay as gvm has by default, or none."""
    spec["algorithm"]["promptsPerIteration"] = round(samples / width)
    spec["algorithm"]["replay"] = {"responsesPerIteration": 2 * samples if replays else 0}
    spec["allocation"] = {"policy": "uniform", "samplesPerPrompt": width}


def as_paper(spec: Spec, samples: int) -> None:
    """The paper's two-stage plan with four samples per prompt, two of them in the pilot."""
    spec["algorithm"]["promptsPerIteration"] = round(samples / 4)
    spec["allocation"] = {"policy": "gvm_paper", "schedule": "two_stage", "samplesPerPrompt": 4, "pilotSamples": 2}


def as_policy(spec: Spec, samples: int, *, policy: str, replays: bool = False) -> None:
    """Another policy on the same prompts, with as much replay as gvm has by default, or none."""
    spec["algorithm"]["replay"] = {"responsesPerIteration": 2 * samples if replays else 0}
    allocation = {"policy": policy, "samplesPerPrompt": samples / spec["algorithm"]["promptsPerIteration"]}
    spec["allocation"] = allocation | {k: v for k, v in spec["allocation"].items() if k == "maxSamples"}


def as_it_is(spec: Spec, samples: int) -> None:
    """The job file's own allocation."""


DESIGNS: dict[str, Callable[[Spec, int], None]] = {
    "gvm": as_it_is,
    "uniform-1": partial(as_uniform, width=1),
    "uniform-2": partial(as_uniform, width=2),
    "uniform-4": partial(as_uniform, width=4),
    "uniform-8": partial(as_uniform, width=8),
    "uniform-1-replay": partial(as_uniform, width=1, replays=True),
    "gvm-paper": as_paper,
}
_OTHERS = [name for name in BUILT_IN if name not in ("gvm", "gvm_paper", "uniform")]
DESIGNS |= {name: partial(as_policy, policy=name) for name in _OTHERS}
DESIGNS |= {f"{name}-replay": partial(as_policy, policy=name, replays=True) for name in _OTHERS}


def variant(text: str) -> tuple[str, Callable[[Spec, int], None]]:
    """A design from its name and fields, as in "narrow:algorithm.promptsPerIteration=512;allocation.maxSamples=4"."""
    name, _, settings = text.partition(":")
    return name, lambda spec, _: change(spec, settings.split(";"))


_REPLAY = "algorithm.replay.responsesPerIteration=256"
_PAPER = (
    "allocation={policy: gvm_paper, schedule: two_stage, samplesPerPrompt: 4, pilotSamples: 2};"
    f"algorithm.promptsPerIteration=32;{_REPLAY}"
)
ABLATION = (
    "no-replay:algorithm.replay.responsesPerIteration=0",
    "no-predictor:allocation.prior.source=population",
    "no-memory:allocation.memory=1e-6",
    "no-exploration:allocation.exploration=0",
    "token-budget:allocation.tokensPerPrompt=5.6",
    "raft:algorithm.name=raft",
    "overlap:algorithm.maxStaleness=1",
    f"rounds:algorithm.promptsPerIteration=128;allocation.samplesPerPrompt=1;{_REPLAY}",
    f"narrow:algorithm.promptsPerIteration=32;allocation.samplesPerPrompt=4;{_REPLAY}",
    f"paper-lagged:{_PAPER}",
    f"paper-current:{_PAPER};allocation.gradNorm.source=current",
)
"""Variants that each change one thing, with the budget of the arithmetic example: 128 samples, or 5,700 tokens."""

UNIFORM = ("uniform-1", "uniform-2", "uniform-4", "uniform-8")
_DEFAULT = [*UNIFORM, "uniform-1-replay", "gvm-paper", "gvm"]
_GRID_POINTS = 801


class Trial(NamedTuple):
    """One run."""

    design: str
    learning_rate: float | None
    """If None, the one in the job file is used."""

    seed: int

    def __str__(self) -> str:
        rate = "" if self.learning_rate is None else f"-lr{self.learning_rate:g}"
        return f"{self.design}{rate}-{self.seed}"


def run(options: argparse.Namespace, trial: Trial) -> Curve:
    """One run's evaluations: {tokens, accuracy} from before training to the end."""
    job = yaml.safe_load(options.job.read_text())
    spec = job["spec"]
    options.variants.get(trial.design, DESIGNS.get(trial.design, as_it_is))(spec, options.samples)
    spec["algorithm"] |= {"seed": trial.seed, "maxIterations": options.iterations}
    spec["evaluation"]["everyIterations"] = options.every
    if options.evaluation_samples:
        for dataset in spec["evaluation"]["datasets"]:
            dataset["samples"] = options.evaluation_samples
    if trial.learning_rate is not None:
        spec["learner"]["learningRate"] = trial.learning_rate
    options.folder.mkdir(parents=True, exist_ok=True)
    run_dir, file = options.folder / str(trial), options.folder / f"{trial}.yaml"
    file.write_text(yaml.safe_dump(job, sort_keys=False))
    status = run_dir / "status.json"
    if not (status.exists() and json.loads(status.read_text())["phase"] == "Succeeded"):
        runner = ["benchmarks.lab"] if options.lab else ["gvm_cli.main", "run", "--quiet"]
        command = [sys.executable, "-m", *runner, str(file), "--run-dir", str(run_dir)]
        with (options.folder / f"{trial}.log").open("w") as log:
            subprocess.run(command, check=True, stdout=log, stderr=log)
    lines = [json.loads(line) for line in (run_dir / "metrics.jsonl").read_text().splitlines()]
    name = spec["evaluation"]["datasets"][0]["name"]
    return [
        {
            "tokens": line.get("tokens_total") or 0,
            "accuracy": line["eval"][name]["accuracy"],
            "seconds": line["elapsed_seconds"],
        }
        for line in lines
        if line.get("eval")
    ]


def run_all(options: argparse.Namespace, trials: Sequence[Trial]) -> dict[Trial, Curve]:
    """The curves of all trials. Prints the progress."""
    started, done = time.monotonic(), itertools.count(1)

    def told(trial: Trial) -> Curve:
        curve = run(options, trial)
        number, spent = next(done), time.monotonic() - started
        left = spent / number * (len(trials) - number)
        print(
            f"{number}/{len(trials)} {trial}: {curve[-1]['accuracy']:.3f} after {curve[-1]['tokens']:.0f} tokens; "
            f"about {left / 60:.0f} min left",
            file=sys.stderr,
            flush=True,
        )
        return curve

    with ThreadPoolExecutor(options.parallel) as pool:
        return dict(zip(trials, pool.map(told, trials), strict=True))


def tuned(options: argparse.Namespace) -> dict[str, float | None]:
    """For each design, the learning rate with the best mean accuracy at the end, on seeds that are not reported."""
    if not options.learning_rates:
        return dict.fromkeys(options.designs)
    trials = [
        Trial(design, rate, seed)
        for seed in options.tuning_seeds
        for design in options.designs
        for rate in options.learning_rates
    ]
    curves = run_all(options, trials)
    return {
        design: max(
            options.learning_rates,
            key=lambda rate: statistics.fmean(
                curves[Trial(design, rate, seed)][-1]["accuracy"] for seed in options.tuning_seeds
            ),
        )
        for design in options.designs
    }


def mean_curve(curves: list[Curve]) -> Curve:
    """Means over seeds, point by point, with the spread (sample standard deviation) of the accuracy."""
    return [
        {
            "tokens": statistics.fmean(p["tokens"] for p in points),
            "accuracy": statistics.fmean(p["accuracy"] for p in points),
            "spread": statistics.stdev(p["accuracy"] for p in points) if len(points) > 1 else 0.0,
            "seconds": statistics.fmean(p["seconds"] for p in points),
        }
        for points in zip(*curves, strict=True)
    ]


def compared(found: dict[str, list[Curve]]) -> dict[str, Any]:
    """Mean curves, the best uniform design, and how many times fewer tokens the others need to reach its best."""
    means = {design: mean_curve(curves) for design, curves in found.items()}
    best = {design: max(p["accuracy"] for p in means[design]) for design in UNIFORM if design in means}
    if not best:
        return {"curves": means}
    winner = max(best, key=lambda design: best[design])
    grid = np.linspace(0.0, max(curve[-1]["tokens"] for curves in found.values() for curve in curves), _GRID_POINTS)
    on_grid = {
        design: np.stack([np.interp(grid, *_columns(curve)) for curve in curves]) for design, curves in found.items()
    }
    return {
        "curves": means,
        "best_uniform": winner,
        "best_accuracy": best[winner],
        "ratios": {
            design: asdict(reach_ratio(grid, curves, on_grid[winner], is_paired=True))
            for design, curves in on_grid.items()
        },
    }


def _columns(curve: Curve) -> tuple[list[float], list[float]]:
    return [point["tokens"] for point in curve], [point["accuracy"] for point in curve]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--job", type=Path, default=Path("examples/arithmetic.yaml"))
    parser.add_argument(
        "--designs", nargs="*", choices=DESIGNS, default=_DEFAULT, metavar="NAME", help=", ".join(DESIGNS)
    )
    parser.add_argument("--seeds", type=int, nargs="+", default=[0, 1, 2])
    parser.add_argument(
        "--learning-rates", type=float, nargs="+", default=[], help="tune each design's among these first"
    )
    parser.add_argument("--tuning-seeds", type=int, nargs="+", default=[100], help="for that; none of --seeds")
    parser.add_argument("--samples", type=int, default=512, help="per iteration, of all designs but gvm")
    parser.add_argument("--iterations", type=int, default=16)
    parser.add_argument("--every", type=int, default=2, help="iterations between evaluations")
    parser.add_argument(
        "--evaluation-samples",
        type=int,
        help="per held-out prompt, by default those of the job file; 8 halve the noise of 2",
    )
    parser.add_argument("--folder", type=Path, default=Path("runs/convergence"), help="where the runs are kept")
    parser.add_argument("--parallel", type=int, default=1, help="runs at a time")
    parser.add_argument("--lab", action="store_true", help="sample in the learner's process, without servers")
    parser.add_argument(
        "--variant", action="append", default=[], metavar="NAME:FIELD=VALUE[;FIELD=VALUE]", help="gvm, changed"
    )
    parser.add_argument(
        "--ablation", action="store_true", help="add one variant for each part of gvm, sized for the arithmetic example"
    )
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    options = parser.parse_args()
    options.variants = dict(map(variant, [*(ABLATION if options.ablation else ()), *options.variant]))
    options.designs += options.variants
    if options.learning_rates and set(options.seeds) & set(options.tuning_seeds):
        parser.error(f"--tuning-seeds {options.tuning_seeds} share some with --seeds {options.seeds}; give others")
    rates = tuned(options)
    trials = [Trial(design, rates[design], seed) for seed in options.seeds for design in options.designs]
    curves = run_all(options, trials)
    found = {
        design: [curves[Trial(design, rates[design], seed)] for seed in options.seeds] for design in options.designs
    }
    result = {"benchmark": "convergence", "seeds": options.seeds, "learning_rates": rates, **compared(found)}
    if options.json:
        print(json.dumps(result))
        return
    for design, curve in result["curves"].items():
        points = "  ".join(f"{p['tokens'] / 1000:.0f}k {p['accuracy']:.3f}±{p['spread']:.3f}" for p in curve)
        rate = "" if rates[design] is None else f", {rates[design]:g}"
        print(f"{design + rate:<24} {points}  {curve[-1]['seconds']:.0f} s")
    if "ratios" in result:
        print(f"tokens to the best of {result['best_uniform']}, {result['best_accuracy']:.3f}: how many times fewer")
        for design, ratio in result["ratios"].items():
            spread = "{low:.2f} to {high:.2f} by bootstrap, {smallest:.2f} to {largest:.2f} by seed".format(**ratio)
            said = f"{ratio['estimate']:.2f} ({spread})" if ratio["estimate"] else "does not reach it"
            print(f"  {design:<17} {said}")


if __name__ == "__main__":
    main()
