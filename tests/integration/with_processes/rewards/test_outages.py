"""An outage of a judge costs no verdict, and a response that makes it fail is no outage."""

import asyncio
import time
from collections import Counter
from functools import partial

import pytest
from judging import score_texts, submit
from tests.support.judging import judging_service

from gvm_api.outages import Outage, OutageError, Transient, policy
from gvm_api.spec import RewardSpec
from gvm_tasks.rewards import Verifier
from gvm_tasks.workers.services import Services
from gvm_tasks.workers.setup import when_available
from gvm_tasks.workers.text import CallError

GONE = CallError("gave no reply", transient=Transient())


@pytest.fixture
def pauses(monkeypatch):
    """Pauses are noted, and take no time."""
    asked, sleep = [], asyncio.sleep

    async def noted(seconds):
        asked.extend([seconds] if seconds else [])
        for _ in range(5):
            await sleep(0)

    monkeypatch.setattr(asyncio, "sleep", noted)
    return asked


def judge_all(run_dir, judge, responses, *, first=("first",), is_http=True, troubles=None, checksum=""):
    """The result or the error of each response, after `first` have been judged."""

    async def run():
        services = Services(run_dir, deadline_seconds=1800, troubles={} if troubles is None else troubles)
        service = services.judge("judge", concurrency=8, is_http=is_http, checksum=checksum)
        for each in first:
            await service.call(partial(judge, each), retries=1)
        calls = (service.call(partial(judge, each), retries=1) for each in responses)
        return await asyncio.gather(*calls, return_exceptions=True)

    return asyncio.run(run())


class Judge:
    """Returns the response. Once it has seen `trigger`, the next `length` requests fail."""

    def __init__(self, trigger, length, error=GONE):
        self.trigger, self.length, self.error = trigger, length, error
        self.requests, self.left = Counter(), 0

    async def __call__(self, response):
        await asyncio.sleep(0)
        self.requests[response] += 1
        if response == self.trigger and (self.requests[response] == 1 or response == "fatal"):
            self.left = self.length
        if self.left:
            self.left -= 1
            raise self.error
        if response == "poison":
            raise self.error
        return response


@pytest.mark.parametrize(
    "error", [GONE, CallError("took longer", is_timeout=True), CallError("replied with status 401")], ids=str
)
def test_all_responses_wait_for_a_judge_that_has_worked(tmp_path, pauses, error):
    judge, troubles = Judge(3, 16, error), {}
    assert judge_all(tmp_path, judge, range(100), troubles=troubles) == list(range(100))
    assert {judge.requests[each] for each in range(20, 100)} == {1}, "nothing new is sent meanwhile"
    assert (max(pauses) >= 30, troubles) == (True, {"RewardJudging": ""})


@pytest.mark.usefixtures("pauses")
@pytest.mark.parametrize("transient", [Transient(), Transient(503), Transient(429, 5)], ids=str)
@pytest.mark.parametrize("first", [("first",), ()])
def test_a_response_that_always_fails_is_not_judged_and_the_others_are(tmp_path, transient, first):
    judge = Judge(None, 0, CallError("fails", transient=transient))
    assert judge_all(tmp_path, judge, ["poison", *range(30)], first=first) == [judge.error, *range(30)]


@pytest.mark.usefixtures("pauses")
def test_a_response_that_crashes_the_judge_is_isolated(tmp_path):
    assert judge_all(tmp_path, Judge("fatal", 9), ["fatal", *range(30)]) == [GONE, *range(30)]


def test_a_rate_limit_pauses_all_requests_for_as_long_as_it_says_and_costs_no_verdict(tmp_path, pauses):
    served = set()

    async def one_per_pause(response):
        await asyncio.sleep(0)
        if len(pauses) in served:
            raise CallError("replied with status 429", transient=Transient(429, 100))
        served.add(len(pauses))
        return response

    assert judge_all(tmp_path, one_per_pause, range(40)) == list(range(40))
    assert set(pauses) == {100}


@pytest.mark.usefixtures("pauses")
def test_an_outage_is_found_although_a_function_answers_some_responses_by_itself(tmp_path):
    behind = Judge(0, 15)

    async def function(response):
        return response if response == "no answer" else await behind(response)

    first, responses = ["no answer", "a", "no answer", "b"], [0, *["no answer"] * 9, 1, 2]
    assert judge_all(tmp_path, function, responses, first=first, is_http=False) == responses


