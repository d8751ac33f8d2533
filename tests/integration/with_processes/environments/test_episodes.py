"""Whole episodes with environment classes and agents, in real workers and with the real openai client."""

import asyncio
import copy
import os
import pickle
from collections.abc import Iterator
from contextlib import AsyncExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import psutil
import pytest
from scripted_episodes import Scripted, call, prompt_of, spec_with, tokenizer_with
from transformers.utils import get_json_schema
from users_tools import Counter, shout

from gvm_api import env
from gvm_api.iteration import IterationRecord
from gvm_runs.verdicts.rejections import cut_off_advice
from gvm_tasks.datatypes.samples import Prompt, Rollout
from gvm_tasks.environments.agent_run import AgentRun
from gvm_tasks.environments.choice import open_environment
from gvm_tasks.environments.startup import start_workers
from gvm_tasks.rewards.context import Ending
from gvm_tasks.rewards.response_text import ResponseText
from gvm_tasks.rewards.snapshot import Restored
from gvm_tasks.rewards.verifier import Verdict
from gvm_trainer.rollouts.servers import RolloutError

COUNTING = [call("add", step=3) + "\n" + call("add", step=1), "Half done.\n" + call("add", step=3), "It is 7."]
TOOLS = [get_json_schema(tool) for tool in (shout, Counter().add, Counter().python)]
LIMITS = {"maxTurns": 4, "stepTimeoutSeconds": 300, "workerMemoryGib": 0.25, "concurrency": 8}
REWARD = {
    "acceptBy": "own",
    "parts": [{"name": "own", "type": "environment"}, {"name": "f", "type": "python", "function": "a:b"}],
}


class Player:
    """Plays episodes in one environment. As their reward it accepts a 7 from the environment."""

    def __init__(self, runner: asyncio.Runner, stack: AsyncExitStack, environment: dict[str, Any]) -> None:
        self.runner, self.tokenizer, spec = runner, tokenizer_with(), spec_with(LIMITS | environment, reward=REWARD)
        text = ResponseText(self.tokenizer, spec.reward)
        self.warnings: list[str] = []
        opened = open_environment(stack, spec, self.tokenizer, text, self, warn=self.warnings.append)
        self.environment = runner.run(opened).environment

    async def score(self, prompt: Prompt, rollout: Rollout, ending: Ending | None = None) -> Verdict:
        assert ending is not None
        self.ending = ending
        return Verdict(reward=ending.reward or 0.0, outcome="accepted" if ending.reward == 7 else "rejected")

    async def episode(self, *turns: str, seed: int = 0, **row: Any) -> Rollout:
        self.policy = Scripted(self.tokenizer, turns or ["Done."])
        return await self.environment.rollout(prompt_of(self.tokenizer, tools=TOOLS, **row), self.policy, seed=seed)

    async def hanging(self, *turns: str, **row: Any) -> Rollout:
        """An episode in the same workers with a limit of 3 s, which no step that should succeed depends on."""
        short = self.environment.spec.environment.model_copy(update={"step_timeout_seconds": 3})
        runner = self.environment.runner
        runner = replace(runner, spec=short) if isinstance(runner, AgentRun) else copy.copy(runner)

        class Policy(Scripted):
            async def __call__(self, *arguments: Any, **keywords: Any) -> Any:
                if not isinstance(runner, AgentRun):  # its reset has ended
                    runner._spec = short
                return await super().__call__(*arguments, **keywords)

        prompt, policy = prompt_of(self.tokenizer, tools=TOOLS, **row), Policy(self.tokenizer, turns or ["Done."])
        return await replace(self.environment, runner=runner).rollout(prompt, policy, seed=0)

    def play(self, *turns: str, **row: Any) -> Any:
        return self.runner.run(self.episode(*turns, **row))

    def together(self, *episodes: Any) -> list[Rollout]:
        async def gathered() -> list[Rollout]:
            return await asyncio.gather(*episodes)

        return self.runner.run(gathered())

    def result_of(self, code: str, **row: Any) -> str:
        return str(self.play(call("python", code=code), "Done.", **row).episode.messages[1]["content"])


