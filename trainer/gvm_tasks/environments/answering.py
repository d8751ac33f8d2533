"""Answers the requests of one episode's agent with turns of the policy, whichever interface it uses."""

import asyncio
import os
import time
from typing import Any

from pydantic import ValidationError
from starlette.responses import Response

from gvm_api.spec.environment import EnvironmentSpec
from gvm_tasks.datatypes.constraint import ConstraintError
from gvm_tasks.environments import routing
from gvm_tasks.environments.apis import chat_completions, messages, responses
from gvm_tasks.environments.apis.chat_request import ChatRequest
from gvm_tasks.environments.apis.history import History
from gvm_tasks.environments.chat_format import ChatFormat, UnrenderableError
from gvm_tasks.environments.constraints import CallFormat, constraint_for
from gvm_tasks.environments.endpoint import ENDED, PendingRequest
from gvm_tasks.environments.episodes import step_timeout
from gvm_tasks.environments.model_names import ModelNames
from gvm_tasks.environments.overtime import Overtime
from gvm_tasks.environments.recorder import Recorder
from gvm_tasks.environments.refusal import Refusal
from gvm_tasks.environments.turns import Message, Turn, TurnRequest
from gvm_tasks.workers.text import took_longer

_APIS = {"chat/completions": chat_completions, "responses": responses, "messages": messages}
"""By the path after `/v1/`."""
_NO_TURN = Turn({"role": "assistant", "content": ""}, is_cut_off=True, num_read=0, num_written=0)
_LIMIT = Refusal("the episode has reached environment.maxTurns or rollout.maxResponseTokens", "context_length_exceeded")


async def answer_requests(
    spec: EnvironmentSpec, run: asyncio.Task[Any], requests: asyncio.Queue[PendingRequest], recorder: Recorder
) -> None:
    """Answer requests until the agent ends. Only a turn resets its time limit, so it cannot loop forever.

    Raises:
        CallError: the agent has taken too long between two turns.
        InvalidInputError: it has asked for a second model, and the job does not say who answers that.
    """
    seconds_left = spec.step_timeout_seconds
    answerer = _Answerer(spec, recorder)
    while True:
        begun = time.perf_counter()
        waiting = asyncio.create_task(requests.get())
        reply: Response | Refusal = ENDED
        try:
            await asyncio.wait([run, waiting], timeout=max(seconds_left, 0), return_when=asyncio.FIRST_COMPLETED)
            waited = time.perf_counter() - begun
            recorder.tool_seconds += waited
            if run.done():
                return
            if not waiting.done() or seconds_left <= 0:
                raise step_timeout(f"{took_longer(spec.step_timeout_seconds)} between two turns")
            reply = await answerer.reply_to(waiting.result())
            seconds_left = seconds_left - waited if isinstance(reply, Refusal) else spec.step_timeout_seconds
        finally:
            if not waiting.cancel():
                waiting.result().reply.set_result(reply.response() if isinstance(reply, Refusal) else reply)


class _Answerer:
    """Answers one request after the other."""

    def __init__(self, spec: EnvironmentSpec, recorder: Recorder) -> None:
        self._recorder = recorder
        self._names = ModelNames(spec.models, has_own_service=routing.has_own_service(os.environ))
        self._overtime = Overtime(spec.step_timeout_seconds)
        self._history = History(has_developer_role=recorder.chat.has_developer_role)

    async def reply_to(self, pending: PendingRequest) -> Response | Refusal:
        recorder = self._recorder
        model = str(pending.body.get("model") or "")
        is_trained = self._names.is_trained(model, is_from_default_client=pending.is_from_default_client)
        api = _APIS.get(pending.path)
        if api is None:
            served = ", ".join(f"/v1/{path}" for path in _APIS)
            fix = f"use one of {served}, or name the model in the request, and as external in environment.models"
            return Refusal(f"/v1/{pending.path} is not served for {model!r}; {fix}", status=404)
        try:
            request = api.read(pending.body)
            conversation = self._history.read(request.messages)
        except messages.ThreadError as error:
            recorder.events.warnings["thread"] = str(error)
            return Refusal(str(error), error.code)
        except (ValueError, LookupError, TypeError, AttributeError) as error:
            return Refusal(_describe(error))

        if is_trained and recorder.has_hit_limit and not self._overtime.grants_turn():
            return _LIMIT
        try:
            turns = await recorder.turns(_turn_request(request, conversation, recorder, is_trained=is_trained))
        except (UnrenderableError, ConstraintError) as error:
            return Refusal(str(error))
        response: Response = api.write(request, turns or [_NO_TURN] * (request.n or 1))
        return response


def _describe(error: Exception) -> str:
    """What is wrong with a request."""
    if isinstance(error, ValidationError):
        fault = max(error.errors(include_url=False), key=lambda fault: len(fault["loc"]))  # of a union's, the deepest
        place = ".".join(str(step) for step in fault["loc"] if "[" not in str(step))
        return f"{place}: {fault['msg']}, not {str(fault['input'])[:80]!r}"
    return str(error) if isinstance(error, ValueError) else f"an entry of the request is malformed ({error!r})"


def _turn_request(
    request: ChatRequest, conversation: list[Message], recorder: Recorder, *, is_trained: bool
) -> TurnRequest:
    """Also notes the fields that are ignored. Raises ConstraintError if the model cannot follow the request."""
    chat = recorder.chat
    stated = request.chat_template_kwargs or {}
    requested = request.effort_variables() | stated
    variables = {name: value for name, value in requested.items() if chat.takes_variable(name)}
    unused = {f"chat_template_kwargs.{name}" for name in stated.keys() - variables}
    recorder.events.ignored_fields |= request.ignored_fields() | unused

    tools = request.tool_schemas()
    constraint = constraint_for(
        tools,
        request.tool_choice,
        request.response_format,
        parallel_tool_calls=request.parallel_tool_calls,
        calls=_format_of_calls(chat),
        reasoning_end=chat.reasoning_end({**recorder.prompt.variables, **variables}),
    )
    return TurnRequest(
        messages=conversation,
        tools=tools,
        variables=variables,
        continues_last=bool(request.continue_final_message) and conversation[-1]["role"] == "assistant",
        max_tokens=request.max_completion_tokens or request.max_tokens,
        stop=request.stop,
        keeps_stop=bool(request.include_stop_str_in_output),
        max_calls=_max_calls(request),
        constraint=constraint,
        num_choices=request.n or 1,
        is_trained=is_trained,
    )


def _max_calls(request: ChatRequest) -> int | None:
    if request.tool_choice == "none":
        return 0
    return 1 if request.parallel_tool_calls is False else None


def _format_of_calls(chat: ChatFormat) -> str | CallFormat | None:
    """See `constraint_for`."""
    if chat.why_no_tools:
        return None
    if chat.turn_format.family is not None:
        return chat.turn_format.tool_call_parser
    return CallFormat(write=chat.text_of_call, read=chat.calls_in)
