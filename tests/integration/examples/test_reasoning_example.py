"""The calculations in steps: the committed files, and pools of any size."""

import pytest
from example_scripts import example_rows, run_example

pytestmark = pytest.mark.slow

SPLITS = ("eval", "sft", "train")


def test_the_committed_files_are_what_the_default_seed_writes_whatever_the_size_of_the_pool():
    with run_example("reasoning/generate.py") as generate:
        splits, larger = generate["draw_splits"](0), generate["draw_splits"](0, num_train=9000)
    assert splits == {split: example_rows("reasoning", split) for split in SPLITS}
    assert (larger["eval"], larger["sft"], len(larger["train"])) == (splits["eval"], splits["sft"], 9000)


def test_answers_and_working_are_right_and_no_prompt_appears_twice():
    rows = example_rows("reasoning", *SPLITS)
    assert len({row["prompt"] for row in rows}) == len(rows)
    for row in rows:
        terms = row["prompt"].replace("add ", "+").replace("subtract ", "-").removeprefix("Take ")[:-1].split(", ")
        sums = [sum(map(int, terms[: end + 1])) for end in range(len(terms))]
        assert row["answer"] == str(sums[-1])
        if row["id"].startswith("sft"):
            assert row["response"] == ",".join(f" {sums[at]}{term}={sums[at + 1]}" for at, term in enumerate(terms[1:]))
