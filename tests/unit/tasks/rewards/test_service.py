"""The reward `http`, against a service that is slow, fails, floods and returns nonsense."""

import pytest
from judging import score_texts, submit
from tests.support.judging import judging_service

from gvm_api.spec import RewardSpec
from gvm_tasks.rewards import Verdict, Verifier
from gvm_tasks.rewards.context import Context

KEY = "sk-0123456789"
HEADERS = {"Authorization": "Bearer ${FOR_THE_JUDGE}"}


@pytest.fixture(scope="module")
def service():
    with judging_service(meeting_size=100) as running:
        yield running


@pytest.fixture(scope="module")
def verifier(service):
    url = f"{service.url}?key=hidden"
    spec = RewardSpec(
        type="http", url=url, headers=HEADERS, arguments={"rubric": 2}, retries=2, timeout_seconds=60, workers=1
    )
    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setenv("FOR_THE_JUDGE", f"{KEY}\n")  # as in a Secret that was made with echo
        with Verifier(spec) as shared:
            yield shared


def test_the_service_gets_the_response_with_its_row_and_the_key(service, verifier):
    submit(verifier, "é\ud800", [4], Context(question="2+2?", row={"level": 1})).result()
    request, headers = service.requests[-1]
    assert request == {"prompt": "2+2?", "response": "é\ud800", "label": [4], "row": {"level": 1}, "rubric": 2}
    assert headers["Authorization"] == f"Bearer {KEY}"


def test_a_reply_is_a_number_or_an_object_with_one(verifier):
    replies = ["0.5", "true", "\ufeff1\r\n", '{"reward": -1}', '{"score": 0, "style": 3, "why": "wrong"}']
    verdicts = score_texts(verifier, [(f"say {reply}", "") for reply in replies])
    assert [verdict.reward for verdict in verdicts] == [0.5, 1, 1, -1, 0]
    assert verdicts[-1] == Verdict(reward=0.0, outcome="rejected", metrics={"style": 3.0})


def test_requests_do_not_wait_for_each_other(verifier):
    assert {verdict.reward for verdict in score_texts(verifier, [("meet", "")] * 100)} == {1.0}


def test_failures_are_reported_without_a_reward_and_only_transient_ones_are_retried(service, verifier):
    expected = {
        "busy twice": (3, None),
        "hang up once": (2, None),
        "hang up": (3, "gave no reply (RemoteProtocolError: "),
        "status 500": (3, "replied with status 500: refused Bearer ***"),
        "status 401": (1, "replied with status 401: refused Bearer ***"),
        "status 302": (1, "replied with status 302"),
        "flood": (1, "replied with more than 1 MiB"),
        "say <html>": (1, "replied '<html>', which is not JSON"),
        "say ": (1, "replied '', which is not JSON"),
        "say " + "[" * 100_000: (1, "replied '[[[["),
        "say null": (1, "returned None"),
        "say NaN": (1, "returned nan"),
        "say [1]": (1, "returned [1] (list)"),
        'say {"score": "high"}': (1, "returned 'high' (str)"),
        'say {"error": "overloaded"}': (1, "returned {'error': 'overloaded'}, which has no score"),
    }
    verdicts = score_texts(verifier, [(order, "") for order in expected])
    for verdict, (order, (attempts, words)) in zip(verdicts, expected.items(), strict=True):
        assert service.attempts[order] == attempts, order
        assert (verdict.reward, verdict.outcome) == ((None, "error") if words else (1.0, "accepted")), order
        assert verdict.message.startswith(f"{service.url} {words}" if words else ""), order


def test_a_reply_that_never_ends_is_a_timeout(service):
    with Verifier(RewardSpec(type="http", url=service.url, retries=0, timeout_seconds=0.5, workers=1)) as verifier:
        (verdict,) = score_texts(verifier, [("drip", "")])
    assert verdict == Verdict(reward=None, outcome="timeout", message=f"{service.url} took longer than 0.5 s")


def test_a_key_that_is_not_set_is_refused_at_the_start(service, monkeypatch):
    monkeypatch.delenv("FOR_THE_JUDGE", raising=False)
    with pytest.raises(ValueError, match=r"^reward\.headers: the variable FOR_THE_JUDGE is not set; set it in learner"):
        Verifier(RewardSpec(type="http", url=service.url, headers=HEADERS, workers=1))
