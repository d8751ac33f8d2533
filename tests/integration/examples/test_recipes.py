"""The recipes in examples/openenv and examples/unit_tests, on OpenEnv's real server and in the real bubblewrap.

`make test-slow` installs OpenEnv into an environment of its own, and sets GVM_TEST_OPENENV to its Python.
"""

import asyncio
import os
import shutil
import socket
import subprocess
import sys
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path

import httpx2
import pytest
from examples.openenv.session import OpenEnvSession
from judging import submit
from scripted_episodes import Scripted, call, prompt_of, spec_with, tokenizer_with

from gvm_api.load import load_job
from gvm_api.outages import as_transient, of_response
from gvm_tasks.environments.choice import open_environment
from gvm_tasks.rewards import Verifier
from gvm_tasks.rewards.response_text import ResponseText

EXAMPLES = Path(__file__).parents[3] / "examples"
OPENENV = os.environ.get("GVM_TEST_OPENENV")
needs_openenv = pytest.mark.skipif(not OPENENV, reason="GVM_TEST_OPENENV does not name a Python")
needs_bubblewrap = pytest.mark.skipif(not shutil.which("bwrap"), reason="bubblewrap is not installed")

RIGHT, WRONG = "def double(n):\n    return 2 * n\n", "def double(n):\n    return n\n"
TESTS = ["assert double(0) == 0", "assert double(3) == 6"]


@contextmanager
def serving(folder, app, python=sys.executable, **variables):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url, descriptor = f"http://127.0.0.1:{listener.getsockname()[1]}", listener.fileno()
        command = [python, "-m", "uvicorn", "--app-dir", EXAMPLES / folder, "--fd", str(descriptor), app]
        server = subprocess.Popen(command, pass_fds=[descriptor], env=os.environ | variables)
    try:
        httpx2.get(f"{url}/docs", timeout=180).raise_for_status()
        yield url
    finally:
        server.kill()
        server.wait()


@pytest.fixture(scope="module")
def judge():
    reward = load_job(EXAMPLES / "unit_tests/job.yaml").spec.reward
    with serving("unit_tests", "judge:app") as url:
        local = reward.model_copy(update={"url": f"{url}/score", "workers": 1})
        with Verifier(local) as verifier:
            yield lambda code, tests=TESTS: submit(verifier, f"Here:\n```python\n{code}\n```", tests).result()[0]


@needs_bubblewrap
@pytest.mark.parametrize(
    "tests",
    [
        TESTS,
        "def test_three():\n    assert double(3) == 6",
        "import unittest\nclass T(unittest.TestCase):\n    def test(self):\n        self.assertEqual(double(3), 6)",
    ],
)
def test_only_code_that_passes_all_tests_is_rewarded(judge, tests):
    exits = "def double(n):\n    raise SystemExit(0)"
    assert [judge(code, tests).reward for code in (RIGHT, f"{RIGHT}print(1)", WRONG, exits)] == [1, 1, 0, 0]


@needs_bubblewrap
@pytest.mark.parametrize(
    "ending",
    [
        "while True: pass",
        pytest.param("import time\nwhile True: time.sleep(1)", marks=pytest.mark.slow),
        "blocks = [bytes(2**26) for _ in range(16)]",
        "import sys; sys.exit(0)",
        "import os; os._exit(0)",
    ],
)
def test_a_program_that_loops_fills_its_memory_or_exits_early_gets_0(judge, ending):
    assert judge(RIGHT + ending).reward == 0


@needs_bubblewrap
@pytest.mark.parametrize(
    ("tests", "says"),
    [
        ("def check(candidate):\n    assert candidate(3) == 6", "pass without any code"),
        ("from solution import double\nclass TestIt:\n    def test(self): assert double(3) == 6", "define TestIt"),
        ("assert double(0) == 0\nasync def test_three(): assert double(3) == 6", "define test_three"),
        ("assert double(3) = 6", "are not Python"),
    ],
)
def test_tests_that_would_not_run_are_refused(judge, tests, says):
    verdict = judge(WRONG, tests)
    assert verdict.outcome == "error"
    assert says in verdict.message


def test_an_absent_sandbox_is_an_outage(tmp_path):
    with serving("unit_tests", "judge:app", PATH=str(tmp_path)) as url:
        reply = httpx2.post(f"{url}/score", json={"response": RIGHT, "label": TESTS}, timeout=60)
    assert of_response(reply.status_code, reply.headers) is not None
    assert "install bubblewrap" in reply.text


@pytest.mark.slow
@needs_openenv
def test_episodes_get_the_observations_and_rewards_of_their_own_sessions(monkeypatch):
    job, tokenizer = load_job(EXAMPLES / "openenv/job.yaml").spec, tokenizer_with()
    spec = spec_with({"class": job.environment.class_, "concurrency": 4}, reward={"type": job.reward.type})
    six, seven = call("multiply", a=2, b=3), call("add", a=6, b=1)
    episodes = [(7, [six, seven]), (8, [six, seven]), (6, [six, six]), (7, [call("add", a="6", b="1")])]

    async def play():
        async with AsyncExitStack() as stack:
            reward, text = stack.enter_context(Verifier(spec.reward)), ResponseText(tokenizer, spec.reward)
            environment, _ = await open_environment(stack, spec, tokenizer, text, reward)
            rollouts = [
                environment.rollout(prompt_of(tokenizer, answer=answer), Scripted(tokenizer, [*turns, "."]), seed=0)
                for answer, turns in episodes
            ]
            return await asyncio.gather(*rollouts)

    monkeypatch.syspath_prepend(EXAMPLES / "openenv")
    with serving("openenv", "server:app", OPENENV) as url:
        monkeypatch.setenv("OPENENV_URL", url)
        rollouts = asyncio.run(play())
    assert [(each.reward, each.message) for each in rollouts] == [(1, ""), (0, ""), (1, ""), (1, "")]
    assert [each["content"] for each in rollouts[0].episode.messages if each["role"] == "tool"] == ["6", "7"]
    assert rollouts[3].episode.events == {"argument_converted": 2}


@pytest.mark.slow
@needs_openenv
def test_a_full_or_lost_server_is_an_outage_and_an_invalid_action_is_not(monkeypatch):
    with serving("openenv", "server:app", OPENENV) as url:
        monkeypatch.setenv("OPENENV_URL", url)
        *sessions, surplus = [OpenEnvSession() for _ in range(65)]
        for session in sessions:
            session._reset()
        with pytest.raises(ConnectionError, match="capacity"):
            surplus._reset()
        with pytest.raises(ValueError, match="Invalid") as invalid:
            sessions[0]._step(operation="divide", a=1, b=1)
    with pytest.raises(ConnectionError, match="gave no reply") as lost:
        sessions[0]._step(operation="add", a=1, b=1)
    assert as_transient(invalid.value) is None
    assert as_transient(lost.value) is not None
