"""Whole runs on a user's reward that is graded, or that compares responses, through the commands and the lab."""

from pathlib import Path

import pytest
from tests.support.sequences import project
from tests.support.sequences.commands import gvm

from gvm_runs.directory import RunDirectory

RUN = RunDirectory(Path("runs/sums"))
REWARDS = """
def digits(completion, answer):
    return 0.05 + 0.1 * sum(character in "01234" for character in completion)

def shortest(completions, **kwargs):
    return [float(text == min(completions)) for text in completions]

def scheduled(completions, trainer_state, **kwargs):
    return [trainer_state.global_step + 0.01 * text.count("1") for text in completions]
"""


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    project.warm_up()
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    Path("own.py").write_text(REWARDS)


def write_project(function, **settings):
    reward = {"type": "python", "function": f"own:{function}", "workers": 1, "timeoutSeconds": 60}
    project.write_project(Path(), {"reward": reward, **settings})


def test_a_reward_that_never_reaches_1_is_learned_and_only_called_a_reward():
    write_project("digits", allocation={"policy": "gvm_auto", "samplesPerPrompt": 3})
    assert gvm("run", "job.yaml").code == 0
    resumed = gvm("resume", RUN.path, "--set=algorithm.maxIterations=4")
    lines = RUN.read_metrics().records
    first, *_, last = (line.scores["heldout"] for line in lines)
    assert last.reward_mean > first.reward_mean + 0.05
    assert {(line.accept_rate, line.scores["heldout"].accuracy) for line in lines} == {(None, None)}
    assert gvm("export", RUN.path, "out").code == 0
    table = resumed.stdout[resumed.stdout.index("\nmean reward heldout") :]
    for text in (table, Path("out/README.md").read_text(), gvm("eval", RUN.path).stdout):
        assert ("mean reward" in text, "accuracy" in text) == (True, False), text


def test_a_reward_with_a_schedule_judges_all_evaluations_alike():
    write_project("scheduled", **{"algorithm.maxIterations": 2, "algorithm.maxStaleness": 0})
    assert gvm("run", "job.yaml").code == 0
    lines = RUN.read_metrics().records
    assert [int(line.scores["heldout"].reward_mean) for line in (lines[0], lines[-1])] == [2, 2]
    assert [int(line.reward_mean) for line in lines[1:]] == [0, 1]


@pytest.mark.parametrize(
    ("function", "algorithm", "says"),
    [
        ("shortest", "grpo", "own:shortest compares responses"),
        pytest.param("digits", "raftpp", "but raftpp needs to know", marks=pytest.mark.slow),
    ],
)
def test_the_learner_refuses_what_no_dry_run_has_seen(function, algorithm, says):
    write_project(function, **{"algorithm.name": algorithm})
    refused = gvm("run", "job.yaml", "--static")
    assert (refused.code, says in refused.stderr, RUN.find_checkpoints()) == (2, True, {}), refused.stderr
