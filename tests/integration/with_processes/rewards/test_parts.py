"""Rewards with several parts, concurrent calls, and isolation of reward functions."""

import json
import os

import pytest
from job_cases import job_with
from judging import score_texts, submit
from tests.support.judging import judging_service

from gvm_api.load import validate_job
from gvm_api.spec import RewardSpec
from gvm_tasks.rewards import Verdict, Verifier, score_lines
from gvm_tasks.rewards.context import Context, Ending

FUNCTIONS = """
import asyncio, multiprocessing, os, re, signal, subprocess, threading, time

def style(completions, style, **kwargs):
    if style[0] == "raise":
        raise KeyError("tone")
    return [{"score": style[0], "words": 3} if style[0] is not None else None]

arrived = []
async def judge(completion, answer):
    if completion == "meet":
        arrived.append(1)
        while len(arrived) < 20:
            await asyncio.sleep(0.01)
    if completion == "wait":
        await asyncio.sleep(1000)
    if completion == "ignore cancellation":
        while True:
            try:
                await asyncio.sleep(1000)
            except BaseException:
                pass
    if completion == "cancel":
        raise asyncio.CancelledError
    await asyncio.sleep(0.1)
    if completion == "block":
        re.match("(a+)+b", "a" * 60)
    if completion == "crash":
        os._exit(3)
    return os.getpid()

meeting = threading.Barrier(8)
def plain(completion, answer):
    if completion == "meet":
        meeting.wait(60)
    if completion == "hang":
        time.sleep(1000)
    if completion == "alarm":
        try:
            signal.signal(signal.SIGALRM, signal.SIG_IGN)
        except ValueError:
            return 0
    return os.getpid()

def hinted(completion: OnlyForTypeCheckers, answer):
    return len(completion)

def in_a_process(completion, answer):
    results = multiprocessing.Queue()
    multiprocessing.Process(target=lambda: results.put(len(completion))).start()
    return results.get(timeout=60)

def curious(completion, answer):
    if completion == "print":
        for _ in range(3000):
            print("x" * 1000)
        return 1
    print(os.environ["MY_API_KEY"])
    raise ValueError([os.environ.get(name) for name in answer])
"""


@pytest.fixture(scope="module", autouse=True)
def functions(tmp_path_factory):
    folder = tmp_path_factory.mktemp("functions")
    (folder / "several.py").write_text(FUNCTIONS)
    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.syspath_prepend(folder)
        yield


@pytest.fixture(scope="module")
def parts():
    listed = [
        {"name": "style", "type": "python", "function": "several:style", "weight": 0.5, "acceptThreshold": 2},
        {"name": "correct", "type": "exact", "weight": 2},
    ]
    spec = RewardSpec.model_validate({"parts": listed, "acceptBy": "correct", "workers": 1, "timeoutSeconds": 60})
    with Verifier(spec) as verifier:
        yield lambda text, style, **more: submit(verifier, text, "4", Context(row={"style": style}, **more)).result()[0]


def test_the_reward_is_the_weighted_sum_and_one_part_decides(parts):
    assert parts("5", 6) == Verdict(
        reward=3.0, outcome="rejected", parts={"correct": 0.0, "style": 6.0}, metrics={"style/words": 3.0}
    )
    assert (parts("4", -6).reward, parts("4", -6).outcome) == (-1.0, "accepted")


def test_a_part_that_does_not_apply_is_left_out(parts):
    assert parts("4", None) == Verdict(reward=2.0, outcome="accepted", parts={"correct": 1.0})


def test_a_part_that_fails_is_named_and_the_response_has_no_reward(parts):
    message = "style (several:style) raised KeyError: 'tone'"
    assert parts("4", "raise") == Verdict(reward=None, outcome="error", message=message, parts={"correct": 1.0})


def test_a_prompt_may_choose_its_parts_and_the_first_decides(parts):
    assert [parts("4", style, rewards=["style", "correct"]).outcome for style in (1, 2, None)] == [
        "rejected",
        "accepted",
        "error",
    ]
    assert parts("4", "raise", rewards=["correct"]).reward == 2.0


def test_the_environments_reward_needs_no_worker():
    with Verifier(RewardSpec(type="environment")) as verifier:
        endings = [Ending(messages=[], transcript="", reward=reward, state={}) for reward in (1.0, 0.5, None)]
        verdicts = [submit(verifier, "", "", Context(ending=ending)).result()[0] for ending in endings]
    assert [verdict.outcome for verdict in verdicts] == ["accepted", "rejected", "error"]


