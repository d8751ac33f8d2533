"""A key that users' code has read from a file is known by its form alone, and no record of an exception has it."""

import io

import pytest

from gvm_api import env
from gvm_api.spec.environment import EnvironmentSpec
from gvm_tasks.environments.hosted import Hosted
from gvm_tasks.workers import imports
from gvm_tasks.workers.text import UserCodeError, raised
from gvm_tasks.workers.worker import forward
from gvm_trainer.process.termination import print_traceback, termination_message

KEY = "AIzaMadeUp" + "x" * 29
FAILURE = f"400 for url: https://judge/score?key={KEY}"


@pytest.mark.parametrize(
    ("message", "shown"),
    [
        (FAILURE, "400 for url: https://judge/score?key=***"),
        (f"redirected to /login?next=%3Fkey%3D{KEY}", "redirected to /login?next=%3Fkey%3D***"),
        (repr(f"user\n{KEY}"), r"'user\n***'"),
        (f"unknown KEY_sk-{'Ab3d' * 8}", "unknown KEY_***"),
        (f"no file my_hf_{'Ab3d' * 8}.txt", "no file my_***.txt"),
        ("no reply from postgres://me:made-up@db/scores", "no reply from postgres://***@db/scores"),
        ("refused Bearer Made-up-0123", "refused Bearer ***"),
        ("-----BEGIN PRIVATE KEY-----\nMadeUp\n-----END PRIVATE KEY-----", "***"),
    ],
)
def test_an_exception_shows_no_key(message, shown):
    assert raised(ValueError(message)) == f"raised ValueError: {shown}"


@pytest.mark.parametrize(
    "message",
    [
        "no answer_key=something in sk-learn",
        "no my_sk-learn or task-0123456789abcdef0123456789",
        "404 for https://judge/score?rubric=strict",
    ],
)
def test_an_ordinary_exception_stays_whole(message):
    assert raised(ValueError(message)) == f"raised ValueError: {message}"


def test_a_key_is_masked_before_the_message_is_cut():
    assert "AIza" not in raised(ValueError(f"{'x' * 265} {KEY}"))


def test_a_traceback_that_a_worker_prints_shows_no_key(capfd):
    forward(io.BytesIO(f"Traceback:\n  HTTPError: {FAILURE}\n".encode()), "judge")
    assert capfd.readouterr().err == "Traceback:\n  HTTPError: 400 for url: https://judge/score?key=***\n"


def test_a_failed_import_shows_no_key(tmp_path, monkeypatch):
    (tmp_path / "asks_at_import.py").write_text(f"raise OSError({FAILURE!r})")
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(UserCodeError, match=r"key=\*\*\*"):
        imports.resolve("asks_at_import:judge", field="reward.function")


def test_a_tool_may_return_a_text_like_a_key_but_not_raise_it(tmp_path, monkeypatch):
    code = f"def search(fails):\n    if fails:\n        raise OSError({FAILURE!r})\n    return {KEY!r}"
    (tmp_path / "searching_tool.py").write_text(code)
    monkeypatch.syspath_prepend(tmp_path)
    hosted = Hosted(EnvironmentSpec(tools=("searching_tool:search",)))
    hosted.reset(None, {}, seed=0)
    assert KEY in hosted.call("search", {"fails": False}, wants_list=False)[0]
    assert KEY not in str(hosted.call("search", {"fails": True}, wants_list=False))


def test_the_end_of_a_learner_shows_no_key(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv(env.TERMINATION_LOG, str(tmp_path / "message"))
    with pytest.raises(OSError, match="400") as caught, termination_message():
        raise OSError(FAILURE) from ValueError(FAILURE)
    print_traceback(caught.type, caught.value, caught.tb)
    assert (tmp_path / "message").read_text().endswith("key=***")
    assert capsys.readouterr().err.count("key=***") == 2
