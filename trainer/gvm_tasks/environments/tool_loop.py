"""TRL's protocol: the policy calls tools until it takes a turn without a call, or the class ends the episode."""

import logging
import time
from collections.abc import Mapping
from functools import partial
from typing import Any

from gvm_api.errors import InvalidInputError
from gvm_api.outages import Transient
from gvm_api.spec import JobSpec
from gvm_tasks.environments.chat_format import Message, Tools
from gvm_tasks.environments.episodes import prefix_error, step_timeout
from gvm_tasks.environments.hosted import DONE_METHOD, END_METHOD, ROUTE_COLUMN, ToolResult
from gvm_tasks.environments.recorder import Recorder
from gvm_tasks.prompts.prefill import without_prefill
from gvm_tasks.rewards.context import Ending
from gvm_tasks.workers.text import CallError, line
from gvm_tasks.workers.worker import Worker

logger = logging.getLogger(__name__)


class ToolLoop:
    """The `EpisodeRunner` for `environment.tools` and `environment.class`. See `hosted.Description` for `tools`."""

    def __init__(self, spec: JobSpec, tools: Mapping[str | None, Tools]) -> None:
        assert spec.environment is not None
        self._spec, self._tools = spec.environment, tools
        types = {part.type for part in spec.reward.resolved_parts}
        self._wants_reward, self._has_function = "environment" in types, "python" in types
        self._has_warned = False

    async def play(self, worker: Worker, recorder: Recorder) -> Ending:
        """See `EpisodeRunner.play`."""
        try:
            return await self._play(worker, recorder)
        finally:
            if self._spec.class_ and worker.is_usable:  # a killed worker has taken its object with it
                await self._end(worker)

    async def _end(self, worker: Worker) -> None:
        """A failure to clean up says nothing about the policy, so the episode counts as it is."""
        try:
            await worker.call("end", seconds=self._spec.step_timeout_seconds)
        except CallError as error:
            if not self._has_warned:
                logger.warning("%s %s; later failures are not logged", self._full_name(END_METHOD), line(str(error)))
            self._has_warned = True

    async def _play(self, worker: Worker, recorder: Recorder) -> Ending:
        step, row = partial(self._step, worker, recorder), dict(recorder.prompt.row)
        route = None if None in self._tools else self._route(row.pop(ROUTE_COLUMN, None))
        observation, can_end = await step("reset", "reset", route, row, recorder.seed)
        (*before, last), prefill = without_prefill(list(recorder.prompt.messages))
        messages: list[Message] = [*before, last | {"content": last["content"] + observation}, *prefill]
        results, is_done = list[Message](), False
        lists: dict[str, list[str]] = {}
        while not is_done and (turn := await recorder.turn([*messages, *results], self._tools[route])):
            # A parsed turn includes its prefill.
            messages, results = [*without_prefill([*messages, *results])[0], turn.message], []
            for call in turn.message.get("tool_calls", ()):
                name = call["function"]["name"]
                result = await self._call(worker, recorder, name, call["function"]["arguments"])
                results.append({"role": "tool", "content": result.text, "name": name, "tool_call_id": call["id"]})
                if result.items is not None:
                    lists[call["id"]] = result.items
                if is_done := can_end and await step(DONE_METHOD, "is_done"):
                    break
            if not results:
                break
        recorder.add_unread(results)
        wanted = (self._wants_reward, self._has_function)
        wants_more = self._spec.class_ is not None and any(wanted)
        reward, state = await step("get_reward", "finish", *wanted) if wants_more else (None, None)
        return Ending(
            messages=recorder.messages,
            transcript=recorder.transcript,
            reward=reward,
            state=state,
            observation=observation,
            lists=lists,
        )

    async def _call(self, worker: Worker, recorder: Recorder, name: str, arguments: Any) -> ToolResult:
        result = ToolResult(*await self._step(worker, recorder, name, "call", name, arguments, self._has_function))
        full_name = self._full_name(name)
        if result.has_image:
            raise InvalidInputError(
                f"spec.environment.{'tools' if full_name in self._spec.tools else 'class'}",
                f"{full_name} returned an image, which the policy cannot be shown in an episode",
                "return a description as text",
            )
        fault = result.fault and line(result.fault)  # masks the learner's keys
        if result.has_begun:
            transient = result.transient and Transient(*result.transient)
            recorder.note_call(full_name, CallError(fault, transient=transient) if fault else None)
        if fault:
            recorder.tool_errors.append(f"{line(full_name)} {fault}")
        return result

    async def _step(self, worker: Worker, recorder: Recorder, name: str, method: str, *arguments: Any) -> Any:
        """The result of a `method` of `Hosted`, which calls the user's code of that `name`."""
        begun = time.perf_counter()
        try:
            result = await worker.call(method, *arguments, seconds=self._spec.step_timeout_seconds)
        except CallError as error:
            failure = step_timeout(str(error)) if error.is_timeout else error
            recorder.note_last_call(self._full_name(name), failure)
            raise prefix_error(self._full_name(name), failure) from error
        finally:
            recorder.tool_seconds += time.perf_counter() - begun
        if method != "call" and self._spec.class_:
            recorder.note_call(self._full_name(name))
        return result

    def _route(self, name: object) -> str:
        if str(name) not in self._tools:
            routes = ", ".join(map(str, self._tools))
            raise CallError(
                f"{self._spec.class_} has no entry {name!r}; column {ROUTE_COLUMN} must have one of {routes}"
            )
        return str(name)

    def _full_name(self, name: str) -> str:
        paths = [path for path in self._spec.tools if path.endswith(f":{name}")]
        return paths[0] if paths else ".".join(filter(None, [self._spec.class_, name]))
