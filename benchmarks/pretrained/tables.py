"""The study's results as Markdown."""

from collections.abc import Mapping, Sequence

import numpy as np
from benchmarks.epochs.speedup import speedup_cells
from benchmarks.epochs.study import Record
from benchmarks.pretrained.designs import BASELINE
from scipy.stats import ttest_rel  # type: ignore[import-untyped]  # has no type hints


def tables(runs: Mapping[str, Mapping[str, Sequence[Record]]]) -> str:
    """From the records by algorithm and design, a table of speed-ups and one of every seed's final accuracy."""
    summary = [("algorithm", "design", "learning rate", "accuracy", "lead over best width", "in iterations", "in cost")]
    seeds = [("algorithm", "design", "accuracy of each seed")]
    for algorithm, designs in runs.items():
        final = {design: np.array([record["accuracy"] for record in records]) for design, records in designs.items()}
        best_width = max((design for design in designs if design.startswith("uniform")), key=lambda d: final[d].mean())
        for design, records in designs.items():
            lead = ""
            if design != best_width:
                low, high = ttest_rel(final[design], final[best_width]).confidence_interval()
                lead = f"{50 * (low + high):+.1f} ({100 * low:+.1f} to {100 * high:+.1f})"
            iterations, cost = ("", "") if design == BASELINE else speedup_cells(designs[BASELINE], records)
            rate = f"{records[0]['learning_rate']:g}"
            summary.append((algorithm, design, rate, f"{final[design].mean():.3f}", lead, iterations, cost))
            seeds.append((algorithm, design, " ".join(f"{accuracy:.2f}" for accuracy in final[design])))
    return f"{_markdown(summary)}\n\n{_markdown(seeds)}"


def _markdown(rows: Sequence[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(row)} |" for row in rows]
    return "\n".join([lines[0], "|---" * len(rows[0]) + "|", *lines[1:]])
