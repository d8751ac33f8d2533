"""Responses that make the reward fail are penalised, and those that meet an outage never are."""

from pathlib import Path

import pytest
from judging import judging_service, score_texts, submit
from local_runs import wait_for

from gvm_api.outages import policy
from gvm_api.spec import RewardSpec
from gvm_tasks.rewards import Verifier
from gvm_tasks.rewards.context import Context, Response
from gvm_tasks.workers import outages
from gvm_tasks.workers.services import Services

CODE = """
import os, time

def run(completion, answer):
    assert not os.path.exists(answer), "the judge is down"
    exec(completion)
    return 1.0

def ranks(completions, answer):
    return [len(completions) + eval(text) for text in completions]
"""
FUNCTION = {"type": "python", "function": "programs:run"}
PENALISED, ACCEPTED, UNJUDGED = (-1.0, "rejected"), (1.0, "accepted"), (None, "error")


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(policy, "_FIRST_PAUSE_SECONDS", 0.01)
    Path("programs.py").write_text(CODE)


def verifier_of(troubles, **fields):
    spec = RewardSpec.model_validate({"failureReward": -1, "workers": 1, "timeoutSeconds": 60} | fields)
    return Verifier(spec, services=Services(Path(), deadline_seconds=120, troubles=troubles))


def results(verifier, *texts):
    return [(verdict.reward, verdict.outcome) for verdict in score_texts(verifier, [(text, "down") for text in texts])]


def test_errors_crashes_and_endless_loops_are_penalised_but_a_lost_connection_is_not():
    with verifier_of({}, **FUNCTION, timeoutSeconds=2) as verifier:
        assert results(verifier, "1 / 0", "pass") == [PENALISED, ACCEPTED]
        assert results(verifier, "os._exit(1)", "time.sleep(999)") == [PENALISED] * 2
        assert results(verifier, "raise ConnectionResetError") == [UNJUDGED]


def test_an_outage_is_waited_for_whatever_it_raises():
    with verifier_of(troubles := {}, **FUNCTION) as verifier:
        assert results(verifier, "pass") == [ACCEPTED]
        Path("down").touch()
        waiting = submit(verifier, "pass", "down")
        wait_for(lambda: troubles.get("RewardJudging"))
        Path("down").unlink()
        assert waiting.result(60)[0].outcome == "accepted"


def test_a_reward_that_has_never_worked_penalises_nothing(monkeypatch):
    monkeypatch.setattr(outages, "_FIRST_SUCCESS_SECONDS", 0.01)
    Path("down").touch()
    with verifier_of({}, **FUNCTION) as verifier:
        assert results(verifier, "pass", "1 / 0") == [UNJUDGED] * 2


def test_a_service_penalises_what_it_cannot_process_but_not_what_it_is_too_busy_for():
    with judging_service() as service, verifier_of({}, type="http", url=service.url, retries=0) as verifier:
        assert results(verifier, "say 1") == [ACCEPTED]
        assert results(verifier, "status 422", "status 500", "hang up once") == [PENALISED, PENALISED, ACCEPTED]
        assert results(verifier, "status 503", "hang up") == [UNJUDGED] * 2


def test_a_judge_that_is_down_for_some_prompts_makes_no_response_wrong_after_a_restart():
    with verifier_of({}, **FUNCTION) as verifier:
        assert results(verifier, "pass") == [ACCEPTED]
    Path("down").touch()
    with verifier_of({}, **FUNCTION) as restarted:
        assert submit(restarted, "'works'", "up").result(60)[0].outcome == "accepted"
        assert results(restarted, "pass", "1 + 1") == [UNJUDGED] * 2


def test_without_a_failure_reward_only_a_proved_failure_is_marked_for_a_penalty():
    with verifier_of({}, **FUNCTION, failureReward=None) as verifier:
        assert submit(verifier, "assert answer == 'up'", "up").result(60)[0].outcome == "accepted"
        pairs = [("1 / 0", "up"), ("assert answer == 'wrong'", "other"), ("raise ConnectionResetError", "up")]
        assert [verdict.is_at_fault for verdict in score_texts(verifier, pairs)] == [True, True, False]


def test_each_kind_of_exception_is_kept_once_whatever_its_text():
    with verifier_of({}, **FUNCTION) as verifier:
        results(verifier, "pass", "int('one')", "int('two')", "1 / 0", "raise ConnectionResetError")
        assert sorted(message.split(": ")[0] for message in verifier.penalised_failures) == [
            "programs:run raised ValueError",
            "programs:run raised ZeroDivisionError",
        ]


def test_responses_that_break_their_group_are_penalised_and_the_others_compared_without_them(monkeypatch):
    monkeypatch.setattr(outages, "_FIRST_SUCCESS_SECONDS", 0.01)
    with verifier_of({}, type="python", function="programs:ranks", scope="group") as verifier:

        def rewards(*texts):
            group = [Response(text, "7", Context(row={"answer": "7"})) for text in texts]
            return [verdict.reward for verdict in verifier.submit_group(group).result(60)]

        assert rewards("1 / 0", "10", "int('x')", "20") == [-1, 12, -1, 22]
        assert rewards("10", "float('nan')", "20") == [12, -1, 22]
        assert rewards("1 / 0", "2 / 0") == [None, None]
        assert rewards("10", "exec('raise ConnectionResetError')") == [None, None]
