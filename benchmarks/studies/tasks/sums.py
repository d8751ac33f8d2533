"""The arithmetic example's model with other data or rewards. The held-out sums are always the example's."""

import json
import random
from dataclasses import replace
from pathlib import Path
from typing import Any

from benchmarks.studies.records import write_rows
from benchmarks.studies.tasks.examples import ARITHMETIC
from tests.support.job_files import Settings

_DIGITS = [3, 4, 5, 6] + [7, 8, 9] * 4
"""The model can learn sums of up to six digits."""
_NUM_UNFILTERED = 24_000
"""So many that no prompt is considered twice in 20 iterations."""
_REWARDS = "benchmarks.studies.reward_levels"


def _read_rows(file: Path) -> list[dict[str, Any]]:
    return list(map(json.loads, file.read_text().splitlines()))


def _write_unfiltered(folder: Path) -> None:
    ARITHMETIC.prepare(folder)
    held_out = {row["prompt"] for split in ("tune", "eval") for row in _read_rows(folder / f"{split}.jsonl")}
    rng, answers = random.Random(5), dict[str, str]()
    while len(answers) < _NUM_UNFILTERED:
        digits = rng.choice(_DIGITS)
        a, b = (rng.randrange(10 ** (digits - 1), 10**digits) for _ in range(2))
        if (prompt := f"{a}+{b}=") not in held_out:
            answers[prompt] = str(a + b)
    write_rows(folder / "train.jsonl", ({"id": key, "prompt": key, "answer": value} for key, value in answers.items()))


def _write_halves(folder: Path) -> None:
    ARITHMETIC.prepare(folder)
    rows = _read_rows(folder / "train.jsonl")
    write_rows(folder / "checked.jsonl", rows[::2])
    write_rows(folder / "judged.jsonl", rows[1::2])


def _write_levels(folder: Path) -> None:
    """Held-out rows have the level 0, so that exactly their correct responses are accepted."""
    ARITHMETIC.prepare(folder)
    rng = random.Random(0)
    for split, spread in (("train", 2.0), ("tune", 0.0), ("eval", 0.0)):
        rows = _read_rows(file := folder / f"{split}.jsonl")
        write_rows(file, (row | {"level": round(rng.gauss(0.0, spread), 3)} for row in rows))


_EXACT: Settings = ARITHMETIC.job["reward"]
_MIXTURE: Settings = {name: value for name, value in ARITHMETIC.job.items() if name != "dataset.path"} | {
    "dataset": {
        "maxPromptTokens": ARITHMETIC.job["dataset"]["maxPromptTokens"],
        "sources": [
            {"name": "checked", "path": "$TASK/checked.jsonl", "rewards": ["correct"]},
            {"name": "judged", "path": "$TASK/judged.jsonl", "rewards": ["judge"]},
        ],
    },
    "reward": {
        "acceptBy": "correct",
        "parts": [
            {"name": "correct", "type": "exact", "pattern": _EXACT["pattern"]},
            {"name": "judge", "type": "python", "function": f"{_REWARDS}:judge", "acceptThreshold": 7},
        ],
    },
    "evaluation.datasets": [ARITHMETIC.job["evaluation.datasets"][0] | {"rewards": ["correct"]}],
}
_REWARD_MODEL = ARITHMETIC.job | {"reward": {"type": "python", "function": f"{_REWARDS}:reward_model"}}

_SUMS = replace(ARITHMETIC, final={}, seeds=ARITHMETIC.seeds[:8])
UNFILTERED = replace(_SUMS, name="unfiltered", task="unfiltered", prepare=_write_unfiltered)
MIXTURE = replace(_SUMS, name="mixture", task="mixture", prepare=_write_halves, job=_MIXTURE)
REWARD_MODEL = replace(_SUMS, name="reward-model", task="reward-model", prepare=_write_levels, job=_REWARD_MODEL)
