"""The calculator example: its prompt files, and the initial model that its README describes."""

from typing import Any

import pytest
from example_scripts import EXAMPLES, example_rows
from transformers import AutoModelForCausalLM, AutoTokenizer

pytestmark = pytest.mark.slow

EXAMPLE = "calculator"


def test_the_committed_files_are_what_the_default_seed_draws_and_their_answers_are_right(generate: Any) -> None:
    splits = generate["draw_splits"](0)
    assert splits == {split: example_rows(EXAMPLE, split) for split in ("train", "tune", "eval")}
    rows = [row for each in splits.values() for row in each]
    assert len({row["prompt"] for row in rows}) == len(rows)
    assert all(str(eval(row["prompt"].removesuffix("="))) == row["answer"] for row in rows)


def test_the_model_has_the_script_s_templates_and_prompts_of_mixed_difficulty(train_policy: Any) -> None:
    folder = EXAMPLES / EXAMPLE / "policy"
    model, tokenizer = AutoModelForCausalLM.from_pretrained(folder), AutoTokenizer.from_pretrained(folder)
    built = train_policy["build_tool_tokenizer"]()
    assert (tokenizer.chat_template, tokenizer.response_template) == (built.chat_template, built.response_template)
    prompts = [row["prompt"] for row in example_rows(EXAMPLE, "eval")]
    by_operations = [[p for p in prompts if p.count("*") + p.count("+") == num] for num in (1, 2, 3)]
    means = [train_policy["chances"](model, tokenizer, each).mean().item() for each in by_operations]
    assert means == pytest.approx([0.82, 0.54, 0.19], abs=0.01)