@contextmanager
def player(**environment: Any) -> Iterator[Player]:
    before, stack = set(psutil.Process().children()), AsyncExitStack()
    with asyncio.Runner() as runner, pytest.MonkeyPatch.context() as patch:
        patch.setenv(env.ALLOCATOR_TOKEN, "the-job's-token")
        patch.setenv("HF_TOKEN", "hf_of_the_user")
        patch.setenv("SEARCH_API_KEY", "the-tool's-own-key")
        patch.delenv("OPENAI_API_KEY", raising=False)
        patch.delenv("OPENAI_BASE_URL", raising=False)
        try:
            opened = Player(runner, stack, environment)
            (original,) = set(psutil.Process().children()) - before
            yield opened
            started = [original, *original.children()] if original.is_running() else []
        finally:
            runner.run(stack.aclose())
    assert not [each for each in started if is_running(each.pid)]


def is_running(pid: int) -> bool:
    try:
        return bool(psutil.Process(pid).status() != psutil.STATUS_ZOMBIE)
    except psutil.NoSuchProcess:
        return False


@pytest.fixture(scope="module")
def tools() -> Iterator[Player]:
    with player(tools=["users_tools:shout"], **{"class": "users_tools:Counter"}) as tools_player:
        yield tools_player


@pytest.fixture(scope="module")
def agent() -> Iterator[Player]:
    with player(agent="users_agents:Agent") as agent_player:
        yield agent_player


@pytest.mark.parametrize("streams", [False, True])
def test_environment_class_and_agent_record_the_same_tokens(tools: Player, agent: Player, streams: bool) -> None:
    one, other = tools.play(*COUNTING), agent.play(*COUNTING, does="count", streams=streams)
    assert (one.outcome, other.outcome, other.message) == ("accepted", "accepted", "")
    for name in ("token_ids", "loss_mask", "logprobs"):
        assert getattr(one, name).tolist() == getattr(other, name).tolist()
    assert [each.request for each in tools.policy.drawn] == [each.request for each in agent.policy.drawn]
    assert one.episode.messages == other.episode.messages
    assert (one.episode.num_turns, one.episode.num_tool_calls, one.text) == (3, 3, "It is 7.")


def test_reset_gets_the_row_and_adds_to_the_prompt_and_the_reward_sees_the_object(tools: Player) -> None:
    tools.play()
    rollout = tools.play(call("add", step=2), "Done.", start=5, on_reset="' Count.'")
    assert "Go. Count.<|im_end|>" in tools.policy.read(0)
    assert rollout.outcome == "accepted"
    counter = Restored(tools.ending.state)
    assert (counter.count, counter.doubled) == (7, 14)
    assert counter.num_resets == 1


@pytest.mark.parametrize(
    ("turn", "told", "recorded"),
    [
        (call("shout", text="hey"), "HEY", ""),
        (call("python", code="None"), "None", ""),
        (call("python", code="[{'type': 'text', 'text': 'a'}]"), "a", ""),
        (call("python", code="chr(0xd800)"), "?", ""),
        (call("python", code="'x' * 10**7"), "x" * 512 + "…", ""),
        (call("python", code="signal.signal(signal.SIGALRM, signal.SIG_DFL) and 0"), "0", ""),
        (
            call("python", code="1/0"),
            "{'error': 'division by zero'}",
            "python raised ZeroDivisionError: division by zero",
        ),
        (call("python", code="sys.exit(3)"), "{'error': '3'}", "python raised SystemExit: 3"),
        (call("reset"), "{'error': 'Tool reset not found.'}", "reset raised ValueError: Tool reset not found."),
        (
            call("get_reward"),
            "{'error': 'Tool get_reward not found.'}",
            "get_reward raised ValueError: Tool get_reward not found.",
        ),
        (
            call("add"),
            "{'error': \"Counter.add() missing 1 required positional argument: 'step'\"}",
            "add raised TypeError: Counter.add() missing 1 required positional argument: 'step'",
        ),
    ],
    ids=lambda text: text[-30:],
)
def test_policy_receives_tool_results_and_errors(tools: Player, turn: str, told: str, recorded: str) -> None:
    rollout = tools.play(turn, "Done.")
    assert rollout.is_judged
    assert rollout.episode.messages[1]["content"].replace("Handlers.SIG_DFL", "0") == told
    assert rollout.episode.tool_error == (recorded and f"users_tools:Counter.{recorded}")


