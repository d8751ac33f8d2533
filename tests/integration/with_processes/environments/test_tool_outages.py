"""An episode whose tool meets an outage is played again, and one that misuses a tool counts as it is."""

import asyncio
from contextlib import AsyncExitStack

import pytest
from scripted_episodes import Scripted, call, prompt_of, spec_with, tokenizer_with
from transformers.utils import get_json_schema
from users_tools import Counter

from gvm_api.outages import policy
from gvm_tasks.environments.choice import open_environment
from gvm_tasks.rewards.response_text import ResponseText
from gvm_tasks.rewards.verifier import Verdict
from gvm_tasks.workers.services import Services

TOOLS = [get_json_schema(tool) for tool in (Counter().add, Counter().python)]
REFUSED = "exec('raise ConnectionRefusedError(\"no server\")')"


class Accepting:
    async def score(self, *_):
        return Verdict(reward=1.0, outcome="accepted")


@pytest.mark.parametrize("place", ["tool", "reset"])
def test_an_outage_never_reaches_the_policy_but_its_own_mistake_does(tmp_path, monkeypatch, place):
    monkeypatch.setattr(policy, "_FIRST_PAUSE_SECONDS", 0.01)
    down, troubles, tokenizer = tmp_path / "down", {}, tokenizer_with()
    monkeypatch.setenv("DOWN", str(down))
    needs_server = f"{REFUSED} if os.path.exists(os.environ['DOWN']) else "
    spec = spec_with({"class": "users_tools:Counter", "concurrency": 2}, reward={"type": "environment"})

    async def run():
        async with AsyncExitStack() as stack:
            services = Services(tmp_path, deadline_seconds=120, troubles=troubles)
            text = ResponseText(tokenizer, spec.reward)
            environment = (await open_environment(stack, spec, tokenizer, text, Accepting(), services)).environment

            async def play(code=needs_server * (place == "tool") + "42"):
                scripted = Scripted(tokenizer, [call("python", code=code), "Done."])
                prompt = prompt_of(tokenizer, tools=TOOLS, on_reset=needs_server * (place == "reset") + "None")
                rollout = await environment.rollout(prompt, scripted, seed=0)
                return rollout.outcome, rollout.episode.messages[1]["content"], rollout.token_ids.tolist()

            undisturbed = await play()
            assert (await play(REFUSED))[:2] == ("accepted", "{'error': 'no server'}")
            assert not troubles
            down.touch()
            waiting = asyncio.gather(play(), play(), play())
            while not troubles and not waiting.done():
                await asyncio.sleep(0.01)
            assert troubles["EnvironmentWorking"].endswith("for it: it raised ConnectionRefusedError: no server")
            down.unlink()
            assert await waiting == [undisturbed] * 3

    asyncio.run(run())


def test_an_agent_waits_for_its_service_and_its_turns_are_drawn_once(tmp_path, monkeypatch):
    monkeypatch.setattr(policy, "_FIRST_PAUSE_SECONDS", 0.01)
    answers, troubles, tokenizer = ["200 OK"], {}, tokenizer_with()
    spec = spec_with({"agent": "users_agents:Agent", "concurrency": 2}, reward={"type": "environment"})

    async def serve(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        if answers[-1]:
            head = f"HTTP/1.1 {answers[-1]}\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n"
            writer.write(head.encode() + b'{"data": [{"id": "a hint"}]}')
        writer.close()

    async def run():
        async with AsyncExitStack() as stack:
            server = await stack.enter_async_context(await asyncio.start_server(serve, "127.0.0.1", 0))
            prompt = prompt_of(
                tokenizer, does="consult", service=f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
            )
            services = Services(tmp_path, deadline_seconds=120, troubles=troubles)
            text = ResponseText(tokenizer, spec.reward)
            environment = (await open_environment(stack, spec, tokenizer, text, Accepting(), services)).environment

            async def play():
                scripted = Scripted(tokenizer, ["Help.", "Done."])
                rollout = await environment.rollout(prompt, scripted, seed=0)
                return rollout.outcome, len(scripted.drawn), rollout.token_ids.tolist()

            undisturbed = await play()
            assert undisturbed[:2] == ("accepted", 2)
            for answer, cause in (("503 Away", "503"), ("429 Later", "429"), ("", "Connection error")):
                answers.append(answer)
                waiting = asyncio.gather(play(), play(), play())
                while not troubles.get("EnvironmentWorking") and not waiting.done():
                    await asyncio.sleep(0.01)
                assert cause in troubles["EnvironmentWorking"]
                answers.append("200 OK")
                assert await waiting == [undisturbed] * 3
                assert not troubles.get("EnvironmentWorking")

    asyncio.run(run())


def test_an_episode_that_makes_its_tool_hang_or_crash_gets_the_failure_reward(tmp_path):
    fields = {"class": "users_tools:Counter", "concurrency": 2, "stepTimeoutSeconds": 2}
    spec, tokenizer = spec_with(fields, reward={"type": "environment", "failureReward": -1}), tokenizer_with()

    async def run():
        async with AsyncExitStack() as stack:
            services = Services(tmp_path, deadline_seconds=120, troubles={})
            text = ResponseText(tokenizer, spec.reward)
            environment = (await open_environment(stack, spec, tokenizer, text, Accepting(), services)).environment

            async def play(code, on_reset="None"):
                scripted = Scripted(tokenizer, [call("python", code=code), "Done."])
                rollout = await environment.rollout(
                    prompt_of(tokenizer, tools=TOOLS, on_reset=on_reset), scripted, seed=0
                )
                return rollout.reward, rollout.outcome, rollout.num_generated > 0

            assert await play("42") == (1, "accepted", True)
            assert await play("os._exit(1)") == await play("__import__('time').sleep(999)") == (-1, "rejected", True)
            assert await play("42", on_reset="1 / 0") == (None, "error", False)

    asyncio.run(run())


def test_an_episode_is_only_at_fault_if_its_prompt_works_with_other_turns(tmp_path):
    spec = spec_with({"class": "users_tools:Counter", "concurrency": 2}, reward={"type": "environment"})
    tokenizer = tokenizer_with()

    async def run():
        async with AsyncExitStack() as stack:
            services = Services(tmp_path, deadline_seconds=120, troubles={})
            text = ResponseText(tokenizer, spec.reward)
            environment = (await open_environment(stack, spec, tokenizer, text, Accepting(), services)).environment

            async def play(step, on_reward):
                scripted = Scripted(tokenizer, [call("add", step=step), "Done."])
                prompt = prompt_of(tokenizer, tools=TOOLS, on_reward=on_reward)
                rollout = await environment.rollout(prompt, scripted, seed=step)
                return rollout.outcome, rollout.is_at_fault

            assert await play(1, "1 / self.count") == ("accepted", False)
            assert await play(0, "1 / self.count") == ("error", True)
            assert await play(2, "1 / 0") == ("error", False)

    asyncio.run(run())
