"""AReaL's protocol: the user's agent runs the episode, and gets the policy's turns from an OpenAI-style endpoint."""

import asyncio
import math
import time
from dataclasses import dataclass
from typing import Any

from gvm_api.spec.environment import EnvironmentSpec
from gvm_trainer.environments.chat_format import UnrenderableError
from gvm_trainer.environments.endpoint import Asked, ChatRequest, Endpoint, Refusal
from gvm_trainer.environments.episodes import named
from gvm_trainer.environments.recorder import Recorder, Turn
from gvm_trainer.workers.text import CallError, took_longer
from gvm_trainer.workers.worker import LostError, Worker

_NO_TURN = Turn({"role": "assistant", "content": ""}, is_cut_off=True, num_read=0, num_written=0)
_LIMIT = Refusal("the episode has reached environment.maxTurns or rollout.maxResponseTokens", "context_length_exceeded")


@dataclass(frozen=True, slots=True)
class AgentRun:
    """The `Entrance` for `environment.agent`.

    The first request beyond a limit gets an empty turn that is cut off, so that the agent can end in its own way. Later
    ones are refused. If the agent raises an exception after that, its reward is 0: the policy is to blame.
    """

    spec: EnvironmentSpec
    endpoint: Endpoint

    async def play(self, worker: Worker, recorder: Recorder) -> tuple[float | None, dict[str, Any]]:
        """See `Entrance.play`."""
        data = {**recorder.prompt.row, "messages": list(recorder.prompt.messages)}
        with self.endpoint.episode() as (key, requests):
            call = worker.call("run", data, self.endpoint.url, key, recorder.seed, seconds=math.inf)
            run = asyncio.create_task(call)
            try:
                await self._serve(run, requests, recorder)
                reward = run.result()
                recorder.note_call(str(self.spec.agent))
            except CallError as error:
                if not recorder.has_hit_limit or error.is_timeout or isinstance(error, LostError):
                    recorder.note_call(str(self.spec.agent), error)
                    raise named(str(self.spec.agent), error) from error
                reward = 0.0
            finally:
                run.cancel()
                await asyncio.gather(run, return_exceptions=True)
        if not recorder.num_turns:
            raise CallError(
                f"{self.spec.agent} ended without a turn of the policy; pass base_url and api_key to its client"
            )
        return reward, {}

    async def _serve(self, run: asyncio.Task[Any], requests: asyncio.Queue[Asked], recorder: Recorder) -> None:
        """Answer requests until the agent has ended. Only a turn renews its time limit, so no loop goes on forever."""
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
                    raise CallError(f"{took_longer(seconds)} between two turns", is_timeout=True)
                answer = await _answer(waiting.result().request, recorder)
                left = left - waited if isinstance(answer, Refusal) else seconds
            finally:
                if not waiting.cancel():
                    waiting.result().answer.set_result(answer)


async def _answer(request: ChatRequest, recorder: Recorder) -> Turn | Refusal:
    if recorder.has_hit_limit:
        return _LIMIT
    try:
        turn = await recorder.turn(
            request.conversation(),
            request.tools or (),
            max_tokens=request.max_completion_tokens or request.max_tokens,
            stop=request.stop,
            reads_calls=request.tool_choice != "none",
        )
    except UnrenderableError as error:
        return Refusal(str(error))
    return turn or _NO_TURN
