"""The learner and whole runs compared with TRL's GRPOTrainer: same policy, data, batch and number of updates.

    python -m benchmarks.versus_trl [--job FILE] [--samples 512] [--repeats 5] [--iterations 16] [--seeds 0] [--json]

`updates`: both learners train on the same samples in turn, with Dr. GRPO's loss. The losses of the first repetition
must agree. `iterations`: everything in an iteration, including sampling. `seconds_to_accuracy` and
`tokens_to_accuracy`: training time and generated tokens until the held-out accuracy that all runs reach. Our runs are
the job file as it is, and Dr. GRPO with as many samples per prompt as TRL. Their accuracy is drawn in accuracy.png in
`--folder`.

Ratios are TRL's cost divided by ours: smallest, median and largest of neighbouring repetitions, or of seeds. On a busy
machine, processor time is more reliable than the clock. `--iterations 0` skips the runs.

With `--job examples/calculator.yaml` both train with the job's tools. With tools or an adapter, only whole runs are
compared.
"""

import argparse
import json
from importlib.metadata import version
from pathlib import Path
from typing import Any

import yaml
from benchmarks.versus_trl.job import dr_grpo, written
from benchmarks.versus_trl.runs import COSTS, compare_runs
from benchmarks.versus_trl.times import Spread
from benchmarks.versus_trl.updates import compare_updates
from tests.support.job_files import RAFT_JOB


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--job", type=Path, default=RAFT_JOB)
    parser.add_argument("--samples", type=int, default=512, help="per iteration, of TRL and our Dr. GRPO")
    parser.add_argument("--repeats", type=int, default=5, help="of an iteration's updates on the same samples")
    parser.add_argument("--iterations", type=int, default=16, help="of whole runs; 0 leaves them out")
    parser.add_argument("--every", type=int, default=2, help="iterations between evaluations")
    parser.add_argument("--micro-batches", type=int, default=1, help="of TRL in each update of a whole run")
    parser.add_argument("--seeds", type=int, nargs="+", default=[0])
    parser.add_argument("--folder", type=Path, default=Path("runs/versus_trl"), help="where the runs are kept")
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    options = parser.parse_args()
    if options.iterations and sum(number % options.every > 0 for number in range(1, options.iterations)) < 2:
        parser.error("only iterations without an evaluation are timed, except the first; raise --iterations or --every")
    options.folder.mkdir(parents=True, exist_ok=True)
    job = yaml.safe_load(options.job.read_text())
    result: dict[str, Any] = {"benchmark": "versus_trl", "trl": version("trl")}
    if "environment" not in job["spec"] and "lora" not in job["spec"]["model"]:
        file = written(dr_grpo(job, options.samples), options.folder / "updates.yaml", 0, options)
        result["updates"] = compare_updates(options, file)
    if options.iterations:
        result |= compare_runs(options, job)
    print(json.dumps(result) if options.json else described(result))


def described(result: dict[str, Any]) -> str:
    """The results in readable form."""
    lines = []
    if updates := result.get("updates"):
        lines += [f"losses differ by at most {updates['largest_difference_of_losses']:.1e}"]
        lines += _timed(f"an iteration's updates, {updates['num_tokens']} tokens", updates)
        ours, theirs = (_said(updates["tokens_per_second"][side], digits=0) for side in ("ours", "trl"))
        lines.append(f"  {ours} tokens per second, TRL {theirs}")
    for design, times in result.get("iterations", {}).items():
        lines += _timed(f"a whole iteration, {design}", times)
        if "tokens_to_accuracy" not in result:
            lines.append(f"  there is no accuracy to compare at: a run never got above {result['accuracy']:.3f}")
            continue
        for cost in COSTS:
            ours, theirs = (result[f"{cost}_to_accuracy"][side] for side in (design, "trl"))
            spent = f"{_said(ours['cost'], digits=0)} {cost}, TRL {_said(theirs['cost'], digits=0)}"
            lines.append(f"  to accuracy {result['accuracy']:.3f}: {spent}; ratio {_said(ours['ratio'])}")
    return "\n".join(lines)


def _timed(title: str, times: dict[str, Any]) -> list[str]:
    names = {"seconds": "s", "cpu_seconds": "s of processors"}
    return [title] + [
        f"  {_said(times[kind]['ours'])} {name}, TRL {_said(times[kind]['trl'])}; ratio {_said(times[kind]['ratio'])}"
        for kind, name in names.items()
    ]


def _said(values: Spread, digits: int = 2) -> str:
    least, median, largest = values
    return f"{median:,.{digits}f} ({least:,.{digits}f} to {largest:,.{digits}f})"


if __name__ == "__main__":
    main()
