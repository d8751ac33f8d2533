"""Where an agent's requests go, with real clients and workers. The user's own service is a server of this test."""

import asyncio
import json
import threading
from contextlib import AsyncExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from scripted_episodes import Scripted, prompt_of, spec_with, tokenizer_with

from gvm_api.errors import InvalidInputError
from gvm_tasks.environments import external
from gvm_tasks.environments.choice import open_environment
from gvm_tasks.environments.model_names import ModelNames
from gvm_tasks.environments.routing import ANTHROPIC, NO_KEY, OPENAI
from gvm_tasks.rewards.response_text import ResponseText
from gvm_tasks.rewards.verifier import Verdict

MODELS = {"grader": "external", "customer": "untrained"}


class Service(BaseHTTPRequestHandler):
    """Answers 99 in both interfaces, and notes the path and the key of each request."""

    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        self.server.seen.append((self.path, self.headers["authorization"]))
        reply = {"choices": [{"message": {"content": "99"}}], "content": [{"type": "text", "text": "99"}], "data": [{}]}
        body = json.dumps(reply).encode()
        self.send_response(200)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@contextmanager
def service():
    with ThreadingHTTPServer(("127.0.0.1", 0), Service) as server:
        server.seen, server.url = [], f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


class Player:
    def __init__(self, runner, stack, server):
        self.runner, self.server, self.tokenizer = runner, server, tokenizer_with()
        environment = {"agent": "routed_agents:run", "models": MODELS, "stepTimeoutSeconds": 300}
        spec = spec_with(environment, reward={"type": "environment"})
        text = ResponseText(self.tokenizer, spec.reward)
        self.environment = runner.run(open_environment(stack, spec, self.tokenizer, text, self)).environment

    async def score(self, prompt, rollout, ending=None):
        return Verdict(reward=ending.reward, outcome="accepted")

    def play(self, code, *scripts):
        """An episode for each script, all at the same time."""

        async def together():
            prompt = prompt_of(self.tokenizer, code=code)
            policies = [Scripted(self.tokenizer, turns) for turns in scripts]
            return await asyncio.gather(*(self.environment.rollout(prompt, policy, seed=0) for policy in policies))

        self.server.seen.clear()
        return self.runner.run(together())


@pytest.fixture(scope="module")
def player():
    stack = AsyncExitStack()
    with service() as server, asyncio.Runner() as runner, pytest.MonkeyPatch.context() as patch:
        patch.setenv("OPENAI_BASE_URL", f"{server.url}/openai/v1")
        patch.setenv("OPENAI_API_KEY", "the-openai-key")
        patch.setenv("ANTHROPIC_BASE_URL", f"{server.url}/anthropic")
        patch.setenv("ANTHROPIC_API_KEY", "the-anthropic-key")
        try:
            yield Player(runner, stack, server)
        finally:
            runner.run(stack.aclose())


@pytest.mark.parametrize(
    "code",
    [
        "ask(AT_IMPORT)",
        "ask_async()",
        "ask_claude(CLAUDE_AT_IMPORT)",
        "ask(openai.OpenAI(api_key='from a file'))",
        "ask_claude(anthropic.Anthropic(base_url=base_url, api_key=api_key))",
        "ask_in_a_program()",
    ],
)
def test_each_request_reaches_the_policy_of_its_own_episode_whatever_is_exported(player, code):
    rollouts = player.play(code, ["1"], ["2"], ["3"])
    assert [(rollout.message, rollout.reward) for rollout in rollouts] == [("", 1), ("", 2), ("", 3)]
    assert player.server.seen == []


@pytest.mark.parametrize(
    ("judge", "path", "key"),
    [
        ("ask(AT_IMPORT, 'grader')", "/openai/v1/chat/completions", "Bearer the-openai-key"),
        ("ask(AT_IMPORT.with_options(api_key='own'), 'grader')", "/openai/v1/chat/completions", "Bearer own"),
        (
            "ask(AT_IMPORT.with_options(api_key=api_key), 'grader')",
            "/openai/v1/chat/completions",
            "Bearer the-openai-key",
        ),
        ("ask_claude(CLAUDE_AT_IMPORT, 'grader')", "/anthropic/v1/messages", "Bearer the-anthropic-key"),
        (
            "ask(AT_IMPORT.with_options(base_url='URL/direct'), 'other')",
            "/direct/chat/completions",
            "Bearer the-openai-key",
        ),
    ],
)
def test_a_judge_reaches_its_own_service_with_its_own_key(player, judge, path, key):
    (rollout,) = player.play(f"ask(AT_IMPORT) and {judge.replace('URL', player.server.url)}", ["8", "1"])
    assert (rollout.reward, rollout.text, rollout.episode.num_turns) == (99, "8", 1)
    assert player.server.seen == [(path, key)]


def test_a_simulated_user_reaches_the_policy_without_a_loss(player):
    (rollout,) = player.play(
        "ask(AT_IMPORT, 'customer') + ask(AT_IMPORT) + ask(AT_IMPORT, 'customer')", ["1", "2", "3"]
    )
    assert (rollout.reward, player.tokenizer.decode(rollout.token_ids[rollout.loss_mask])) == (123, "2<|im_end|>")


@pytest.mark.parametrize(
    ("second", "named"),
    [
        ("ask, AT_IMPORT, 'judge'", "'gpt'.*'judge'.*external"),
        ("embed, AT_IMPORT, 'small'", "'gpt'.*'small'.*external"),
        ("ask, AT_IMPORT.with_options(base_url=base_url)", "'gpt'.*base_url.*role policy"),
    ],
)
def test_a_second_model_refuses_the_run_even_if_the_agent_goes_on(player, second, named):
    with pytest.raises(InvalidInputError, match=rf"spec\.environment\.models: .*{named}"):
        player.play(f"ask(AT_IMPORT) + quietly({second})", ["8", "1"])
    assert player.server.seen == []


def test_another_interface_names_the_field_that_passes_it_on(player):
    (rollout,) = player.play("AT_IMPORT.embeddings.create(model='small', input='a')", ["8"])
    assert "/v1/embeddings is not served" in rollout.message


@pytest.mark.parametrize(
    ("roles", "names", "expected"),
    [
        ({}, ["gpt", "gpt"], [True, True]),
        ({}, ["policy", None], [True, True]),
        ({"a": "policy", "b": "policy"}, ["a", "b", "policy"], [True, True, True]),
        ({"user": "untrained"}, ["user", "gpt"], [False, True]),
        ({}, ["user", "policy"], None),
        ({"gpt": "policy"}, ["user"], None),
        ({"user": "untrained"}, ["user", "gpt", "judge"], None),
    ],
)
def test_the_policy_has_any_one_name_unless_the_job_lists_them(roles, names, expected):
    asked = map(ModelNames(roles).is_trained, names)
    if expected is None:
        with pytest.raises(InvalidInputError, match=repr(names[-1])):
            list(asked)
    else:
        assert list(asked) == expected


@pytest.mark.parametrize(("provider", "path"), [(OPENAI, "responses"), (ANTHROPIC, "messages")])
def test_nothing_goes_to_a_provider_for_which_the_user_has_no_key(provider, path, monkeypatch):
    for name in (*provider.url_variables, provider.key_variable):
        monkeypatch.delenv(name, raising=False)
    headers = {"authorization": f"Bearer {NO_KEY}", "x-api-key": NO_KEY}
    reply = asyncio.run(external.forward(None, path, headers, b"{}"))  # without a client, it cannot send anything
    assert reply.status_code == 401
    assert f"export {provider.key_variable}" in reply.body.decode()
