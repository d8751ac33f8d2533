"""The word lists to reverse: the committed files, and sets of any size."""

from collections import Counter

from example_scripts import example_rows, run_example


def test_the_committed_files_are_what_the_default_seed_writes():
    with run_example("reverse/generate.py") as generate:
        splits = generate["draw_splits"](0)
    assert splits == {split: example_rows("reverse", split) for split in ("eval", "train")}


def test_answers_are_right_and_no_prompt_appears_twice():
    rows = example_rows("reverse", "train", "eval")
    assert all(row["answer"].split(" ") == row["prompt"].split(" ")[::-1] for row in rows)
    assert len({row["prompt"] for row in rows}) == len(rows)


def test_lengths_are_equally_common_until_the_pairs_run_out():
    with run_example("reverse/generate.py") as generate:
        few, many = (generate["draw_rows"](num_rows, seed=1) for num_rows in (100, 14_450))
    assert Counter(len(row["prompt"].split()) for row in few) == dict.fromkeys(range(2, 7), 20)
    assert Counter(len(row["prompt"].split()) for row in many) == {2: 2450, 3: 3000, 4: 3000, 5: 3000, 6: 3000}
    assert len({row["prompt"] for row in many}) == len(many)
