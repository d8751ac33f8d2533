"""What a job takes from its reward: the value, a verdict, or both."""

import json

import pytest
from health_records import PYTHON, job_spec

from gvm_api.job_file.resolution import resolve
from gvm_api.job_file.reward_use import ignored_parts, undefined_correctness
from gvm_api.load import parse_job
from gvm_api.spec import API_VERSION, KIND
from gvm_api.spec.reward import is_verdict, reaches

SET = {"name": "test", "path": "test.jsonl"}
PARTS = [{"name": "right", "type": "exact"}, {"name": "form", **PYTHON, "weight": 0.2}]


@pytest.mark.parametrize(
    ("algorithm", "reward", "stop", "expected"),
    [
        ("grpo", PYTHON, None, (None, "reward")),
        ("grpo", PYTHON | {"acceptThreshold": 2}, None, (2, "reward")),
        ("grpo", PYTHON, {"atAccuracy": 0.9}, (None, "accuracy")),
        ("raftpp", PYTHON, None, (None, "accuracy")),
        ("grpo", {"type": "math"}, None, (1, "accuracy")),
        ("grpo", {"type": "math"}, {"atReward": 0.9}, (1, "reward")),
        ("grpo", {"parts": PARTS, "acceptBy": "right"}, None, (None, "accuracy")),
    ],
)
def test_an_own_reward_has_no_threshold_and_ranks_by_its_mean(algorithm, reward, stop, expected):
    spec = job_spec(algorithm, reward=reward, evaluation={"datasets": [SET], "stop": stop})
    assert (spec.reward.accept_threshold, spec.evaluation.metric) == expected


def test_an_own_reward_is_trained_on_under_a_stopping_rule_too():
    assert job_spec(reward=PYTHON, allocation={"policy": "gvm_auto"}).counts_rewards


def job(spec, **options):
    return parse_job(
        json.dumps({"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "a"}, "spec": spec}),
        source="job",
        **options,
    )


@pytest.mark.parametrize("threshold", [1.0, 0.5])
def test_a_run_of_an_earlier_release_keeps_its_threshold_and_its_ranking(threshold):
    written = {"model": {"path": "m"}, "dataset": {"path": "d"}, "reward": PYTHON, "evaluation": {"datasets": [SET]}}
    recorded = job(written).spec.model_dump(mode="json", exclude_none=True)
    recorded["reward"]["acceptThreshold"] = threshold
    del recorded["evaluation"]["metric"]
    resumed = resolve(job(written), job(recorded, is_recorded=True)).spec
    assert (resumed.reward.deciding.accept_threshold, resumed.evaluation.metric) == (threshold, "accuracy")


@pytest.mark.parametrize("metric", ["accuracy", "reward"])
def test_a_new_record_keeps_its_metric_and_gets_no_threshold(metric):
    written = job_spec(reward=PYTHON, evaluation={"datasets": [SET], "metric": metric})
    read = job(written.model_dump(mode="json", exclude_none=True), is_recorded=True).spec
    assert (read.reward.accept_threshold, read.evaluation.metric) == (None, metric)


@pytest.mark.parametrize(
    ("algorithm", "evaluation", "setting", "in_an_evaluation"),
    [
        ("raftpp", {}, "raftpp", False),
        ("grpo", {"datasets": [SET | {"passAt": [1]}]}, "evaluation.datasets[0].passAt", True),
        ("grpo", {"datasets": [SET], "stop": {"atAccuracy": 0.9}}, "evaluation.stop.atAccuracy", False),
        ("grpo", {"datasets": [SET], "metric": "accuracy"}, "evaluation.metric accuracy", False),
    ],
)
def test_what_needs_a_definition_of_correct_refuses_other_values(algorithm, evaluation, setting, in_an_evaluation):
    spec = job_spec(algorithm, reward=PYTHON, evaluation=evaluation)
    error = undefined_correctness(spec, "reward", 0.7)
    assert error.field == "spec.reward.acceptThreshold"
    assert f"got 0.7, which is neither 0 nor 1, but {setting} needs" in error.reason
    assert (undefined_correctness(spec, "reward", 0.7, trains=False) is not None) == in_an_evaluation


def test_a_job_that_takes_only_values_needs_no_definition():
    assert undefined_correctness(job_spec(reward=PYTHON, evaluation={"datasets": [SET]}), "reward", 0.7) is None
    beside = job_spec(reward={"parts": PARTS, "acceptBy": "right"}, evaluation={"datasets": [SET | {"passAt": [1]}]})
    assert undefined_correctness(beside, "form", 0.7) is None


@pytest.mark.parametrize(
    ("algorithm", "policy", "fix"),
    [
        ({"name": "raftpp"}, "uniform", "name: grpo"),
        ({"name": "maxrl"}, "uniform", None),
        ({"name": "grpo"}, "gvm_auto", None),
        ({"name": "grpo", "baseline": "weighted"}, "gvm_auto", None),
    ],
)
def test_a_part_that_would_not_be_trained_on_is_an_error(algorithm, policy, fix):
    reward = {"parts": PARTS, "acceptBy": "right"}
    error = ignored_parts(job_spec(algorithm=algorithm, allocation={"policy": policy}, reward=reward))
    assert (error.reason.startswith("form would be ignored") and fix in error.fix) if fix else error is None


def test_parts_without_weight_or_for_another_source_are_not_ignored():
    reported = {"parts": [PARTS[0], PARTS[1] | {"weight": 0}], "acceptBy": "right"}
    assert ignored_parts(job_spec("raftpp", reward=reported)) is None
    sources = [{"name": name, "path": name, "rewards": [name]} for name in ("right", "form")]
    reward = {"parts": PARTS, "acceptBy": "right"}
    assert ignored_parts(job_spec("raftpp", reward=reward, dataset={"sources": sources})) is None


def test_a_part_that_judges_no_source_and_no_evaluation_set_is_refused():
    job = {"reward": {"parts": PARTS, "acceptBy": "right"}}
    job["dataset"] = {"sources": [{"name": "a", "path": "a", "rewards": ["right"]}]}
    assert ignored_parts(job_spec("grpo", **job)).reason.startswith("form would be ignored")
    held_out = {"datasets": [{"name": "b", "path": "b", "rewards": ["form"]}]}
    assert ignored_parts(job_spec("grpo", **job, evaluation=held_out)) is None


@pytest.mark.parametrize(
    ("value", "threshold", "expected"),
    [
        (0.1 + 0.3 * 3, 1, True),
        (0.699999988079071, 0.7, True),
        (0.3 - 0.1 * 3, 0, True),
        (0.99999, 1, False),
        (999_999, 1_000_000, False),
        (0, 1e-9, False),
    ],
)
def test_thresholds_tolerate_rounding_errors_and_nothing_else(value, threshold, expected):
    assert reaches(value, threshold) == expected


def test_a_rounding_error_does_not_make_a_reward_graded():
    assert [is_verdict(value) for value in (0.1 + 0.3 * 3, 0.3 - 0.1 * 3, 0.999, -1, 2)] == [True, True] + [False] * 3
