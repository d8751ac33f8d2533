"""The verifier reports every kind of failure as an outcome, and its worker pool survives.

Right answer, wrong answer, partial reward | hang, crash, exception, nonsense returned | worker dies idle,
worker cannot start | cancelled, closed.
"""

import asyncio
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from judging import score_texts, submit

from gvm_api.spec import RewardSpec
from gvm_tasks.rewards import Verdict, Verifier

ACCEPTED = Verdict(reward=1.0, outcome="accepted")
REJECTED = Verdict(reward=0.0, outcome="rejected")
SECONDS = 60  # far above what anything here takes: a future that never resolves fails its test

FUNCTIONS = """
import ctypes, os, shutil, tempfile, threading, time

class Unpicklable(Exception):
    def __init__(self, first, second):
        super().__init__(first)

def judge(completion, answer):
    if completion == "hang":
        time.sleep(1000)
    if completion == "nap":
        time.sleep(0.6)
    if completion == "exit":
        os._exit(3)
    if completion == "segfault":
        ctypes.string_at(0)
    if completion == "raise":
        raise Unpicklable("no such answer", 2)
    if completion == "quote":
        raise ValueError(answer)
    if completion == "shout":
        raise ValueError("x" * 100_000_000)
    if completion == "oom score":
        return float(open("/proc/self/oom_score_adj").read())
    if completion == "grow":
        hoard = [bytearray(os.urandom(1) * 2**24) for _ in range(10**6)]
    if completion == "print":
        print("x" * 100_000)
    if completion == "lose directory":
        os.chdir(tempfile.mkdtemp())
        shutil.rmtree(os.getcwd())
    if completion == "fork" and os.fork() == 0:
        with open(answer, "w") as file:
            file.write(str(os.getpid()))
    if completion == "be killed once" and not os.path.exists(answer):
        open(answer, "w").close()
        os.kill(os.getpid(), 9)
    if completion == "die later":
        threading.Timer(0.05, os._exit, [4]).start()
    if completion.startswith("return "):
        values = {"None": None, "nan": float("nan"), "text": "1.0", "half": 0.5}
        return values[completion.removeprefix("return ")]
    return completion == answer or completion in ("nap", "die later", "be killed once", "fork")
"""


