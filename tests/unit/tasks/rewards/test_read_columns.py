"""Which columns of a row a user's function may read."""

import pytest
from judging import python_reward

FUNCTIONS = {
    "completion, answer): return 1": set(),
    "completions, target, **kwargs): return [1]": {"target"},
    "completions, **kwargs): return [len(kwargs['target'])]": None,
    "completions, **kwargs): return [kwargs['target'] == each for each in completions]": None,
    "data_source, solution_str, ground_truth, extra_info): return 1": {"extra_info"},
}


@pytest.mark.parametrize(("at", "source"), enumerate(FUNCTIONS))
def test_a_function_reads_the_columns_that_it_names_or_any_if_it_uses_its_keywords(at, source, tmp_path, monkeypatch):
    (tmp_path / f"reads_columns_{at}.py").write_text(f"def score({source}\n")
    monkeypatch.syspath_prepend(tmp_path)
    columns = python_reward(f"reads_columns_{at}:score").columns()
    assert (None if columns is None else {"target", "note", "extra_info"} & set(columns)) == FUNCTIONS[source]
