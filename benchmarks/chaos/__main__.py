"""Disturbs the processes of runs until there are enough points, and writes benchmarks/results/chaos.md.

    python -m benchmarks.chaos [--points 100] [--seed 0]        # servers that start within a second
    python -m benchmarks.chaos --vllm [--points 10]             # vLLM's own
    python -m benchmarks.chaos --seed 0 --run 7                 # that run again

Results are stored next to that page, so a second call continues where the first one ended. The directory of a run
with a fault is kept.
"""

import argparse
import signal
import sys
from pathlib import Path

from benchmarks.chaos.campaign import Campaign, Record
from benchmarks.chaos.jobs import SCHEDULES
from benchmarks.chaos.page import log_file, replace_record, write_table
from benchmarks.chaos.warm import fork_python_modules


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--points", type=int, help="total number of points; default 100, with --vllm 10")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--run", type=int, help="only repeat this run, and replace its stored result")
    parser.add_argument("--schedules", nargs="+", choices=SCHEDULES, default=SCHEDULES, help="jobs; default all")
    parser.add_argument("--vllm", action="store_true")
    parser.add_argument("--folder", type=Path, help="directory for runs; default runs/chaos or runs/chaos-vllm")
    options = parser.parse_args()
    # Raised as an exception, so that the current run ends too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("ended by SIGTERM; the same command continues"))
    if not options.vllm:
        fork_python_modules()
    folder = options.folder or Path("runs/chaos-vllm" if options.vllm else "runs/chaos")
    campaign = Campaign(
        folder=folder.absolute(),
        log=log_file(on_vllm=options.vllm),
        seed=options.seed,
        on_vllm=options.vllm,
        iterations=8 if options.vllm else 14,
        points_per_run=3 if options.vllm else 8,
        schedules=options.schedules,
    )
    if options.run is not None:
        record = campaign.disturb(options.run)
        tell(record)
        replace_record(record, campaign.log)
        write_table(campaign.records(), on_vllm=options.vllm)
        sys.exit(bool(record["faults"]))
    num_faults = 0
    for record in campaign.go_on(options.points or (10 if options.vllm else 100)):
        tell(record)
        write_table(campaign.records(), on_vllm=options.vllm)
        num_faults += len(record["faults"])
    sys.exit(num_faults > 0)  # earlier calls have reported theirs


def tell(record: Record) -> None:
    """Print one line for each hit, and one for each fault."""
    name = f"seed {record['seed']}, run {record['run']} ({record['schedule']})"
    for hit in record["hits"]:
        blows = " and ".join(f"{blow['signal']} to {blow['victim']}" for blow in hit["blows"]) or "no process"
        print(f"{name}: iteration {hit['iteration']}, {hit['stage']}: {blows}; continued after {hit['stall']} s")
    for fault in record["faults"]:
        print(f"{name}: FAULT: {fault}")
    sys.stdout.flush()


if __name__ == "__main__":
    main()
