"""What the variance meter and the prediction of acceptance rates add to the updates of a run.

    python -m benchmarks.meter [--job FILE] [--iterations 8] [--json]

Runs a job in the lab, and times its updates, which include the sketches (see benchmarks.sketches). `meter` is all the
rest of the training stage, so it is an upper bound: gradient norms and moments from the sketches, the allocator's
variances, and putting the mini-batches together. `prediction` is the pass over all prompts that the allocator chooses
from, without fitting the predictor. Both are shares of the updates' time: smallest, median and largest over the
iterations after the first.
"""

import argparse
import logging
import tempfile
import time
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

import yaml
from benchmarks.figures import spread, tell
from benchmarks.job_files import read_job, set_fields
from benchmarks.lab.run import one_rank, run_around
from benchmarks.lab.sampler import Sampler
from benchmarks.overlap import read
from transformers import AutoTokenizer

from gvm_api.load import load_job
from gvm_api.spec import JobSpec
from gvm_trainer.engine.engine import Engine, UpdateStats
from gvm_trainer.engine.gang import Gang
from gvm_trainer.samples import TrainingSample


class TimedEngine(Engine):
    """An engine that adds up the seconds of each iteration's updates."""

    def __init__(self, spec: JobSpec, gang: Gang) -> None:
        super().__init__(spec, gang)
        self.seconds: defaultdict[int, float] = defaultdict(float)

    def update(self, samples: Sequence[TrainingSample] | None, position: int = 0) -> UpdateStats:
        """See `Engine.update`."""
        begun = time.perf_counter()
        done = super().update(samples, position)
        self.seconds[1 + position // self.spec.algorithm.updates_per_iteration] += time.perf_counter() - begun
        return done


def measure(job_file: Path, run_dir: Path) -> dict[str, list[float]]:
    """The figures of a run."""
    spec = load_job(job_file).spec
    gang = one_rank(spec)
    engine = TimedEngine(spec, gang)
    sampler = Sampler(spec.model.path, end=int(AutoTokenizer.from_pretrained(spec.model.path).eos_token_id))
    run_around(gang, engine, sampler, job_file, run_dir)
    gang.close()
    timed = [(line, engine.seconds[line.iteration]) for line in read(run_dir) if line.iteration > 1]
    return {
        "update_seconds": spread([seconds for _, seconds in timed]),
        "meter": spread([(line.stage_seconds("train") or 0.0) / seconds - 1 for line, seconds in timed]),
        "prediction": spread([(line.stage_seconds("score") or 0.0) / seconds for line, seconds in timed]),
    }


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
