"""Simulates gvm_select with the budget of `gvm init` on the log of a real run. Prints a Markdown table.

    python -m benchmarks.recorded_run LOG [--seeds 3] [--only TEXT ...]

Gains are gradient signal per cost over uniform groups of 8, as `gvm simulate --log` scores them, with their standard
deviation over seeds. They are not training results.
"""

import argparse
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import numpy as np
from tests.support.job_files import Settings, read_job, with_fixed_defaults

from gvm_allocator.allocation.arrays import FloatArray
from gvm_api.load import validate_job
from gvm_cli.simulate.gains import SCORINGS
from gvm_cli.simulate.jobs import SimulatedJob
from gvm_cli.simulate.log_simulation import forecast_log_loss, simulate_jobs
from gvm_cli.simulate.logged_rates import LoggedRates
from gvm_cli.simulate.logged_world import Known, LoggedPool
from gvm_trainer.rollout_logs import Acceptance, read_log

_EXAMPLE = Path(__file__).parents[1] / "examples/qwen2.5-math-1.5b.yaml"
_ITERATIONS, _SAMPLES = 90, 2048
_SMALL_POOL, _LARGE_POOL = 14_500, 150_000
_ALGORITHMS = {"grpo": "GRPO", "raftpp": "RAFT++"}


def _known(rates: Callable[[FloatArray], FloatArray]) -> Known:
    """Eight results of each prompt, at rates that are made from the true ones at the start."""

    def known(pool: LoggedPool, generator: np.random.Generator) -> tuple[FloatArray, FloatArray]:
        accepted = generator.binomial(8, rates(pool.first_rates))
        return accepted.astype(float), np.full(accepted.size, 8.0)

    return known


class Row(NamedTuple):
    """An algorithm on a pool of prompts."""

    algorithm: str
    pool: int
    known: Known | None

    @property
    def settings(self) -> Settings:
        """The fields with which a job samples one prompt in eight, or as few as the pool allows."""
        num_prompts = min(self.pool, _SAMPLES * (2 if self.algorithm == "grpo" else 8))
        return {
            "algorithm": {"name": self.algorithm, "maxIterations": _ITERATIONS, "promptsPerIteration": num_prompts},
            "allocation": {"policy": "gvm_select", "cost": "total", "samplesPerPrompt": _SAMPLES / num_prompts},
        }


ROWS = {
    f"{title}, {pool:,} prompts{rates}": Row(algorithm, pool, known)
    for algorithm, title in _ALGORITHMS.items()
    for pool, rates, known in (
        (_SMALL_POOL, "", None),
        (_LARGE_POOL, "", None),
        (_LARGE_POOL, ", the policy's own rates", _known(lambda p: p)),
        (_LARGE_POOL, ", reversed rates", _known(lambda p: 1 - p)),
    )
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("log", type=Path)
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--only", nargs="+", default=[""], metavar="TEXT", help="the rows whose names contain one")
    options = parser.parse_args()
    rates = LoggedRates.fit(read_log(options.log, Acceptance()))
    titles = ["job", *(scoring.title for scoring in SCORINGS.values()), "log loss"]
    print(f"| {' | '.join(titles)} |\n|{'---|' * len(titles)}")
    for name in (name for name in ROWS if any(text in name for text in options.only)):
        row, job = ROWS[name], read_job(_EXAMPLE)
        job["spec"] = with_fixed_defaults(job["spec"] | row.settings)
        jobs = [SimulatedJob(label=name, spec=validate_job(job).spec)]
        gains = simulate_jobs(jobs, rates, seeds=range(options.seeds), pool=row.pool, known=row.known).gains[name]
        cells = [f"{gain.mean:.2f} ± {gain.deviation or 0:.2f}" for gain in gains.values()]
        loss = "" if row.known else f"{forecast_log_loss(jobs[0].spec, rates.log):.3f}"
        print(f"| {name} | {' | '.join(cells)} | {loss} |", flush=True)


if __name__ == "__main__":
    main()
