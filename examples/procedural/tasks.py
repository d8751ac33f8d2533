"""Writes two tasks of reasoning-gym as rows in verl's layout, and judges responses with the tasks' own scorers."""

import json
import re
from functools import cache
from pathlib import Path
from typing import Any

import reasoning_gym

TASKS = {
    "chain_sum": {"max_terms": 3, "max_digits": 2},
    "leg_counting": {"min_animals": 1, "max_animals": 2, "max_instances": 4},
}
NUM_ROWS = 1000

_scorer = cache(reasoning_gym.get_score_answer_fn)


def compute_score(
    data_source: str, solution_str: str, ground_truth: Any, extra_info: dict[str, Any]
) -> dict[str, float]:
    """The task's score for the last number, because a small model does not follow instructions to mark its answer."""
    *_, last = [None, *re.findall(r"-?\d+", solution_str)]
    score = _scorer(data_source)(last, {"answer": ground_truth, "metadata": extra_info})
    return {"score": score, "has_number": last is not None}


def main() -> None:
    """Write one file for each task, next to this one."""
    for name, settings in TASKS.items():
        rows = [
            {
                "data_source": name,
                "prompt": entry["question"],
                "answer": entry["answer"],
                "extra_info": entry["metadata"],
            }
            for entry in reasoning_gym.create_dataset(name, size=NUM_ROWS, seed=0, **settings)
        ]
        Path(__file__).with_name(f"{name}.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))


if __name__ == "__main__":
    main()
