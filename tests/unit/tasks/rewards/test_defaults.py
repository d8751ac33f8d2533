"""A column never replaces a reward's default unasked, and a run that has started calls its reward as it did."""

import json
import sys
from types import ModuleType, SimpleNamespace
from unittest.mock import patch

import pytest
from judging import part_of

from gvm_api.errors import SpecError
from gvm_api.spec import RewardSpec
from gvm_runs.inputs import pins_of_checkpoint
from gvm_runs.pins import NEW_RUN
from gvm_tasks.rewards import Verifier, score_lines
from gvm_tasks.rewards.context import Context
from gvm_tasks.rewards.defaults import check_defaults
from gvm_tasks.rewards.python import PythonReward
from gvm_tasks.rewards.worker import RewardInfo, load

VERL = "solution_str, ground_truth, method='strict', format_score=0.0, score=1.0"
ROW = {"prompt": "P", "answer": 7, "score": -2, "solution": "S", "empty": None}


def with_function(source):
    module = ModuleType("own")
    exec(source, vars(module))
    return patch.dict(sys.modules, own=module)


def check(source, columns, answer_column="answer", **settings):
    spec = part_of(type="python", function="own:f", **settings)
    with with_function(source):
        _, info = load(spec, "reward", has_threads=False)
    part = SimpleNamespace(spec=spec, field="reward", loaded=RewardInfo(*json.loads(json.dumps(info))))
    check_defaults(part, columns, answer_column, source="rows.jsonl")


@pytest.mark.parametrize(
    ("parameters", "column", "name", "default"),
    [
        (VERL, "score", "score", "1.0"),
        (VERL, "Method", "method", "'strict'"),
        (VERL, "format_score", "format_score", "0.0"),
        ("data_source, solution_str, ground_truth, extra_info=None, weight=2, **kwargs", "weight", "weight", "2"),
        ("completion, answer, *, strict=False", "strict", "strict", "False"),
        ("completion, limit=200", "limit", "limit", "200"),
        ("completion, answer, prompt='Judge this.'", "prompt", "prompt", "'Judge this.'"),
        ("completions, weight=0.5, **kwargs", "weight", "weight", "0.5"),
    ],
)
def test_a_column_that_meets_a_default_is_refused_with_two_fixes_that_work(parameters, column, name, default):
    source = f"def f({parameters}): pass"
    with pytest.raises(SpecError) as caught:
        check(source, ["answer", column])
    assert caught.value.field == "spec.reward.function"
    assert f"{name}={default}" in caught.value.reason
    assert repr(column) in caught.value.reason
    assert f"spec.reward.arguments.{name} to {default}" in caught.value.fix
    assert f"{name}=None" in caught.value.fix
    check(source, ["answer", column], arguments={name: 1})
    check(source.replace(f"{name}={default}", f"{name}=None"), ["answer", column])


@pytest.mark.parametrize(
    "parameters",
    [
        *(f"completion, answer, score{default}" for default in ("", "=None", "=''", "=[]", "=()", "={}")),
        "completion, answer, **kwargs",
        "completion, answer, other=1.0",
        "completion, answer='0'",
        "completion, label='yes'",
        "solution_str, ground_truth, data_source='gsm8k'",
        "completions, score, prompt='Judge this.', Label=3, **kwargs",
    ],
)
def test_a_reward_that_wants_its_column_is_accepted(parameters):
    check(f"def f({parameters}): pass", ["prompt", "answer", "score", "label", "data_source"], "label")


def test_a_default_counts_behind_a_decorator_and_in_what_a_factory_returns():
    inner = "from functools import wraps\ndef inner(completion, answer, score=1.0): pass\n"
    with pytest.raises(SpecError, match=r"arguments\.score"):
        check(inner + "@wraps(inner)\ndef f(completion, answer, **kwargs): pass", ["score"])
    with pytest.raises(SpecError, match="rename the parameter"):
        check(inner + "def f(): return inner", ["score"])


def pins_with(recorded):
    return pins_of_checkpoint(b"{}", json.dumps({"pins": recorded}).encode())


def test_each_release_has_its_own_pins():
    releases = [None, {"isNew": False}, {"answerWords": [], "lossUnit": 1.0}, NEW_RUN.model_dump(mode="json")]
    found = [pins_with(each) for each in releases]
    assert [(pins.passes_columns, pins.keeps_defaults) for pins in found] == [
        (False, False),
        (False, False),
        (True, False),
        (True, True),
    ]
    assert [pins_with(pins.recorded().model_dump(mode="json")) for pins in found[1:]] == found[1:]


@pytest.mark.parametrize(
    ("parameters", "received"),
    [
        ("completion, solution", ["R", "7"]),
        ("completion, limit=200", ["R", "7"]),
        ("completion, item", ["R", "7"]),
        ("answer, output", ["R", "7"]),
        ("completions, answer", ["R", "7"]),
        ("score, answer", ["R", "7"]),
        ("y_true, y_pred", ["7", "R"]),
        (VERL, ["R", "7", "strict", 0.0, 1.0]),
        ("completion, answer, solution=None, row=None, prompt=None, **kwargs", ["R", "7", None, None, "P", {}]),
        ("data_source, solution_str, ground_truth, **kwargs", ["", "R", "7", {"extra_info": {"num_turns": 2}}]),
        ("completion, **kwargs", ["R", ROW]),
    ],
)
def test_a_run_from_before_0_14_calls_its_reward_as_it_did(parameters, received):
    with with_function(f"def f({parameters}): return list(locals().values())"):
        reward = PythonReward(part_of(type="python", function="own:f"), passes_columns=False)
    assert reward("R", "7", Context(question="P", row=ROW)) == received


@pytest.mark.parametrize(("recorded", "reward"), [(None, None), ({"isNew": False}, 1.0), ({"lossUnit": 1.0}, -2.0)])
def test_workers_refuse_a_new_job_and_call_a_started_run_as_its_release_did(recorded, reward, tmp_path, monkeypatch):
    (tmp_path / "like_verl.py").write_text(f"def f({VERL}): return score")
    monkeypatch.syspath_prepend(tmp_path)
    spec = RewardSpec(type="python", function="like_verl:f", workers=1, timeout_seconds=120)
    with Verifier(spec, pins=pins_with(recorded) if recorded else NEW_RUN) as verifier:
        scores = score_lines([json.dumps(ROW | {"completion": "7"})], verifier)
        if reward is None:
            with pytest.raises(SpecError, match="line 1 has a column 'score'"):
                next(scores)
        else:
            assert json.loads(next(scores))["reward"] == reward
