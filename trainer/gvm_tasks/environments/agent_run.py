"""AReaL's protocol: the user's agent runs the episode, and gets the policy's turns from an OpenAI-style endpoint."""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field

from gvm_api.spec.environment import EnvironmentSpec
from gvm_host.concurrency import beside
from gvm_tasks.environments.agent_result import AgentFailure, AgentResult
from gvm_tasks.environments.answering import answer_requests
from gvm_tasks.environments.blame import AgentError, blame_for
from gvm_tasks.environments.endpoint import Endpoint
from gvm_tasks.environments.episodes import prefix_error
from gvm_tasks.environments.recorder import Recorder
from gvm_tasks.rewards.context import Ending
from gvm_tasks.rewards.score import MOST_METRICS
from gvm_tasks.workers.text import CallError
from gvm_tasks.workers.worker import Worker


@dataclass(frozen=True, slots=True)
class AgentRun:
    """The `EpisodeRunner` for `environment.agent`.

    Requests beyond a limit get empty turns that are cut off, so that the agent can end in its own way; see `overtime`.
    If the agent raises an exception, `play` raises an `AgentError` that says who is to blame.
    """

    spec: EnvironmentSpec
    endpoint: Endpoint
    _score_names: set[str] = field(default_factory=set, init=False)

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
                    recorder.note_last_call(name, error)
                    raise prefix_error(name, error) from error
        if result.failure is not None:
            failure = AgentFailure(*result.failure)
            raise AgentError(name, failure, blame_for(failure, recorder))
        if not recorder.num_turns:
            raise CallError(f"{name} ended without a turn of the policy; pass base_url and api_key to its client")
        recorder.note_call(name)
        return Ending(
            messages=recorder.messages,
            transcript=recorder.transcript,
            reward=result.reward,
            state=None,
            scores=self._reported(result.scores),
        )

    def _reported(self, scores: Mapping[str, float]) -> dict[str, float]:
        """The scores with the run's first names, because each name becomes a series in records and trackers."""
        for name in scores:
            if len(self._score_names) < MOST_METRICS:
                self._score_names.add(name)
        return {name: score for name, score in scores.items() if name in self._score_names}
