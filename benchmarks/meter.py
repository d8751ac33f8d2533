"""What sketches, the variance meter and the prediction of acceptance rates add to the updates of a run.

    python -m benchmarks.meter [--job FILE] [--iterations 8] [--json]

Runs a job in the lab, and times its parts. `sketches` are computed during the updates. `meter` is what follows from
them: gradient norms, moments and the signal, including the allocator's answer. `prediction` is the pass over all
prompts that the allocator chooses from, without fitting the predictor. All are shares of the time that the updates
take without sketches: smallest, median and largest over the iterations after the first.
"""

import argparse
import logging
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import wraps
from inspect import iscoroutinefunction
from pathlib import Path
from unittest.mock import patch

import numpy as np
import yaml
from benchmarks.figures import spread, tell
from benchmarks.job_files import read_job, set_fields
from benchmarks.lab.run import one_rank, run_around
from benchmarks.lab.sampler import Sampler
from benchmarks.overlap import read
from transformers import AutoTokenizer

from gvm_api.load import load_job
from gvm_trainer import update
from gvm_trainer.allocation.gradient_reports import GradientReporter
from gvm_trainer.engine.engine import Engine
from gvm_trainer.engine.sketches import SketchSum


class Clock:
    """Adds up the seconds that calls take, by part and iteration."""

    def __init__(self) -> None:
        self.iteration = 0
        self.seconds: defaultdict[tuple[str, int], float] = defaultdict(float)

    def timing(self, part: str, owner: object, name: str) -> AbstractContextManager[object]:
        """Count the calls of a function towards `part`."""
        function = getattr(owner, name)

        @wraps(function)
        def timed(*arguments: object, **settings: object) -> object:
            with self._running(part):
                return function(*arguments, **settings)

        @wraps(function)
        async def awaited(*arguments: object, **settings: object) -> object:
            with self._running(part):
                return await function(*arguments, **settings)

        return patch.object(owner, name, awaited if iscoroutinefunction(function) else timed)

    @contextmanager
    def _running(self, part: str) -> Iterator[None]:
        self.iteration += part == "iteration"
        begun = time.perf_counter()
        yield
        self.seconds[part, self.iteration] += time.perf_counter() - begun


PARTS = (
    ("iteration", update.Updater, "run"),
    ("updates", Engine, "update"),
    ("sketches", SketchSum, "add"),
    ("sketches", SketchSum, "sketches"),
    ("meter", update, "keyed"),
    ("meter", update, "agreement"),
    ("meter", GradientReporter, "report"),
)


def measure(job_file: Path, run_dir: Path) -> dict[str, list[float]]:
    """The figures of a run."""
    spec, clock = load_job(job_file).spec, Clock()
    gang = one_rank(spec)
    sampler = Sampler(spec.model.path, end=int(AutoTokenizer.from_pretrained(spec.model.path).eos_token_id))
    with ExitStack() as stack:
        for part in PARTS:
            stack.enter_context(clock.timing(*part))
        run_around(gang, Engine(spec, gang), sampler, job_file, run_dir)
    gang.close()
    lines = [line for line in read(run_dir) if line.iteration > 1]
    updates, sketches, meter = (
        np.array([clock.seconds[part, line.iteration] for line in lines]) for part in ("updates", "sketches", "meter")
    )
    prediction, plain = np.array([line.stage_seconds("score") or 0.0 for line in lines]), updates - sketches
    shares = {"sketches": sketches, "meter": meter, "together": sketches + meter, "prediction": prediction}
    return {"update_seconds": spread(plain.tolist())} | {n: spread((s / plain).tolist()) for n, s in shares.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--job", type=Path, default=Path("examples/arithmetic.yaml"))
    parser.add_argument("--iterations", type=int, default=8)
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    options = parser.parse_args()
    if options.iterations < 2:
        parser.error(f"--iterations {options.iterations}: the first iteration only warms up; give at least 2")
    spec = load_job(options.job).spec
    if spec.allocation.schedule != "sequential" or spec.algorithm.old_logprobs != "rollout":
        parser.error(f"--job {options.job} has a scoring pass; use schedule: sequential and oldLogprobs: rollout")
    logging.disable(logging.INFO)
    job = read_job(options.job)
    set_fields(job["spec"], {"algorithm.maxIterations": options.iterations, "evaluation": {}})
    with tempfile.TemporaryDirectory() as folder:
        job_file = Path(folder) / "job.yaml"
        job_file.write_text(yaml.safe_dump(job))
        found = measure(job_file, Path(folder) / "run")
    tell({"benchmark": "meter", **found}, as_json=options.json)


if __name__ == "__main__":
    main()
