"""`scope: group` in workers, episodes and `gvm score`, and the recipe in examples/ranking."""

import asyncio
import json
import threading
from contextlib import AsyncExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from job_cases import ROOT
from judging import python_reward
from scripted_episodes import Scripted, call, prompt_of, spec_with, tokenizer_with

from gvm_api.load import load_job
from gvm_api.spec import DatasetSpec, RewardSpec
from gvm_tasks.environments.choice import open_environment
from gvm_tasks.rewards import Verifier, score_lines
from gvm_tasks.rewards.context import Context, Response
from gvm_tasks.rewards.response_text import ResponseText
from gvm_tasks.workers.services import Services

COMPARING = """
import asyncio

def share(completions, log_extra, log_metric):
    log_extra("place", range(len(completions)))
    log_metric("size", len(completions))
    odd = {"nan": float("nan"), "none": None}
    return [odd.get(text, len(text) / len("".join(completions))) for text in completions if text != "drop"]

async def hangs(completions):
    await asyncio.sleep(3600)

def appends(prompts, completions):
    for prompt, completion in zip(prompts, completions):
        prompt[0]["content"] += completion[0]["content"]
    return [len(prompt[0]["content"]) for prompt in prompts]

def single(completion, answer, **kwargs): return 1

class Counter:
    def reset(self, **row):
        self.count = 0
        return "Count."

    def add(self, number: int) -> str:
        '''Count on.

        Args:
            number: how far.
        '''
        self.count += number
        return "ok"

    def get_reward(self): return 1 / self.count

def of_episodes(prompts, environments):
    assert all(prompt[-1]["content"].endswith("Count.") for prompt in prompts)
    return [each.count / sum(other.count for other in environments) for each in environments]
"""


def comparing(name):
    return {"type": "python", "function": f"comparing:{name}", "scope": "group", "timeoutSeconds": 600}


@pytest.fixture(scope="module", autouse=True)
def _module(tmp_path_factory):
    folder = tmp_path_factory.mktemp("groups")
    (folder / "comparing.py").write_text(COMPARING)
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(folder)
        yield


@pytest.fixture(scope="module")
def mixed(_module):
    parts = [{"name": "right", "type": "exact"}, comparing("share") | {"name": "share"}]
    fields = {"parts": parts, "acceptBy": "right", "workers": 1, "timeoutSeconds": 600}
    with Verifier(RewardSpec.model_validate(fields)) as verifier:
        yield verifier


def judge(verifier, *texts, **context):
    return verifier.submit_group([Response(text, "7", Context(**context)) for text in texts]).result()


def test_parts_of_both_scopes_are_summed_and_each_response_has_its_metrics(mixed):
    assert [(each.reward, each.outcome, each.metrics) for each in judge(mixed, "7", "888")] == [
        (1.25, "accepted", {"share/place": 0, "share/size": 2}),
        (0.75, "rejected", {"share/place": 1, "share/size": 2}),
    ]


def test_a_faulty_item_costs_one_verdict_and_a_list_of_the_wrong_length_costs_all(mixed):
    assert [each.reward for each in judge(mixed, "7", "nan", "none")] == [1.125, None, 0]
    assert {(each.outcome, each.message) for each in judge(mixed, "7", "drop")} == {
        ("error", "share (comparing:share) returned [0.2] for 2 completions; return a list with one reward for each")
    }


def test_a_timeout_leaves_the_whole_group_unjudged():
    with Verifier(RewardSpec.model_validate(comparing("hangs") | {"timeoutSeconds": 0.1, "workers": 1})) as verifier:
        assert [each.outcome for each in judge(verifier, "7", "8")] == ["timeout"] * 2


@pytest.mark.parametrize("question", ["Q", [{"role": "user", "content": "Q"}]])
def test_each_response_has_a_conversation_of_its_own(question):
    group = [Response(text, "", Context(question=question)) for text in ("a", "bb")]
    reward = python_reward("comparing:appends", scope="group")
    assert [score.value for score in reward.run(reward.score_group(group))] == [2, 3]