def test_a_tool_that_fails_costs_only_its_own_episode(tools: Player) -> None:
    too_long = "took longer than 3 s (environment.stepTimeoutSeconds)"
    faults = {
        "time.sleep(600)": ("timeout", too_long),
        "__import__('ctypes').PyDLL(None).sleep(600)": ("timeout", too_long),  # blocks all threads
        "os._exit(3)": ("error", "crashed its worker with exit code 3"),
        "os.kill(os.getpid(), 9)": ("error", "crashed its worker with exit code -9"),
    }
    faulty = [(tools.hanging if "sleep" in code else tools.episode)(call("python", code=code)) for code in faults]
    rollouts = tools.together(*faulty, *(tools.episode(*COUNTING) for _ in range(12)))
    expected = [(outcome, f"environment: users_tools:Counter.python {words}") for outcome, words in faults.values()]
    assert [(each.outcome, each.message) for each in rollouts] == [*expected, *[("accepted", "")] * 12]
    assert all(each.num_generated for each in rollouts)
    assert ["episode_failed" in each.episode.events for each in rollouts] == [True] * len(faults) + [False] * 12


@pytest.mark.parametrize(
    ("row", "words"),
    [
        ({"on_reset": "{}['level']"}, "reset raised KeyError: 'level'"),
        ({"on_reset": "(1, 2)"}, "reset returned (1, 2) (tuple); return text or None"),
        ({"on_reward": "1/0"}, "get_reward raised ZeroDivisionError"),
        ({"on_reward": "'good'"}, "get_reward returned 'good' (str)"),
        ({"on_reward": "float('nan')"}, "get_reward returned nan"),
    ],
)
def test_a_class_that_fails_is_named_and_gives_no_reward(tools: Player, row: dict[str, str], words: str) -> None:
    rollout = tools.play(**row)
    assert (rollout.outcome, rollout.reward, rollout.has_failed_episode) == ("error", None, True)
    assert rollout.message.startswith(f"environment: users_tools:Counter.{words}")
    assert ("users_tools.py" in rollout.episode.error) == ("raised" in words)


def test_random_numbers_depend_on_the_episode_and_not_on_the_process(tools: Player) -> None:
    first, second, again = (tools.result_of("random.random()", seed=seed) for seed in (1, 2, 1))
    assert first == again != second


def test_a_tool_lacks_the_job_s_token_and_its_own_key_is_not_recorded(tools: Player) -> None:
    assert tools.result_of(f"os.environ.get({env.ALLOCATOR_TOKEN!r})") == "None"
    assert tools.result_of("os.environ.get('HF_TOKEN')") == "None"
    assert tools.result_of("len(os.environ['SEARCH_API_KEY']), os.environ['SEARCH_API_KEY']") == '(18, "***")'
    assert "own-key" not in tools.play(call("python", code="int(os.environ['SEARCH_API_KEY'])")).episode.tool_error


def test_the_learner_masks_keys_that_a_tool_finds_elsewhere(tools: Player, tmp_path: Path) -> None:
    (tmp_path / "token").write_text("hf_of_the_user")
    read = f"open({str(tmp_path / 'token')!r}).read()"
    assert tools.result_of(read) == "***"
    assert tools.play(call("python", code=f"int({read})"), "Done.").episode.tool_error.endswith("'***'")
    failed = tools.play(on_reset=f"int({read})")
    assert failed.message.endswith("'***'")
    assert failed.episode.error.endswith("'***'")


