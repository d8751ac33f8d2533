"""Reads the results of a gvm run: its samples, or the first rounds in its plans where it kept none."""

import json
from collections.abc import Iterable
from pathlib import Path

from gvm_runs.directory import RunDirectory
from gvm_tasks.prompts.cells import Row
from gvm_tasks.rollout_logs.log import Tally, key_of
from gvm_tasks.rollout_logs.records import cell, whole_number

COLUMNS = frozenset({"iteration", "prompt_id", "outcome"})
UNUSED_COLUMNS = ("token_ids", "messages", "reward_parts", "reward_metrics", "completion")
"""Columns that are not read. They make up most of a file."""


def read_samples(tally: Tally, rows: Iterable[Row]) -> None:
    """Add the judged samples of one file."""
    for row in rows:
        if (outcome := cell(row, "outcome")) == "scored":
            raise ValueError("has no acceptance rates, because its reward is graded and has no acceptThreshold")
        if outcome in ("accepted", "rejected"):
            key, text = key_of(str(cell(row, "prompt_id"))), row.get("prompt") or ""
            tally.add(key, whole_number(row, "iteration"), 1, outcome == "accepted", text)


def read_plans(tally: Tally, run: RunDirectory) -> None:
    """Add the first rounds of iterations without a file of samples. Plans of two stages have no results."""
    with_samples = run.find_samples()
    plans = {iteration: path for iteration, path in run.find_plans().items() if iteration not in with_samples}
    num_read = sum(_read_plan(tally, iteration, path) for iteration, path in plans.items())
    if num_read:
        tally.warnings.append(f"iterations that kept no samples, so that only their first rounds count: {num_read}")
    if len(plans) > num_read:
        tally.warnings.append(f"iterations that kept no results and are left out: {len(plans) - num_read}")


def _read_plan(tally: Tally, iteration: int, path: Path) -> bool:
    try:
        plan = json.loads(path.read_bytes())
        if plan.get("first_judged") is None:
            return False
        for name, judged, accepted in zip(
            plan["prompt_ids"], plan["first_judged"], plan["first_accepted"], strict=True
        ):
            if not 0 <= accepted <= judged:
                raise ValueError(f"{accepted} of {judged} samples are accepted")
            if judged:
                tally.add(key_of(name), iteration, judged, accepted)
    except (OSError, ValueError, LookupError, TypeError, AttributeError) as error:
        raise ValueError(f"{path}: is damaged ({error}); restore or remove it") from error
    return True
