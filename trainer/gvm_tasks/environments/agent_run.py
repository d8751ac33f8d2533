"""AReaL's protocol: the user's agent runs the episode, and gets the policy's turns from an OpenAI-style endpoint."""

import math
from dataclasses import dataclass

from gvm_api.spec.environment import EnvironmentSpec
from gvm_host.concurrency import beside
from gvm_tasks.environments.answering import answer_requests
from gvm_tasks.environments.endpoint import Endpoint
from gvm_tasks.environments.episodes import prefix_error
from gvm_tasks.environments.hosted import AgentResult
from gvm_tasks.environments.recorder import Recorder
from gvm_tasks.rewards.context import Ending
from gvm_tasks.workers.text import CallError
from gvm_tasks.workers.worker import LostError, Worker


@dataclass(frozen=True, slots=True)
class AgentRun:
    """The `EpisodeRunner` for `environment.agent`.

    Requests beyond a limit get empty turns that are cut off, so that the agent can end in its own way; see `overtime`.
    If the agent raises an exception that follows from a mistake of the policy, its reward is 0.
    """

    spec: EnvironmentSpec
    endpoint: Endpoint

    async def play(self, worker: Worker, recorder: Recorder) -> Ending:
        """See `EpisodeRunner.play`."""
        name = str(self.spec.agent)
        data = {**recorder.prompt.row, "messages": list(recorder.prompt.messages)}
        with self.endpoint.episode() as (access, requests):
            call = worker.call("run", data, access, recorder.seed, seconds=math.inf)
            async with beside(call) as run:
                try:
                    await answer_requests(self.spec, run, requests, recorder)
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


def _describe_mistake(recorder: Recorder) -> str:
    return "reached a limit" if recorder.has_hit_limit else recorder.last_mistake


def _is_policy_text(result: AgentResult, recorder: Recorder) -> bool:
    """Whether the text that the agent could not parse, if any, is from the last turn."""
    if result.unparsed is None:
        return True
    text = result.unparsed.strip()
    return text in recorder.last_text if text else not recorder.last_text.strip()