@pytest.mark.parametrize(
    ("turn", "event", "words"),
    [
        (call("python", code="'x' * 600"), "result_cut", "raise environment.maxToolResultTokens"),
        (call("python", code="os.environ['SEARCH_API_KEY']"), "result_masked", "from SEARCH_API_KEY"),
        ('<tool_call>\n{"name": "add", "arguments": {step: 1}}\n</tool_call>', "call_unread", "looks like a call"),
    ],
)
def test_episode_event_is_counted_each_time_and_warned_about_once(
    tools: Player, turn: str, event: str, words: str
) -> None:
    assert [tools.play(turn, "Done.").episode.events for _ in range(2)] == [{event: 1}] * 2
    assert sum(words in each for each in tools.warnings) == 1
    assert tools.play(*COUNTING).episode.events == {}


def test_a_reply_that_is_a_pickle_is_not_loaded(tools: Player) -> None:
    data = pickle.dumps((1, "text"))
    connection = "next(each for each in __import__('gc').get_objects() if type(each).__name__ == '_Connection')"
    code = f"{connection}._socket.sendall({len(data).to_bytes(8) + data!r})"
    assert "sent a reply that is malformed" in tools.play(call("python", code=code)).message


def test_episodes_go_on_after_the_process_that_is_copied_was_killed(tools: Player) -> None:
    original = int(tools.result_of("os.getppid()"))
    assert original != os.getpid()
    psutil.Process(original).kill()
    tools.runner.run(asyncio.sleep(0.3))
    rollouts = tools.together(*(tools.episode(*COUNTING) for _ in range(12)))
    assert {each.outcome for each in rollouts} == {"accepted"}


@pytest.mark.parametrize("entrance", ["tools", "agent"])
def test_a_failure_of_the_servers_is_not_blamed_on_the_environment(
    entrance: str, request: pytest.FixtureRequest
) -> None:
    class Failing(Scripted):
        async def __call__(self, *_: Any) -> Any:
            raise RolloutError("no server")

    entrance_player = request.getfixturevalue(entrance)
    with pytest.raises(RolloutError, match="no server"):
        entrance_player.runner.run(
            entrance_player.environment.rollout(
                prompt_of(entrance_player.tokenizer, does="summarise"), Failing(None, ()), seed=0
            )
        )


@pytest.mark.parametrize(
    ("does", "reward", "num_parts"),
    [("summarise", 1, 2), ("together", 3, 3), ("use_variables", 1, 1), ("lose_patience", 1, 1)],
)
def test_episode_is_one_sample_whatever_requests_the_agent_makes(
    agent: Player, does: str, reward: int, num_parts: int
) -> None:
    rollout = agent.play(does=does)
    assert (rollout.message, rollout.reward, len(rollout.starts) + 1) == ("", reward, num_parts)
    assert rollout.num_generated == sum(len(each.token_ids) for each in agent.policy.drawn)


def test_an_agent_is_judged_at_a_limit_whether_it_ends_by_itself_or_not(agent: Player) -> None:
    ended, stopped = agent.play(call("add", step=1), does="count"), agent.play(does="insist")
    assert [(each.reward, each.finish_reason, each.episode.num_turns) for each in (ended, stopped)] == [
        (4, "length", 4),
        (0, "length", 4),
    ]


def test_a_game_keeps_its_score_at_a_limit(agent: Player) -> None:
    rollout = agent.play("Left.", does="play_a_game")
    assert (rollout.reward, rollout.finish_reason, rollout.episode.events) == (4, "length", {"turn_limit": 1})


