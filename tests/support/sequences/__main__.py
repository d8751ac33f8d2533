"""Plays random sequences of run, interrupt, extend, append rows, change the base, move the folder, eval and export.

python -m tests.support.sequences --sequences 200

With --collapses, the steps are those of a run with a mirror: ruin, go on, kill, edit, go back, lose judge or volume.
"""

import argparse
import gc
import os
import sys
import tempfile
import traceback
from collections import Counter
from pathlib import Path

from tests.support.sequences.collapses import CollapseMachine
from tests.support.sequences.machine import Machine
from tests.support.sequences.project import warm_up


def main() -> None:
    """Print each sequence and the totals. Exits with 1 if one has failed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sequences", type=int, default=200)
    parser.add_argument("--first-seed", type=int, default=0)
    parser.add_argument("--steps", type=int, default=6, help="per sequence")
    parser.add_argument("--collapses", action="store_true")
    options = parser.parse_args()
    warm_up()
    gc.freeze()
    counts, begun = Counter[str](failed=0), sum(os.times()[:4])
    for seed in range(options.first_seed, options.first_seed + options.sequences):
        with tempfile.TemporaryDirectory(prefix="gvm-sequence-") as folder:
            machine = (CollapseMachine if options.collapses else Machine)(seed, Path(folder))
            try:
                machine.play(options.steps)
            except Exception:  # noqa: BLE001 - a command that crashes fails its sequence, and not the others
                counts["failed"] += 1
                traceback.print_exc()
        counts.update(machine.counts)
        print(f"seed {seed}: {', '.join(machine.steps)}", flush=True)
    for name, count in sorted(counts.items()):
        print(f"{count:6} {name}")
    print(f"{(sum(os.times()[:4]) - begun) / options.sequences:.1f} CPU seconds per sequence")
    sys.exit(bool(counts["failed"]))


if __name__ == "__main__":
    main()
