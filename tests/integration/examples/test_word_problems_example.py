"""The word problems: the committed files, and that the job's reward accepts their answers."""

import re
from pathlib import Path

import pytest
from example_scripts import EXAMPLES, example_rows, run_example

from gvm_api.load import load_job
from gvm_tasks.rewards.worker import build_reward

pytestmark = pytest.mark.slow

NAME = "word-problems"


def test_the_committed_files_are_what_the_default_seed_writes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.argv", ["generate.py", "--output-dir", str(tmp_path)])
    with run_example(f"{NAME}/generate.py") as generate:
        generate["main"]()
    for split in ("train", "eval"):
        assert (tmp_path / f"{split}.jsonl").read_bytes() == (EXAMPLES / NAME / f"{split}.jsonl").read_bytes()


def solved(problem: str) -> int:
    """The answer by the problem's words, and not by its formula."""
    first, *others = map(int, re.findall(r"\d+", problem))
    if "equal boxes" in problem:
        return first // others[0]
    if "boxes" in problem:
        return first * others[0]
    if "gives away" in problem:
        return first - others[0]
    return first + others[0] - sum(others[1:])


def test_answers_are_right_and_no_problem_appears_twice() -> None:
    rows = example_rows(NAME, "train", "eval")
    assert [row["answer"] for row in rows] == [str(solved(row["prompt"])) for row in rows]
    assert len({row["prompt"] for row in rows}) == len(rows) == 2125


def test_the_reward_takes_the_last_number() -> None:
    reward = build_reward(load_job(EXAMPLES / f"{NAME}.yaml").spec.reward)
    assert reward("He buys 3 boxes with 9 pens.\nSo he has 3 x 9 = 27 pens.", "27") == 1.0
    assert reward("He has 27 pens in 3 boxes.", "27") == 0.0
    assert reward("There are 7.5 pens in each box.", "5") == 0.0