def test_an_agent_that_fails_costs_only_its_own_episode(agent: Player) -> None:
    faults = [
        ({"does": "evaluate", "code": "time.sleep(600)"}, "timeout", "took longer than 3 s between two turns (env"),
        ({"does": "evaluate", "code": "os._exit(3)"}, "error", "crashed its worker with exit code 3"),
        ({"does": "evaluate", "code": "{}['answer']"}, "error", "raised KeyError: 'answer'"),
        ({"does": "evaluate", "code": "{'id': 'a'}"}, "error", "returned 'a' as 'id'"),
        ({"does": "nothing"}, "error", "ended without a turn of the policy"),
        ({"does": "retry_forever"}, "timeout", "took longer than 3 s between two turns"),
    ]
    faulty = [(agent.hanging if outcome == "timeout" else agent.episode)(**row) for row, outcome, _ in faults]
    *failed, other = agent.together(*faulty, agent.episode(*COUNTING, does="count"))
    assert other.outcome == "accepted"
    for rollout, (_, outcome, words) in zip(failed, faults, strict=True):
        assert rollout.message.startswith(f"environment: users_agents:Agent {words}")
        assert rollout.outcome == outcome


@pytest.mark.parametrize(
    ("row", "words"),
    [
        ({"options": {"n": 0}}, "n: Input should be greater"),
        ({"options": {"tool_choice": "required"}}, "the request has no tools"),
        ({"options": {"response_format": {"type": "yaml"}}}, "use text, json_object or json_schema"),
        ({"options": {"messages": []}}, "messages: List should have at least 1 item"),
        ({"options": {"messages": [{"role": "user", "content": [{"type": "image_url"}]}]}}, "messages.0.content"),
        ({"does": "use_completions"}, "/v1/completions is not served for 'x'; use one of /v1/chat/completions"),
    ],
)
def test_a_request_that_cannot_be_served_says_why(agent: Player, row: dict[str, Any], words: str) -> None:
    assert words in agent.play(**{"does": "request"} | row).message


@pytest.mark.parametrize(
    ("turn", "options", "code"),
    [
        ("<a>7</a> more", {"stop": "</a>"}, "said.content == '<a>7'"),
        ("7</a> b", {"stop": "</a>", "extra_body": {"include_stop_str_in_output": True}}, "said.content == '7</a>'"),
        (COUNTING[0], {"tools": TOOLS, "parallel_tool_calls": False}, "len(said.tool_calls) == 1"),
        ("7", {}, "{reply.id: 1.0}"),
        ("7", {}, "os.environ['OPENAI_AGENTS_DISABLE_TRACING'] == '1'"),
    ],
)
def test_a_requests_fields_are_used(agent: Player, turn: str, options: dict[str, Any], code: str) -> None:
    rollout = agent.play(turn, does="inspect", options=options, code=code)
    assert (rollout.message, rollout.reward) == ("", 1)


def test_other_fields_are_named_once(agent: Player) -> None:
    extra = {"structured_outputs": {"choice": ["yes"]}, "chat_template_kwargs": {"tokenize": True}, "min_p": None}
    agent.warnings.clear()
    for _ in range(2):
        assert agent.play(does="inspect", options={"extra_body": extra}, code="1").reward == 1
    (warning,) = agent.warnings
    assert warning.endswith("ignored: chat_template_kwargs.tokenize, structured_outputs")


@pytest.mark.parametrize(
    ("turn", "options", "code"),
    [
        ('{"answer": 7}', {"max_tokens": 5}, "int(said.content)"),
        (call("times"), {"tools": TOOLS}, "{}[said.tool_calls[0].function.name]"),
        (call("add", by=1), {"tools": TOOLS}, "json.loads(said.tool_calls[0].function.arguments)['step']"),
        ("<tool_call>add", {"tools": TOOLS}, "said.tool_calls[0]"),
        ("It is 7.", {}, "json.loads(said.content)"),
    ],
)
def test_episode_spoiled_by_the_policy_gets_reward_0(agent: Player, turn: str, options: Any, code: str) -> None:
    rollout = agent.play(turn, does="inspect", options=options, code=code)
    assert (rollout.reward, rollout.outcome, rollout.episode.events["episode_spoiled"]) == (0, "rejected", 1)


