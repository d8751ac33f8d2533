"""Compares allocation policies by their accuracy over generated tokens, over a GPU-like price and over time.

    python -m benchmarks.convergence --study all --data FOLDER --parallel 2   # repeat benchmarks/results/studies.md
    python -m benchmarks.convergence --study sorting --reuse --variant short:algorithm.replay.maxAge=8
    python -m benchmarks.convergence --job job.yaml --designs gvm uniform-1 uniform-4 first_accept-replay

Starts `gvm run` for each design and seed, prints tables and draws a picture. A design is a job file with some fields
changed. All generated tokens count, including the pilot's. Runs are kept, so an interrupted call can be repeated.

In the tables, ± is the standard deviation over seeds. The lead is a difference in percentage points at equal tokens,
with its 95 % interval. The saving is how many times fewer tokens, or seconds, the first design needs to reach another's
best accuracy; from five seeds on it has a bootstrap interval. Both interpolate linearly between evaluations.
"""

import argparse
import sys
from collections.abc import Sequence
from typing import Any

import numpy as np
from benchmarks.convergence import tables
from benchmarks.convergence.options import chosen_studies, new_parser
from benchmarks.convergence.plots import draw
from benchmarks.convergence.published import publish, published_run, reusable_scores
from benchmarks.convergence.results import Results, by_design, is_known, known_costs, read_curve, shared_tokens
from benchmarks.convergence.runs import Progress, link_data, run_trials, tune
from benchmarks.convergence.studies import Scores, Study
from pydantic_core import to_json
from tqdm import tqdm


def num_runs(name: str, study: Study, *, reuse: bool) -> int:
    """Number of runs that a study needs, including those that tune it."""
    scores = reusable_scores(name, study) if reuse else {}
    per_design = len(study.tuning.learning_rates) * len(study.tuning.seeds) if study.tuning else 0
    missing = [trial for trial in study.trials(scores) if not (reuse and published_run(name, study, trial))]
    return per_design * len(study.tuned - scores.keys()) + len(missing)


def measure(name: str, study: Study, options: argparse.Namespace, progress: Progress) -> tuple[Scores, Results]:
    """Tune the learning rates, then run every design with every seed."""
    folder = options.folder / name
    scores = reusable_scores(name, study) if options.reuse else {}
    untuned = [design for design in study.tuned if design not in scores]
    scores |= tune(study, untuned, folder, options.parallel, progress)
    trials = study.trials(scores)
    records = {trial: record for trial in trials if options.reuse and (record := published_run(name, study, trial))}
    run_dirs = run_trials(
        study, [trial for trial in trials if trial not in records], folder, options.parallel, progress
    )
    if options.publish:
        publish(name, scores, run_dirs)
    curves = {trial: records[trial].curve if trial in records else read_curve(run_dirs[trial]) for trial in trials}
    for trial in records:  # they were timed on another machine
        curves[trial].seconds.fill(np.nan)
    return scores, by_design(curves)


def as_json(results: Results) -> dict[str, Any]:
    """Each design's mean curve, and how the first design compares with it."""
    first, tokens = next(iter(results.values())), shared_tokens(results)
    designs = {
        design: {
            "learning_rate": result.learning_rate,
            **{name: values.tolist() for name, values in result.mean._asdict().items()},
            "spread": result.spread.tolist(),
            "lead_of_first": first.lead_over(result, tokens),
            "saving_of_first": first.saving_over(result),
        }
        for design, result in results.items()
    }
    return {"equal_tokens": tokens, "designs": designs}


def report(name: str, study: Study, options: argparse.Namespace, progress: Progress) -> None:
    """Measure one study, print its results and draw them."""
    scores, results = measure(name, study, options, progress)
    progress.clear()
    picture = options.folder / f"{name}.png"
    picture.parent.mkdir(parents=True, exist_ok=True)
    draw(results, known_costs(results), picture)
    if options.json:
        about = {"benchmark": "convergence", "study": name, "lab": study.lab, "seeds": study.seeds, "tuning": scores}
        print(to_json(about | as_json(results), inf_nan_mode="null").decode(), flush=True)
        return
    parts = [f"{name}{' (lab)' if study.lab else ''}, seeds {', '.join(map(str, study.seeds))}"]
    if scores:
        parts.append(tables.tuning_table(scores, results))
    parts.append(tables.token_table(results))
    if is_known(results, "price"):
        parts += map(study.labelled, (tables.cost_table(results), tables.saving_table(results, study.pairs)))
    elif is_known(results, "seconds"):
        parts.append(tables.time_table(results))
    print(*parts, f"Picture: {picture}\n", sep="\n\n", flush=True)


def main(arguments: Sequence[str] | None = None) -> None:
    """Run the command."""
    options = new_parser(__doc__).parse_args(arguments)
    try:
        studies = chosen_studies(options)
        missing = {name: num_runs(name, study, reuse=options.reuse) for name, study in studies.items()}
        link_data(options.data, [study for name, study in studies.items() if missing[name]])
        total = sum(missing.values())
        with tqdm(total=total, unit="run", smoothing=0, disable=not total) as progress:
            for name, study in studies.items():
                report(name, study, options, progress)
    except (OSError, ValueError) as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        sys.exit("Interrupted. Repeat the command to continue.")


if __name__ == "__main__":
    main()