def test_async_calls_run_together_and_one_that_waits_for_ever_costs_no_process():
    with Verifier(RewardSpec(type="python", function="several:judge", workers=1, timeout_seconds=3)) as verifier:
        *met, waited, ignored, cancelled = score_texts(
            verifier, [(order, "") for order in [*["meet"] * 20, "wait", "ignore cancellation", "cancel"]]
        )
        met += score_texts(verifier, [("", "")])
    assert len({verdict.reward for verdict in met}) == 1
    assert [verdict.outcome for verdict in (met[0], waited, ignored, cancelled)] == [
        "accepted",
        "timeout",
        "timeout",
        "error",
    ]


@pytest.mark.parametrize(("fault", "words"), [("block", "took longer than 1 s"), ("crash", "exit code 3")])
def test_an_async_call_that_takes_its_process_down_costs_no_other_call(fault, words):
    with Verifier(RewardSpec(type="python", function="several:judge", workers=1, timeout_seconds=1)) as verifier:
        faulty, *others = score_texts(verifier, [(order, "") for order in [fault, *[""] * 5]])
    assert words in faulty.message
    assert [verdict.outcome for verdict in others] == ["accepted"] * 5


def test_with_concurrency_a_plain_function_runs_in_threads_unless_it_needs_signals():
    spec = RewardSpec(type="python", function="several:plain", workers=1, concurrency=9, timeout_seconds=2)
    with Verifier(spec) as verifier:
        hung, *met = score_texts(verifier, [(order, "") for order in ["hang", *["meet"] * 8]])
        (alarmed,) = score_texts(verifier, [("alarm", "")])
    assert [verdict.outcome for verdict in (hung, *met, alarmed)] == ["timeout", *["accepted"] * 9]
    assert alarmed.reward != met[0].reward, "the process with the stuck thread is replaced"
    with pytest.raises(ProcessLookupError):
        os.kill(int(met[0].reward), 0)


def test_type_hints_need_not_be_defined():
    with Verifier(RewardSpec(type="python", function="several:hinted", workers=1)) as verifier:
        assert [verdict.reward for verdict in score_texts(verifier, [("abc", "")])] == [3]


def test_a_function_may_run_an_inner_function_in_a_process():
    with Verifier(RewardSpec(type="python", function="several:in_a_process", workers=1)) as verifier:
        assert [verdict.reward for verdict in score_texts(verifier, [("abc", "")])] == [3]


def test_function_sees_only_its_own_key_with_masked_and_rate_limited_output(monkeypatch, capfd):
    names = [
        "MY_API_KEY",
        "GVM_ALLOCATOR_TOKEN",
        "WANDB_API_KEY",
        "MLFLOW_TRACKING_TOKEN",
        "AWS_SECRET_ACCESS_KEY",
        "J",
    ]
    for name in names:
        monkeypatch.setenv(name, f"value of {name}")
    with judging_service() as service:
        listed = [
            {"name": "own", "type": "python", "function": "several:curious"},
            {"name": "judge", "type": "http", "url": service.url, "headers": {"X-Key": "${J}"}},
        ]
        reward = {"parts": listed, "acceptBy": "own", "workers": 1, "timeoutSeconds": 60}
        job = validate_job(job_with({"spec/reward": reward, "spec/storage/mirror": {"url": "file:///mirror"}})).spec
        with Verifier(job.reward, job) as verifier:
            told, flooded = score_texts(verifier, [("", names), ("print", "")])
    assert told.message == "own (several:curious) raised ValueError: ['***', None, None, None, None, None]"
    assert (flooded.reward, service.requests[0][1]["X-Key"]) == (2.0, "value of J")
    log = capfd.readouterr().err
    assert log.startswith("***\n")
    assert log.endswith("own (several:curious) prints more than 1 MiB a minute; the rest of this minute is left out\n")
    assert len(log) < 2**20 + 200


def test_trl_accuracy_reward_scores_dataset_rows():
    listed = [{"name": "correct", "type": "python", "function": "trl.rewards:accuracy_reward"}]
    row = {"prompt": [{"role": "user", "content": "A third?"}], "solution": r"\frac{1}{3}"}
    changes = [{}, {"solution": r"\frac{1}{2}"}, {"solution": "unknown"}]
    lines = [json.dumps(row | {"completion": r"\boxed{\frac{1}{3}}"} | change) for change in changes]
    with Verifier(RewardSpec.model_validate({"parts": listed, "workers": 1, "timeoutSeconds": 60})) as verifier:
        right, wrong, skipped = map(json.loads, score_lines(lines, verifier))
    assert right == {"reward": 1.0, "outcome": "accepted", "parts": {"correct": 1.0}}
    assert (wrong["reward"], skipped["reward"]) == (0.0, None)
    assert skipped["message"].startswith("correct (trl.rewards:accuracy_reward) returned None")
