"""A plain function gets the columns that it names, and nothing else."""

import sys
from types import ModuleType
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st
from judging import python_reward

from gvm_tasks.rewards.context import Context
from gvm_tasks.workers.text import CallError

NAMES = ["tolerance", "numbers", "tests", "level", "unit"]
BEGINNINGS = {
    "completion, answer": {"completion": "R", "answer": "7"},
    "response": {"response": "R"},
    "prompt, completion": {"prompt": "P", "completion": "R"},
    "answer, completion": {"completion": "R", "answer": "7"},
    "y_true, y_pred": {"y_true": "7", "y_pred": "R"},
    "text, truth": {"text": "R", "truth": "7"},
    "solution_str, ground_truth, data_source": {"solution_str": "R", "ground_truth": "7", "data_source": ""},
}
CELLS = st.one_of(st.integers(), st.text(max_size=3), st.lists(st.integers(), max_size=2))


def result(source, row, answer_column="answer", **settings):
    module = ModuleType("named")
    exec(source, vars(module))
    with patch.dict(sys.modules, named=module):
        reward = python_reward("named:f", **settings)
    return reward("R", "7", Context(question="P", row=row, answer_column=answer_column))


def received(parameters, row, *arguments, **settings):
    return result(f"def f({parameters}): return dict(locals())", row, *arguments, **settings)


@given(
    st.sampled_from(list(BEGINNINGS)),
    st.permutations(NAMES),
    st.integers(0, 2),
    st.integers(0, 3),
    st.booleans(),
    st.dictionaries(st.sampled_from(NAMES), CELLS | st.none()),
)
def test_parameters_get_their_cells_and_otherwise_keep_their_defaults(first, names, num_required, num, by_name, row):
    required, optional = names[:num_required], names[num_required : num_required + num]
    row = dict.fromkeys(required, 5) | row | {"answer": 7, "completion": "of the row", "response": "of the row"}
    later = [*required, *(f"{name}=''" for name in optional)]
    expected = {name: "" if row.get(name) is None else row[name] for name in optional}
    expected |= {name: row[name] for name in required} | BEGINNINGS[first]
    assert received(", ".join([first, *["*"] * (by_name and bool(later)), *later]), row) == expected


@given(st.sampled_from(list(BEGINNINGS)), st.dictionaries(st.sampled_from(NAMES), CELLS))
def test_keywords_get_all_other_cells(first, row):
    keywords = result(f"def f({first}, **row): return row", row | {"answer": 7})
    assert {name: cell for name, cell in keywords.items() if name in NAMES} == row


def test_only_the_answers_own_column_arrives_as_text():
    row = {"numbers": [1, 2], "target": 7, "Label ": 3}
    assert received("response, numbers=None, target=None", row, "target") == {
        "response": "R",
        "numbers": [1, 2],
        "target": "7",
    }
    assert received("completion, label", row, "target")["label"] == 3
    assert received("completion, label", row, "target", signature="plain")["label"] == "7"
    assert received("completion, answer", {"answer": 1}, "solution")["answer"] == "7"


def test_the_jobs_arguments_go_before_the_row():
    assert received("completion, answer, level=0", {"level": 1}, arguments={"level": 2})["level"] == 2


@pytest.mark.parametrize(
    ("parameters", "words"),
    [("completion, answer, unit", "needs the column 'unit'"), ("problem, answer", "response as 'problem'")],
)
def test_inputs_that_the_row_does_not_settle_are_refused(parameters, words):
    with pytest.raises(CallError, match=words):
        received(parameters, {"problem": "P"})


@pytest.mark.parametrize(
    ("source", "level"),
    [
        ("def f(*args, **kwargs): return inner(*args, **kwargs)", 0),
        ("@wraps(inner)\ndef f(*args, **kwargs): return inner(*args, **kwargs)", 1),
        ("@wraps(inner)\ndef f(completion, answer, **kwargs): return inner(completion, answer, **kwargs)", 1),
        ("def f(data_source, solution_str, ground_truth, extra_info, **kwargs): return inner('', '', **kwargs)", 0),
    ],
)
def test_keywords_that_are_passed_on_still_fit(source, level):
    inner = "from functools import wraps\ndef inner(completion, answer, level=0): return level\n"
    assert result(inner + source, {"level": 1, "other": 2}) == level