def test_the_advice_names_the_agents_own_limit_if_that_cut_the_episode_off(agent: Player) -> None:
    rollout = agent.play("It is a long answer.", does="inspect", options={"max_tokens": 5}, code="0")
    line = IterationRecord(iteration=1, num_samples_main=1, truncated_fraction=1, episode_events=rollout.episode.events)
    assert (rollout.finish_reason, "max_tokens in the agent's own" in cut_off_advice([line])) == ("length", True)


@pytest.mark.parametrize("text", ["", "<html>"])
def test_json_that_the_policy_did_not_write_is_the_agents_fault(agent: Player, text: str) -> None:
    assert "raised JSONDecodeError" in agent.play("7", does="inspect", code=f"json.loads({text!r})").message


def test_a_url_expires_with_its_episode(agent: Player, tmp_path: Path) -> None:
    url = tmp_path / "url"
    code = f"__import__('pathlib').Path({str(url)!r}).write_text(str(api.base_url))"
    assert agent.play(does="evaluate", code=code).reward
    assert "AuthenticationError" in agent.play(does="use_an_old_url", url=url.read_text()).message


@pytest.fixture(scope="module")
def both() -> Iterator[Player]:
    with player(stepTimeoutSeconds=60, **{"class": "users_tools:BOTH"}) as combined_player:
        yield combined_player


def test_a_tool_that_takes_too_much_memory_is_killed(both: Player) -> None:
    rollout = both.play(call("python", code="b'x' * 2**28, time.sleep(600)"), environment="counter")
    assert rollout.message.endswith("BOTH.python used more than the 0.25 GiB of environment.workerMemoryGib")


def test_a_prefill_stays_the_beginning_of_the_first_turn(both: Player) -> None:
    prompt = prompt_of(both.tokenizer, environment="counter", on_reset="' Count.'")
    prompt = replace(prompt, messages=[*prompt.messages, {"role": "assistant", "content": "Well. "}])
    policy = Scripted(both.tokenizer, COUNTING)
    rollout = both.runner.run(both.environment.rollout(prompt, policy, seed=0))
    assert policy.read(0).endswith("Go. Count.<|im_end|>\n<|im_start|>assistant\nWell. ")
    assert (rollout.outcome, rollout.starts) == ("accepted", (0,))


def test_column_selects_the_environment_class(both: Player) -> None:
    assert both.play(*COUNTING, environment="counter").outcome == "accepted"
    both.play(environment="riddle")
    assert "Go. What has keys?" in both.policy.read()
    assert "step" not in both.policy.read()
    assert (
        "has no entry 'maze'; column environment must have one of counter, riddle"
        in both.play(environment="maze").message
    )


@pytest.mark.parametrize(
    ("environment", "words"),
    [
        ({"tools": ["nowhere:add"]}, "spec.environment.tools: 'nowhere' in 'nowhere:add' cannot be imported"),
        ({"tools": ["users_tools:undescribed"]}, "has the tool undescribed, which cannot be described .*docstring"),
        ({"class": "users_tools:WithoutReset"}, "spec.environment.class: users_tools:WithoutReset has no method reset"),
        ({"class": "users_tools:Broken"}, "users_tools:Broken raised ConnectionError: the database is down"),
        ({"class": "users_tools:Counter"}, "has get_reward, which would not count; set reward.type: environment"),
        ({"agent": "users_tools:Riddle"}, "spec.environment.agent: users_tools:Riddle has no method run"),
    ],
)
def test_code_that_cannot_be_used_is_refused_before_the_first_episode(environment: dict[str, Any], words: str) -> None:
    async def start() -> None:
        async with AsyncExitStack() as stack:
            await start_workers(stack, spec_with(environment))

    with pytest.raises(ValueError, match=words):
        asyncio.run(start())
