"""Disturbs the processes of runs until there are enough points, and writes benchmarks/results/chaos.md.

    python -m benchmarks.chaos [--points 100] [--seed 0]        # servers that start within a second
    python -m benchmarks.chaos --vllm [--points 10]             # vLLM's own
    python -m benchmarks.chaos --outages [--runs 50]            # also outages of a judge and a store; needs weed
    python -m benchmarks.chaos --seed 0 --run 7                 # that run again

Results are stored next to that page, so a second call continues where the first one ended. The directory of a run
that fails a check is kept.
"""

import argparse
import math
import signal
import sys
from contextlib import nullcontext
from pathlib import Path

from benchmarks.chaos.campaign import Campaign, Record
from benchmarks.chaos.jobs import SCHEDULES
from benchmarks.chaos.page import log_file, replace_record, write_table
from benchmarks.chaos.services import Services, running_services
from tests.support.forking import fork_python_modules


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--points", type=int, help="total points of the chosen jobs; default 100, with --vllm 10")
    parser.add_argument("--runs", type=int, help="total runs of the chosen jobs; default 50 with --outages")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--run", type=int, help="only repeat this run, and replace its stored result")
    parser.add_argument("--schedules", nargs="+", choices=SCHEDULES, default=SCHEDULES, help="jobs; default all")
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument("--vllm", action="store_true")
    kind.add_argument("--outages", action="store_true")
    parser.add_argument("--folder", type=Path, help="directory for runs; default runs/chaos-KIND")
    options = parser.parse_args()
    # Raised as an exception, so that the current run ends too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("ended by SIGTERM; the same command continues"))
    if not options.vllm:
        fork_python_modules()
    with running_services() if options.outages else nullcontext() as services:
        disturb(options, services)


def disturb(options: argparse.Namespace, services: Services | None) -> None:
    """Run the campaign that the options describe, and exit with 1 if it finds a fault."""
    name = "vllm" if options.vllm else "outages" if options.outages else "fast"
    campaign = Campaign(
        folder=(options.folder or Path(f"runs/chaos-{name}")).absolute(),
        log=log_file(name),
        services=services,
        seed=options.seed,
        on_vllm=options.vllm,
        iterations={"fast": 14, "vllm": 8, "outages": 12}[name],
        points_per_run=3 if options.vllm else 8,
        schedules=options.schedules,
    )
    if options.run is not None:
        record = campaign.disturb(options.run)
        tell(record)
        replace_record(record, campaign.log)
        write_table(campaign.records(), name)
        sys.exit(bool(record["faults"]))
    num_faults = 0
    num_points = options.points or (math.inf if options.runs or options.outages else 10 if options.vllm else 100)
    for record in campaign.go_on(num_points, options.runs or (50 if options.outages else math.inf)):
        tell(record)
        write_table(campaign.records(), name)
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