def test_a_function_of_one_response_is_refused():
    with pytest.raises(ValueError, match=r"scope group passes lists.*write def single\(completions"):
        python_reward("comparing:single", scope="group")


def test_consecutive_lines_with_the_same_prompt_are_a_group(mixed):
    rows = [("a", 1), ("a", 1), ("a", 2), ("b", 2), ("a", 1)]
    lines = [json.dumps({"prompt": prompt, "n": n, "completion": "8", "answer": 7}) for prompt, n in rows]
    dataset = DatasetSpec(path="rows.jsonl", prompt_template="{n}: {prompt}")
    assert [json.loads(line)["reward"] for line in score_lines(lines, mixed, dataset)] == [0.5, 0.5, 1, 1, 1]

    scored = []
    with pytest.raises(ValueError, match='line 4: key "prompt" is missing'):
        scored += score_lines([*lines[:3], '{"completion": "8", "answer": 7}'], mixed, dataset)
    assert len(scored) == 2, "the interrupted group may be incomplete"


def test_episodes_are_compared_without_failed_ones_and_share_a_single_worker():
    parts = [comparing("of_episodes") | {"name": "share"}, {"name": "own", "type": "environment", "weight": 0}]
    spec = spec_with(
        {"class": "comparing:Counter", "concurrency": 1, "maxTurns": 2, "stepTimeoutSeconds": 600},
        reward={"parts": parts, "acceptBy": "own", "workers": 1, "requireFinished": True},
        allocation={"policy": "uniform"},
    )
    tokenizer = tokenizer_with()
    scripts = [[call("add", number=1), "."], ["fails"], [call("add", number=4)], [call("add", number=3), "."]]

    async def play():
        async with AsyncExitStack() as stack:
            reward, text = stack.enter_context(Verifier(spec.reward)), ResponseText(tokenizer, spec.reward)
            environment, _ = await open_environment(stack, spec, tokenizer, text, reward)
            policies = [Scripted(tokenizer, turns) for turns in scripts]
            return await environment.group(prompt_of(tokenizer), policies, seed=0)

    assert [rollout.reward for rollout in asyncio.run(play())] == [1 / 12, None, 0, 3 / 12]


class PrefersShort(BaseHTTPRequestHandler):
    """OpenAI's chat completions, from a judge that forgets empty responses."""

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        shown = json.loads(request["messages"][-1]["content"])["responses"]
        ranking = sorted(filter(shown.get, shown), key=lambda number: len(shown[number]))
        message = {"role": "assistant", "content": json.dumps({"ranking": ranking})}
        self.send_response(self.server.statuses.pop() if self.server.statuses else 200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps({"choices": [{"index": 0, "message": message}]}).encode())


def test_the_recipe_ranks_a_group_and_waits_for_its_judge(tmp_path, monkeypatch):
    reward = load_job(ROOT / "examples/ranking/job.yaml").spec.reward
    reward, troubles = reward.model_copy(update={"workers": 1, "timeout_seconds": 600}), {}
    with ThreadingHTTPServer(("127.0.0.1", 0), PrefersShort) as server:
        server.statuses = []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        monkeypatch.syspath_prepend(ROOT)
        monkeypatch.setenv("OPENAI_BASE_URL", f"http://127.0.0.1:{server.server_port}/v1")
        monkeypatch.setenv("OPENAI_API_KEY", "unused")
        with Verifier(reward, services=Services(tmp_path, deadline_seconds=600, troubles=troubles)) as verifier:
            ranked = judge(verifier, "so #7", "#8", "well, #7", "#8")
            faulty = judge(verifier, "#7", "")
            server.statuses += [503] * 3
            delayed = judge(verifier, "#7", "so #7")
        server.shutdown()

    assert [(each.reward, each.outcome == "accepted") for each in ranked] == [(1.25, 1), (0.5, 0), (1, 1), (0.5, 0)]
    assert all("the judge ranked 2 responses as" in each.message for each in faulty)
    assert ([each.reward for each in delayed], troubles) == ([1.5, 1], {"RewardJudging": ""})
