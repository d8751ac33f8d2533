"""The word lists to reverse: the committed files, and sets of any size."""

from collections import Counter

import pytest
from example_scripts import example_rows, run_example

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("name", ["reverse", "first"])
def test_the_committed_files_are_what_the_default_seed_writes(name):
    with run_example(f"{name}/generate.py") as generate:
        splits = generate["draw_splits"](0)
    assert splits == {split: example_rows(name, split) for split in ("eval", "train")}


@pytest.mark.parametrize("name", ["reverse", "first"])
def test_answers_are_correct_and_no_prompt_appears_twice(name):
    rows = example_rows(name, "train", "eval")
    for row in rows:
        assert row["answer"].split(" ") == row["prompt"].splitlines()[-1].removesuffix(" =>").split(" ")[::-1]
    assert len({row["prompt"] for row in rows}) == len(rows)


def test_lengths_are_equally_common_until_the_pairs_run_out():
    with run_example("reverse/generate.py") as generate:
        few, many = (generate["draw_rows"](num_rows, seed=1) for num_rows in (100, 14_450))
    assert Counter(len(row["prompt"].split()) for row in few) == dict.fromkeys(range(2, 7), 20)
    assert Counter(len(row["prompt"].split()) for row in many) == {2: 2450, 3: 3000, 4: 3000, 5: 3000, 6: 3000}
    assert len({row["prompt"] for row in many}) == len(many)
