"""The learner's share of an agent's turn, with many episodes at once and with long ones.

    python -m benchmarks.agent_endpoint [--episodes 100 1000] [--turns 10 100] [--api chat/completions] [--json]

Runs the real endpoint, recorder and chat template (Qwen3's, on SmolLM2's tokenizer) in this process. The policy answers
at once, with a call of a tool. The agents are coroutines of one other process, each with a connection of its own; they
send the whole history back with a result of about 60 tokens. Our share is this process's processor time, divided by the
number of turns. The peer is what a server without state does for the same requests: it renders and tokenises each whole
conversation, with transformers, and without any HTTP.
"""

import argparse
import asyncio
import json
import time
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any

import aiohttp
import numpy as np
from benchmarks.figures import tell
from transformers import AutoTokenizer
from trl.chat_template_utils import qwen3_chat_template

from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.completion import Completion, SampleRequest
from gvm_tasks.datatypes.constraint import Constraint
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.environments.answering import answer_requests
from gvm_tasks.environments.chat_format import ChatFormat
from gvm_tasks.environments.endpoint import Endpoint
from gvm_tasks.environments.recorder import Recorder
from gvm_tasks.images.placement import ModelInput

TOKENIZER = "HuggingFaceTB/SmolLM2-135M-Instruct"
APIS = ("chat/completions", "responses", "messages")
TURN = '<think>\nI should read on.\n</think>\n\n<tool_call>\n{"name": "read", "arguments": {"page": 7}}\n</tool_call>'
RESULT = "The page says that the answer is on the next one. " * 5
QUESTION = {"role": "user", "content": "What does the book say?"}
FUNCTION = {"name": "read", "description": "Read a page."}
PARAMETERS = {"type": "object", "properties": {"page": {"type": "integer"}}}
CHAT_TOOLS = [{"type": "function", "function": FUNCTION | {"parameters": PARAMETERS}}]


@dataclass(frozen=True)
class Instant:
    """A policy that always writes the same tokens."""

    token_ids: Sequence[int]
    max_tokens: int = 100_000

    async def __call__(
        self, token_ids: ModelInput, seed: int, max_tokens: int | None = None, constraint: Constraint | None = None
    ) -> Completion:
        """See `Generate`."""
        return Completion(
            request=SampleRequest(token_ids=token_ids, seed=seed, max_tokens=max_tokens, constraint=constraint),
            token_ids=np.array(self.token_ids, np.int32),
            logprobs=np.zeros(len(self.token_ids), np.float32),
            finish_reason="stop",
            policy_version=0,
        )


def body_of(api: str, history: list[Any]) -> dict[str, Any]:
    if api == "responses":
        return {"input": history, "tools": [FUNCTION | {"type": "function", "parameters": PARAMETERS}]}
    if api == "messages":
        return {"messages": history, "tools": [FUNCTION | {"input_schema": PARAMETERS}]}
    return {"messages": history, "tools": CHAT_TOOLS}


def turn_and_result(api: str, reply: dict[str, Any]) -> list[Any]:
    if api == "responses":
        call_id = reply["output"][-1]["call_id"]
        return [*reply["output"], {"type": "function_call_output", "call_id": call_id, "output": RESULT}]
    if api == "messages":
        result = {"type": "tool_result", "tool_use_id": reply["content"][-1]["id"], "content": RESULT}
        return [{"role": "assistant", "content": reply["content"]}, {"role": "user", "content": [result]}]
    message = reply["choices"][0]["message"]
    return [message, {"role": "tool", "tool_call_id": message["tool_calls"][0]["id"], "content": RESULT}]


def play_agents(urls: Sequence[str], api: str, num_turns: int) -> None:
    """The other process."""

    async def play(url: str) -> None:
        history = [QUESTION]
        async with aiohttp.ClientSession(raise_for_status=True) as session:
            for _ in range(num_turns):
                async with session.post(f"{url}/v1/{api}", data=json.dumps(body_of(api, history))) as reply:
                    history += turn_and_result(api, await reply.json())

    async def play_all() -> None:
        await asyncio.gather(*map(play, urls))

    asyncio.run(play_all())


async def our_seconds(tokenizer: Any, api: str, num_episodes: int, num_turns: int) -> float:
    """Processor seconds for a turn."""
    environment = {"agent": "unused:run", "maxTurns": num_turns, "stepTimeoutSeconds": 3600}
    spec = JobSpec.model_validate({"model": {"path": TOKENIZER}, "dataset": {"path": "-"}, "environment": environment})
    assert spec.environment is not None
    chat = ChatFormat(spec, tokenizer)
    policy = Instant(tokenizer.encode(TURN + tokenizer.eos_token))
    prompt = Prompt(id="1", text="", token_ids=(0,), answer="")
    recorders = [Recorder(spec, chat, prompt, policy, seed) for seed in range(num_episodes)]

    async with Endpoint.serving(spec.environment) as endpoint:
        with ExitStack() as stack, ProcessPoolExecutor(1) as pool:
            episodes = [stack.enter_context(endpoint.episode()) for _ in recorders]
            urls = [url for (url, _), _ in episodes]
            begun = time.process_time()
            agents = asyncio.create_task(asyncio.to_thread(pool.submit(play_agents, urls, api, num_turns).result))
            pairs = zip(episodes, recorders, strict=True)
            await asyncio.gather(*(answer_requests(spec.environment, agents, queue, r) for (_, queue), r in pairs))
            seconds = time.process_time() - begun
            await agents
    assert all(recorder.num_turns == num_turns and not recorder.events.counts for recorder in recorders)
    return seconds / (num_episodes * num_turns)


def peers_seconds(tokenizer: Any, num_turns: int) -> float:
    """Processor seconds for rendering and tokenising a turn's whole conversation."""
    call = {"type": "function", "function": {"name": "read", "arguments": {"page": 7}}}
    turn = {"role": "assistant", "content": "", "reasoning_content": "I should read on.", "tool_calls": [call]}
    begun = time.process_time()
    for number in range(num_turns):
        history = [QUESTION, *[turn, {"role": "tool", "content": RESULT}] * number]
        tokenizer.apply_chat_template(history, CHAT_TOOLS, add_generation_prompt=True)
    return (time.process_time() - begun) / num_turns


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--episodes", type=int, nargs="+", default=[100, 1000])
    parser.add_argument("--turns", type=int, nargs="+", default=[10, 100])
    parser.add_argument("--api", choices=APIS, default=APIS[0])
    parser.add_argument("--json", action="store_true")
    arguments = parser.parse_args()

    tokenizer = AutoTokenizer.from_pretrained(TOKENIZER, model_max_length=10**6)
    tokenizer.chat_template = qwen3_chat_template
    asyncio.run(our_seconds(tokenizer, arguments.api, 2, 2))  # compiles the templates and the libraries' types
    figures = {}
    for num_turns in arguments.turns:
        for num_episodes in arguments.episodes:
            seconds = asyncio.run(our_seconds(tokenizer, arguments.api, num_episodes, num_turns))
            figures[f"our_ms_{num_episodes}_episodes_{num_turns}_turns"] = round(1000 * seconds, 2)
        figures[f"peers_ms_{num_turns}_turns"] = round(1000 * peers_seconds(tokenizer, num_turns), 2)
    tell(figures, as_json=arguments.json)


if __name__ == "__main__":
    main()
