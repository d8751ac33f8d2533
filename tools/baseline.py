r"""Prints the baseline with which `gvm run` compares a job: `python -m tools.baseline JOB RUN_DIR...`.

The runs must be the job with uniform sampling, the same batch and the same replay, and long enough to generate as many
tokens as the job does. They may have groups in place of a fitted baseline. Those of examples/arithmetic/uniform.json,
for SEED 0, 1 and 2:

    python -m benchmarks.lab examples/arithmetic.yaml --run-dir runs/uniform-SEED --set algorithm.seed=SEED \
        --set 'allocation={policy: uniform, samplesPerPrompt: 8}' --set algorithm.promptsPerIteration=16 \
        --set algorithm.baseline=group --set algorithm.weights=token_mean --set algorithm.maxIterations=30
"""

import argparse
from collections.abc import Sequence
from pathlib import Path
from statistics import fmean

from gvm_api.load import load_job
from gvm_api.spec import JobSpec
from gvm_cli.records.figures import total_tokens
from gvm_cli.records.run import Run, read_run
from gvm_cli.run.baseline import Baseline, Point, by_content, differences

_OF_THE_ALLOCATION = (
    "allocation.",
    "algorithm.promptsPerIteration",
    "algorithm.replay.responsesPerIteration",
    "algorithm.baseline",
    "algorithm.weights",
)


def baseline(spec: JobSpec, runs: Sequence[Run]) -> Baseline:
    """The mean of the runs at each evaluation that all of them have.

    Raises:
        ValueError: a run is not a fair baseline for the job.
    """
    for run in runs:
        _check(spec, run)
    name = spec.evaluation.datasets[0].name
    curves = [{line.iteration: (total_tokens(line), accuracy) for line, _, accuracy in run.curve(name)} for run in runs]
    shared = [[curve[at] for curve in curves] for at in curves[0] if all(at in curve for curve in curves)]
    points = [
        Point(
            tokens=round(fmean(tokens for tokens, _ in scores)),
            accuracy=round(fmean(accuracy for _, accuracy in scores), 4),
            seeds=tuple(round(accuracy, 4) for _, accuracy in scores),
        )
        for scores in shared
    ]
    label = "uniform sampling with the same batch and replay"
    if spec.algorithm.baseline != runs[0].job.spec.algorithm.baseline:
        label = "plain groups with the same batch, at a lower cost per sample"
    return Baseline(name=label, job=by_content(spec), dataset=name, curve=tuple(points))


def _check(spec: JobSpec, run: Run) -> None:
    run_spec = run.job.spec
    others = [key for key in differences(spec, run_spec) if not key.startswith(_OF_THE_ALLOCATION)]
    if not run_spec.allocation.facts.is_uniform or others:
        raise ValueError(f"{run.directory}: is not the job with uniform sampling; see {others or 'allocation.policy'}")
    if _batch(run_spec) != _batch(spec):
        raise ValueError(
            f"{run.directory}: has {_batch(run_spec)} samples and replayed responses, the job {_batch(spec)}"
        )


def _batch(spec: JobSpec) -> tuple[int, int]:
    num_samples = round(spec.algorithm.prompts_per_iteration * spec.allocation.samples_per_prompt)
    return num_samples, spec.num_replayed(num_samples=num_samples)


def main() -> None:
    """Print the baseline as JSON."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("job", type=Path)
    parser.add_argument("run_dirs", type=Path, nargs="+")
    options = parser.parse_args()
    try:
        recorded = baseline(load_job(options.job).spec, [read_run(run_dir) for run_dir in options.run_dirs])
    except ValueError as error:
        parser.error(str(error))
    print(recorded.model_dump_json(indent=1, exclude_unset=True, by_alias=True))


if __name__ == "__main__":
    main()
