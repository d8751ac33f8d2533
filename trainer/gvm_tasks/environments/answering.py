"""Answers the requests of one episode's agent with turns of the policy."""

import asyncio
import time
from typing import Any

from gvm_api.spec.environment import EnvironmentSpec
from gvm_tasks.environments.chat_format import UnrenderableError
from gvm_tasks.environments.chat_request import ChatRequest
from gvm_tasks.environments.endpoint import PendingRequest, Refusal
from gvm_tasks.environments.episodes import step_timeout
from gvm_tasks.environments.overtime import Overtime
from gvm_tasks.environments.recorder import Recorder, Turn
from gvm_tasks.workers.text import took_longer

_NO_TURN = Turn({"role": "assistant", "content": ""}, is_cut_off=True, num_read=0, num_written=0)
_LIMIT = Refusal("the episode has reached environment.maxTurns or rollout.maxResponseTokens", "context_length_exceeded")


async def answer_requests(
    spec: EnvironmentSpec, run: asyncio.Task[Any], requests: asyncio.Queue[PendingRequest], recorder: Recorder
) -> None:
    """Answer requests until the agent ends. Only a turn resets its time limit, so it cannot loop forever."""
    seconds = left = spec.step_timeout_seconds
    overtime = Overtime(seconds)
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
            answer = await _answer(waiting.result().request, recorder, overtime)
            left = left - waited if isinstance(answer, Refusal) else seconds
        finally:
            if not waiting.cancel():
                waiting.result().answer.set_result(answer)


async def _answer(request: ChatRequest, recorder: Recorder, overtime: Overtime) -> Turn | Refusal:
    if recorder.has_hit_limit:
        return _NO_TURN if overtime.grants_turn() else _LIMIT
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