@pytest.fixture(scope="module")
def functions(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    folder = tmp_path_factory.mktemp("functions")
    (folder / "reward_functions.py").write_text(FUNCTIONS)
    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.syspath_prepend(folder)
        yield "reward_functions:judge"
    sys.modules.pop("reward_functions", None)


@pytest.fixture(scope="module")
def verifier(functions: str) -> Iterator[Verifier]:
    """One pool for all tests that need no settings of their own. It has to outlive what each of them does to it."""
    with Verifier(RewardSpec(type="python", function=functions, timeout_seconds=SECONDS, workers=1)) as shared:
        yield shared


def test_score_keeps_the_order_of_its_pairs() -> None:
    with Verifier(RewardSpec(type="exact", pattern=r"#(\d+)$")) as verifier:
        verdicts = score_texts(verifier, [(f"#{i}", str(i - i % 2)) for i in range(200)])
    assert verdicts == [ACCEPTED, REJECTED] * 100


def test_math_is_judged_in_the_workers() -> None:
    with Verifier(RewardSpec(type="math", timeout_seconds=30)) as verifier:
        assert score_texts(verifier, [(r"\boxed{\frac12}", "0.5"), (r"\boxed{2}", "0.5")]) == [ACCEPTED, REJECTED]


def test_only_the_answer_that_hangs_is_timed_out_and_has_no_reward() -> None:
    with Verifier(RewardSpec(type="math", pattern=r"^(?:a+)+(\d)", timeout_seconds=3, workers=2)) as verifier:
        verdicts = score_texts(verifier, [("a5", "5"), ("a" * 60, "5"), ("a5", "5"), ("a4", "5")])
    timeout = Verdict(reward=None, outcome="timeout", message="reward math took longer than 3 s")
    assert verdicts == [ACCEPTED, timeout, ACCEPTED, REJECTED]


def test_a_pattern_that_backtracks_for_ever_is_timed_out() -> None:
    spec = RewardSpec(type="regex", pattern="^(a+)+{answer}$", timeout_seconds=1, workers=1)
    with Verifier(spec) as verifier:
        verdicts = score_texts(verifier, [("a" * 60, "b"), ("aab", "b")])
    assert [verdict.outcome for verdict in verdicts] == ["timeout", "accepted"]


def test_crashes_exceptions_and_invalid_returns_are_errors_and_the_pool_survives(verifier: Verifier) -> None:
    completions = ["exit", "segfault", "raise", "return None", "return nan", "return text"]
    verdicts = score_texts(verifier, [(completion, "5") for completion in [*completions, "5", "6"]])
    *failed, right, wrong = verdicts
    assert (right, wrong) == (ACCEPTED, REJECTED)
    assert {(verdict.outcome, verdict.reward) for verdict in failed} == {("error", None)}
    expected = [
        "exit code 3",
        "exit code -11",
        "reward_functions:judge raised Unpicklable: no such answer",
        "reward_functions:judge returned None (NoneType); return a float or a bool",
        "reward_functions:judge returned nan; return a finite number",
        "reward_functions:judge returned '1.0' (str); return",
    ]
    for verdict, message in zip(failed, expected, strict=True):
        assert message in verdict.message


def test_exception_message_is_sanitised_and_truncated_to_one_line(verifier: Verifier) -> None:
    (verdict,) = score_texts(verifier, [("quote", "\x1b[2Ja\nb\ud800" + "x" * 1000)])
    begin = "reward_functions:judge raised ValueError: [2Ja b xxx"
    assert verdict.message.startswith(begin)
    assert verdict.message.endswith("xxx…")
    assert len(verdict.message) == len("reward_functions:judge ") + 300


def test_huge_exception_is_reported_as_an_error_not_a_timeout(functions: str) -> None:
    spec = RewardSpec(type="python", function=functions, timeout_seconds=4, workers=1)
    with Verifier(spec) as verifier:
        assert score_texts(verifier, [("5", "5")]) == [ACCEPTED]  # the worker is up
        (verdict,) = score_texts(verifier, [("shout", "5")])
    assert verdict.outcome == "error"
    assert verdict.message.startswith("reward_functions:judge raised ValueError: xxx")


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
def test_worker_has_the_highest_oom_score(verifier: Verifier) -> None:
    assert score_texts(verifier, [("oom score", "")])[0].reward == 1000


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
def test_a_function_that_takes_memory_without_end_is_stopped_and_the_others_are_judged(functions: str) -> None:
    spec = RewardSpec(type="python", function=functions, workers=1, timeout_seconds=SECONDS, worker_memory_gib=0.25)
    with Verifier(spec) as verifier:
        verdicts = score_texts(verifier, [("5", "5"), ("grow", ""), ("6", "5")])
    message = "reward_functions:judge used more than the 0.25 GiB of reward.workerMemoryGib"
    assert verdicts == [ACCEPTED, Verdict(reward=None, outcome="error", message=message), REJECTED]


def test_a_sample_whose_worker_was_killed_is_judged_by_another(verifier: Verifier, tmp_path: Path) -> None:
    assert score_texts(verifier, [("be killed once", str(tmp_path / "was here")), ("6", "5")]) == [ACCEPTED, REJECTED]


def test_a_function_that_forks_is_judged_once_and_leaves_no_second_worker(verifier: Verifier, tmp_path: Path) -> None:
    child = tmp_path / "child"
    assert score_texts(verifier, [("fork", str(child)), *[("5", "5"), ("6", "5")] * 20]) == [
        ACCEPTED,
        *[ACCEPTED, REJECTED] * 20,
    ]
    deadline = time.monotonic() + SECONDS
    while not child.exists() or _is_running(child.read_text()):
        assert time.monotonic() < deadline, "the forked process lives on"
        time.sleep(0.01)


def _is_running(process: str) -> bool:
    try:
        return not process or Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def test_a_function_may_print_or_lose_its_directory(functions: str, capfd: pytest.CaptureFixture[str]) -> None:
    with Verifier(RewardSpec(type="python", function=functions, workers=1, timeout_seconds=SECONDS)) as verifier:
        verdicts = score_texts(verifier, [("print", "print"), ("lose directory", "lose directory"), ("5", "5")])
    assert verdicts == [ACCEPTED] * 3
    printed = capfd.readouterr()
    assert ("x" * 100_000 in printed.err, printed.out) == (True, "")


def test_the_threshold_decides_what_a_partial_reward_is(functions: str) -> None:
    for threshold, verdict in (
        (0.5, Verdict(reward=0.5, outcome="accepted")),
        (0.6, Verdict(reward=0.5, outcome="rejected")),
    ):
        spec = RewardSpec(type="python", function=functions, accept_threshold=threshold, workers=1)
        with Verifier(spec) as verifier:
            assert score_texts(verifier, [("return half", "5")]) == [verdict]


def test_queue_time_does_not_count_towards_the_timeout(functions: str) -> None:
    spec = RewardSpec(type="python", function=functions, timeout_seconds=1.5, workers=1)
    with Verifier(spec) as verifier:
        assert score_texts(verifier, [("nap", "")] * 4) == [ACCEPTED] * 4  # 2.4 s in all


def test_a_worker_that_dies_between_samples_is_replaced(verifier: Verifier) -> None:
    for _ in range(2):
        assert submit(verifier, "die later", "").result(SECONDS)[0] == ACCEPTED
        time.sleep(0.5)  # it dies idle, which breaks the process pool
        assert submit(verifier, "5", "5").result(SECONDS)[0] == ACCEPTED


def test_workers_that_cannot_start_are_an_error_and_no_endless_wait(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "reward_that_starts_once.py").write_text(
        "import os\n"
        "if os.path.exists(__file__ + '.ran'):\n    os._exit(7)\n"
        "def judge(completion, answer):\n    open(__file__ + '.ran', 'w')\n    os._exit(1)\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    spec = RewardSpec(type="python", function="reward_that_starts_once:judge", workers=1)
    with Verifier(spec) as verifier:
        verdict = submit(verifier, "5", "5").result(SECONDS)[0]
    with pytest.raises(ValueError, match=r"^reward\.function: .* cannot be imported .*exit code 7"):
        Verifier(spec)
    assert (verdict.outcome, verdict.reward) == ("error", None)
    assert "end before" in verdict.message


def test_a_verdict_is_awaited_and_cancelling_frees_the_worker(functions: str) -> None:
    async def run(verifier: Verifier) -> list[Verdict]:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(asyncio.wrap_future(submit(verifier, "hang", "5")), 1.0)
        return await asyncio.wait_for(asyncio.wrap_future(submit(verifier, "5", "5")), SECONDS)

    spec = RewardSpec(type="python", function=functions, timeout_seconds=1000, workers=1)
    with Verifier(spec) as verifier:
        assert asyncio.run(run(verifier)) == [ACCEPTED]


def test_close_cancels_pending_work_and_refuses_new_work(functions: str) -> None:
    verifier = Verifier(RewardSpec(type="python", function=functions, timeout_seconds=1000, workers=1))
    waiting = [submit(verifier, "hang", "5"), submit(verifier, "5", "5")]
    verifier.close()
    assert [future.cancelled() for future in waiting] == [True, True]
    with pytest.raises(RuntimeError, match="closed"):
        submit(verifier, "5", "5")


def _run_python(*arguments: str, cwd: Path) -> str:
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join([str(cwd), *filter(None, sys.path)])}
    command = [sys.executable, *arguments]
    done = subprocess.run(command, cwd=cwd, env=environment, capture_output=True, text=True, check=True)
    return done.stdout.strip()


def test_a_worker_cannot_take_more_memory_than_it_may(tmp_path: Path) -> None:
    code = (
        "from gvm_api.spec import RewardSpec\nfrom gvm_tasks.rewards.worker import load\n"
        "load(RewardSpec(type='exact').deciding, 'reward', False)\n"
        "try:\n    bytes(2**32)\nexcept MemoryError:\n    print('refused')"
    )
    assert _run_python("-c", code, cwd=tmp_path) == "refused"


def test_importing_the_rewards_loads_no_heavy_package(tmp_path: Path) -> None:
    code = (
        "import sys, gvm_tasks.rewards, gvm_tasks.rewards.math.equality, gvm_tasks.rewards.response_text; "
        "print(sorted({'torch', 'transformers', 'vllm', 'deepspeed', 'datasets'} & set(sys.modules)))"
    )
    assert _run_python("-c", code, cwd=tmp_path) == "[]"


def test_only_the_workers_load_mpmath(tmp_path: Path) -> None:
    code = (
        "import sys; from gvm_api.spec import RewardSpec; from gvm_tasks.rewards.worker import build_reward; "
        "build_reward(RewardSpec(type='math')); print('mpmath' in sys.modules)"
    )
    assert _run_python("-c", code, cwd=tmp_path) == "False"


def test_a_worker_does_not_import_what_the_main_program_has(tmp_path: Path) -> None:
    """A worker that imported its parent's main module would load torch there, at every restart."""
    package = tmp_path / "program"
    package.mkdir()
    (tmp_path / "ballast.py").write_text("")
    (package / "__init__.py").write_text("")
    (package / "has_ballast.py").write_text(
        "import sys\ndef judge(completion, answer):\n    return 'ballast' in sys.modules\n"
    )
    (package / "__main__.py").write_text(
        "import ballast\n"
        "from gvm_api.spec import RewardSpec\n"
        "from gvm_tasks.rewards import Verifier\n"
        "from gvm_tasks.rewards.context import Response\n"
        "with Verifier(RewardSpec(type='python', function='program.has_ballast:judge')) as verifier:\n"
        "    print(verifier.submit_group([Response('', '')]).result()[0].reward)\n"
    )
    assert _run_python("-m", "program", cwd=tmp_path) == "0.0"
