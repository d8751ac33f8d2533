"""AReaL's protocol: the user's agent runs the episode, and gets the policy's turns from an OpenAI-style endpoint."""

import asyncio
import math
import time
from dataclasses import dataclass
from typing import Any

from gvm_api.spec.environment import EnvironmentSpec
from gvm_host.concurrency import beside
from gvm_tasks.environments.chat_format import UnrenderableError
from gvm_tasks.environments.chat_request import ChatRequest
from gvm_tasks.environments.endpoint import Endpoint, PendingRequest, Refusal
from gvm_tasks.environments.episodes import prefix_error, step_timeout
from gvm_tasks.environments.hosted import AgentResult
from gvm_tasks.environments.recorder import Recorder, Turn
from gvm_tasks.rewards.context import Ending
from gvm_tasks.workers.text import CallError, took_longer
from gvm_tasks.workers.worker import LostError, Worker

_NO_TURN = Turn({"role": "assistant", "content": ""}, is_cut_off=True, num_read=0, num_written=0)
_LIMIT = Refusal("the episode has reached environment.maxTurns or rollout.maxResponseTokens", "context_length_exceeded")


@dataclass(frozen=True, slots=True)
class AgentRun:
    """The `EpisodeRunner` for `environment.agent`.

    The first request beyond a limit gets an empty turn that is cut off, so that the agent can end in its own way. Later
    ones are refused. If the agent raises an exception that follows from a mistake of the policy, its reward is 0.
    """

    spec: EnvironmentSpec
    endpoint: Endpoint

    async def play(self, worker: Worker, recorder: Recorder) -> Ending:
        """See `EpisodeRunner.play`."""
        name = str(self.spec.agent)
        data = {**recorder.prompt.row, "messages": list(recorder.prompt.messages)}
        with self.endpoint.episode() as (key, requests):
            call = worker.call("run", data, self.endpoint.url, key, recorder.seed, seconds=math.inf)
            async with beside(call) as run:
                try:
                    await self._serve(run, requests, recorder)
                    result = AgentResult(*run.result())
                except CallError as error:
                    is_outside = error.is_timeout or isinstance(error, LostError) or error.transient is not None
                    if is_outside or not _describe_mistake(recorder):
                        recorder.note_last_call(name, error)
                        raise prefix_error(name, error) from error
                    result = AgentResult(failure=str(error))
        mistake = _describe_mistake(recorder)
        if result.failure and not (recorder.num_turns and (mistake or _is_policy_text(result, recorder))):
            raise CallError(f"{name} {result.failure}")
        if not recorder.num_turns:
            raise CallError(f"{name} ended without a turn of the policy; pass base_url and api_key to its client")
        if result.failure:
            mistake = mistake or "made a mistake"
            warning = f"the agent's reward counts as 0, because the policy {mistake} and {name} then {result.failure}"
            recorder.events.add("episode_spoiled", warning, subject=mistake)
        else:
            recorder.note_call(name)
        reward = 0.0 if result.failure else result.reward
        return Ending(messages=recorder.messages, transcript=recorder.transcript, reward=reward, state=None)

    async def _serve(self, run: asyncio.Task[Any], requests: asyncio.Queue[PendingRequest], recorder: Recorder) -> None:
        """Answer requests until the agent ends. Only a turn resets its time limit, so it cannot loop forever."""
        seconds = left = self.spec.step_timeout_seconds
        while True:
            begun, waiting = time.perf_counter(), asyncio.create_task(requests.get())
            answer: Turn | Refusal = Refusal("the episode has ended")
            try:
                await asyncio.wait([run, waiting], timeout=max(left, 0), return_when=asyncio.FIRST_COMPLETED)
                waited = time.perf_counter() - begun
                recorder.tool_seconds += waited
                if run.done():
                    return
                if not waiting.done() or left <= 0:
                    raise step_timeout(f"{took_longer(seconds)} between two turns")
                answer = await _answer(waiting.result().request, recorder)
                left = left - waited if isinstance(answer, Refusal) else seconds
            finally:
                if not waiting.cancel():
                    waiting.result().answer.set_result(answer)


def _describe_mistake(recorder: Recorder) -> str:
    return "reached a limit" if recorder.has_hit_limit else recorder.last_mistake


def _is_policy_text(result: AgentResult, recorder: Recorder) -> bool:
    """Whether the text that the agent could not parse, if any, is from the last turn."""
    if result.unparsed is None:
        return True
    text = result.unparsed.strip()
    return text in recorder.last_text if text else not recorder.last_text.strip()


async def _answer(request: ChatRequest, recorder: Recorder) -> Turn | Refusal:
    if recorder.has_hit_limit:
        return _LIMIT
    requested = request.chat_template_kwargs or {}
    variables = {name: value for name, value in requested.items() if recorder.chat.takes_variable(name)}
    unused = {f"chat_template_kwargs.{name}" for name in requested.keys() - variables}
    recorder.events.ignored_fields |= request.ignored_fields() | unused
    try:
        turn = await recorder.turn(
            request.conversation(),
            request.tools or (),
            max_tokens=request.max_completion_tokens or request.max_tokens,
            stop=request.stop,
            keeps_stop=bool(request.include_stop_str_in_output),
            max_calls=0 if request.tool_choice == "none" else 1 if request.parallel_tool_calls is False else None,
            variables=variables,
        )
    except UnrenderableError as error:
        return Refusal(str(error))
    return turn or _NO_TURN