def test_the_deadline_restarts_the_learner_whose_successor_waits_again(tmp_path, pauses):
    for first in (["first"], []):
        pauses.clear()
        result, *_ = judge_all(tmp_path, Judge(0, 10**6), range(5), first=first)
        assert isinstance(result, OutageError)
        assert str(result).endswith("for 1800 s (runPolicy.outageDeadlineSeconds): it gave no reply")
        assert sum(pauses) == pytest.approx(1800)


def test_a_judge_that_has_never_answered_is_bad_input_after_a_minute(tmp_path, pauses):
    assert judge_all(tmp_path, Judge(0, 10**6), range(5), first=()) == [GONE] * 5
    of_outage, afterwards = pauses[:-1], pauses[-1:]  # the last attempt has a random pause of its own
    assert sum(of_outage) == pytest.approx(60, abs=0.5)
    assert max(afterwards) <= 1


@pytest.mark.usefixtures("pauses")
def test_after_a_restart_a_refusal_is_an_outage_but_one_response_that_fails_is_not(tmp_path):
    judge_all(tmp_path, Judge(None, 0), [])
    refusing = Judge(0, 40, CallError("replied with status 404"))
    assert judge_all(tmp_path, refusing, range(5), first=()) == list(range(5))
    assert judge_all(tmp_path, Judge(None, 0), ["poison"], first=()) == [GONE]


@pytest.mark.usefixtures("pauses")
def test_after_a_restart_any_exception_of_unchanged_code_is_an_outage_and_that_of_edited_code_a_bug(tmp_path):
    unreadable = CallError("raised JSONDecodeError")

    def restart(checksum, length):
        return judge_all(tmp_path, Judge(0, length, unreadable), range(5), first=(), is_http=False, checksum=checksum)

    for checksum in ("first", "edited"):
        assert restart(checksum, 40) == [unreadable] * 5
        assert restart(checksum, 0) == restart(checksum, 40) == list(range(5))


def test_a_reward_that_needs_its_service_when_it_is_imported_waits_if_it_has_worked(tmp_path, monkeypatch):
    down = tmp_path / "down"
    (tmp_path / "connecting.py").write_text(
        f"import os\nif os.path.exists({str(down)!r}):\n    raise ConnectionRefusedError('no server')\n"
        "def score(completion, answer):\n    return 1\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(policy, "_FIRST_PAUSE_SECONDS", 0.01)

    def start(function, *, has_worked):
        down.touch()
        outage = Outage("judge", deadline_seconds=120, has_worked=has_worked, on_trouble=lambda _: down.unlink(True))
        spec = RewardSpec(type="python", function=function, workers=1)
        return asyncio.run(when_available(partial(asyncio.to_thread, Verifier, spec), outage))

    with pytest.raises(ValueError, match="no server"):
        start("connecting:score", has_worked=False)
    with pytest.raises(ValueError, match="ModuleNotFoundError"):
        start("missing:score", has_worked=True)
    with start("connecting:score", has_worked=True) as verifier:
        assert score_texts(verifier, [("", "")])[0].outcome == "accepted"


def test_a_real_service_that_restarts_is_named_in_a_condition_and_judges_everything(tmp_path, monkeypatch):
    monkeypatch.setattr(policy, "_FIRST_PAUSE_SECONDS", 0.01)
    troubles = {}
    with judging_service() as service:
        spec = RewardSpec(type="http", url=service.url, workers=1, timeout_seconds=60)
        with Verifier(spec, services=Services(tmp_path, deadline_seconds=120, troubles=troubles)) as verifier:
            score_texts(verifier, [("say 1", "")])
            service.is_down = True
            waiting = [submit(verifier, response, "") for response in ("say 1", "say 0", "status 500")]
            while len(service.requests) < 12 and not waiting[0].done():
                time.sleep(0.01)
            assert troubles["RewardJudging"].startswith(f"{service.url} is unavailable, and the run waits up to 120 s")
            service.is_down = False
            assert [each.result()[0].outcome for each in waiting] == ["accepted", "rejected", "error"]
    assert troubles == {"RewardJudging": ""}
