"""The records of the campaigns in benchmarks/results, and their tables."""

import json
import re
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path
from statistics import median
from typing import Any

from benchmarks.chaos.campaign import Record
from benchmarks.chaos.points import JUDGE, OUTAGES, SIGNALS, STORE, VICTIMS, VOLUME

PAGE = Path("benchmarks/results/chaos.md")


def log_file(name: str) -> Path:
    """The records behind a table: fast, vllm or outages."""
    return PAGE.with_name(f"chaos-{name}.jsonl")


def replace_record(new: Record, log: Path) -> None:
    """Put a repeated run in the place of the stored one with the same seed and number, if there is one."""
    stored = [json.loads(line) for line in log.read_text().splitlines()] if log.exists() else []
    records = [new if (old["seed"], old["run"]) == (new["seed"], new["run"]) else old for old in stored]
    log.write_text("".join(json.dumps(record) + "\n" for record in records))


def write_table(records: Sequence[Record], name: str) -> None:
    """Replace the part of the page between its markers."""
    begin, end = f"<!-- {name}: written by make chaos -->\n", f"<!-- end of {name} -->"
    pattern = re.compile(f"{re.escape(begin)}.*?{re.escape(end)}", re.DOTALL)
    text = f"{begin}{tables(records)}{end}"
    PAGE.write_text(pattern.sub(lambda _: text, PAGE.read_text()))


def tables(records: Sequence[Record]) -> str:
    """Number of hits by process and stage, and how long runs took to continue."""
    hits = [hit for record in records for hit in record["hits"]]
    blows = [(blow, hit) for hit in hits for blow in hit["blows"]]
    wrong = sum(bool(record["faults"]) for record in records)
    stages = sorted({hit["stage"] for hit in hits}, key=lambda stage: (_order(stage), stage))
    has_outages = any(blow["victim"] == JUDGE for blow, _ in blows)
    kinds = (*SIGNALS, *OUTAGES, "lost") if has_outages else SIGNALS
    rows = []
    for victim in (*VICTIMS, JUDGE, STORE, VOLUME) if has_outages else VICTIMS:
        victim_blows = [(blow, hit) for blow, hit in blows if blow["victim"] == victim]
        signals = [sum(blow["signal"] == signal for blow, _ in victim_blows) for signal in kinds]
        alone = [hit["stall"] for _, hit in victim_blows if len(hit["blows"]) == 1]
        stall = f"{median(alone):.0f}, {max(alone):.0f}" if alone else "–"
        rows.append(
            [victim, *signals, *(sum(hit["stage"] == stage for _, hit in victim_blows) for stage in stages), stall]
        )
    head = ["hit", *kinds, *stages, "seconds until the next iteration: median, longest"]
    seeds = ", ".join(map(str, sorted({record["seed"] for record in records})))
    noun = "faults injected" if has_outages else "signals"
    counts = f"{len(hits)} points in {len(records)} runs (seed {seeds}), {len(blows)} {noun}"
    jobs = ", ".join(f"{num} {job}" for job, num in Counter(record["schedule"] for record in records).items())
    return f"\n{counts}; runs that failed a check: {wrong}.\nRuns by job: {jobs}.\n\n{_table(head, rows)}\n"


def _order(stage: str) -> int:
    course = ("start", "resuming", "first_sync", "plan", "pilot", "grad_norms", "main", "score", "train", "sync")
    return course.index(stage) if stage in course else len(course)


def _table(head: Sequence[str], rows: Iterable[Sequence[Any]]) -> str:
    lines = [head, ["---"] * len(head), *rows]
    return "".join(f"| {' | '.join(map(str, line))} |\n" for line in lines)
