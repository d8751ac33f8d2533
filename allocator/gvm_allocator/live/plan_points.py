"""A recorded plan for the page: a limited number of points, and a histogram of all sizes."""

import math
from collections.abc import Iterable, Mapping
from typing import Any

from gvm_allocator.live.metrics_file import evenly_spaced
from gvm_allocator.live.views import PlanView, ReliabilityBin
from gvm_runs.figures.histogram import histogram

MOST_POINTS = 2000


def view_plan(plan: Mapping[str, Any]) -> PlanView:
    """A parsed plans/NNNNNN.json, with n_i of both stages.

    If there are more than MOST_POINTS prompts, only some are returned. They are evenly spaced in the order of n_i and
    p, so that they look like the whole, extremes included.

    Raises:
        ValueError: a key is missing, or lists differ in length.
    """
    missing = [key for key in ("iteration", "prompt_ids", "sample_sizes", "accept_rates") if plan.get(key) is None]
    if missing:
        raise ValueError(f"{missing[0]}: is missing in the recorded plan")
    ids, rates = plan["prompt_ids"], plan["accept_rates"]
    norms = plan.get("grad_norms") or [None] * len(ids)
    pilot = plan.get("pilot_sizes") or [0] * len(ids)
    if not all(isinstance(size, int) for size in (*pilot, *plan["sample_sizes"])):
        raise ValueError("sample_sizes: must be whole numbers in the recorded plan")
    sizes = [first + second for first, second in zip(pilot, plan["sample_sizes"], strict=True)]
    rows = sorted(zip(sizes, rates, norms, ids, strict=True), key=lambda row: (row[0], row[1] or 0.0))
    shown = [rows[at] for at in evenly_spaced(range(len(rows)), MOST_POINTS)]
    judged, accepted = plan.get("first_judged"), plan.get("first_accepted")
    results = () if judged is None or accepted is None else zip(rates, judged, accepted, strict=True)
    return PlanView(
        iteration=plan["iteration"],
        policy=str(plan.get("policy", "")),
        num_prompts=len(ids),
        prompt_ids=tuple(row[3] for row in shown),
        accept_rates=tuple(row[1] for row in shown),
        grad_norms=tuple(row[2] for row in shown),
        sample_sizes=tuple(row[0] for row in shown),
        mean_size=sum(sizes) / max(len(sizes), 1),
        histogram=histogram(sizes),
        reliability=_reliability(results),
    )


def _reliability(prompts: Iterable[tuple[float | None, int, int]]) -> tuple[ReliabilityBin, ...]:
    """Bins by tenths of the estimate, from each prompt's estimate and its numbers of judged and accepted samples."""
    tenths: dict[int, list[tuple[float, int, int]]] = {}
    for p, n, k in prompts:
        if p is not None and not math.isnan(p) and n:
            tenths.setdefault(min(int(10 * p), 9), []).append((p * n, k, n))
    sums = (map(sum, zip(*tenths[tenth], strict=True)) for tenth in sorted(tenths))
    return tuple(ReliabilityBin(believed=expected / n, realised=k / n, num_judged=n) for expected, k, n in sums)
