"""What episodes with tools and with an agent have in common: a worker of their own, a recorder, and one verdict."""

from dataclasses import dataclass, field, replace
from functools import partial
from typing import Protocol

from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Rollout
from gvm_tasks.environments.base import Generate, Reward, with_verdict
from gvm_tasks.environments.blame import AgentError, last_mistake
from gvm_tasks.environments.chat_format import ChatFormat, UnrenderableError
from gvm_tasks.environments.events import WarnOnce
from gvm_tasks.environments.failures import Failures, note_spoiling
from gvm_tasks.environments.recorder import Recorder
from gvm_tasks.environments.repetition import Repeater
from gvm_tasks.environments.same_task import SameTaskCheck
from gvm_tasks.rewards.context import Ending
from gvm_tasks.rewards.response_text import ResponseText
from gvm_tasks.workers.forks import Forks
from gvm_tasks.workers.text import CallError
from gvm_tasks.workers.worker import Worker


class EpisodeRunner(Protocol):
    """Decides what the policy reads in each turn."""

    async def play(self, worker: Worker, recorder: Recorder) -> Ending:
        """Play the episode to its end. If the user's code fails, raises a CallError that begins with its name."""
        ...


@dataclass(kw_only=True, slots=True)
class Episodes:
    """An environment of several turns. An episode that reaches a limit is judged, and `failures` has the others."""

    spec: JobSpec
    chat: ChatFormat
    workers: Forks
    runner: EpisodeRunner
    text: ResponseText
    reward: Reward
    warn: WarnOnce
    repeater: Repeater | None = None
    """Without it, an outage counts as a failure of the episode."""
    _failures: Failures = field(init=False)
    _same_task: SameTaskCheck = field(init=False)

    def __post_init__(self) -> None:
        self._failures = Failures(self.spec.reward)
        self._same_task = SameTaskCheck(self.spec, self.chat, self.workers, self.runner.play)

    async def rollout(self, prompt: Prompt, generate: Generate, *, seed: int) -> Rollout:
        """See `Environment.rollout`."""
        rollout, ending = await self.attempt(prompt, generate, seed=seed)
        return rollout if ending is None else with_verdict(rollout, await self.reward.score(prompt, rollout, ending))

    async def attempt(self, prompt: Prompt, generate: Generate, *, seed: int) -> tuple[Rollout, Ending | None]:
        """See `Attempts.attempt`. Raises InvalidInputError if the episode shows that the user's code cannot be used."""
        play = partial(self._play, prompt)
        if self.repeater is None:
            recorder = await play(seed, generate)
        else:  # the learner waits for an evaluation
            recorder = await self.repeater.play(play, seed, generate, is_urgent=prompt.is_evaluated)
        rollout, ending = self._concluded(recorder)
        self.warn(recorder.events)
        return rollout, ending

    async def _play(self, prompt: Prompt, seed: int, generate: Generate) -> Recorder:
        recorder = Recorder(self.spec, self.chat, prompt, generate, seed, penalises_failures=self.repeater is not None)
        advanced: list[str] = []
        try:
            async with self.workers.acquire() as worker:
                recorder.result = await self.runner.play(worker, recorder)
                advanced = await self._same_task.advanced_in(worker)
        except (CallError, UnrenderableError) as error:
            recorder.result = error
        if advanced:
            await self._same_task.require_variety(prompt, advanced)
        return recorder

    def _concluded(self, recorder: Recorder) -> tuple[Rollout, Ending | None]:
        """The rollout with the ending that the reward is asked about, or with its outcome if it has none."""
        result, parts = recorder.result, self._environment_parts(recorder.prompt)
        spoiling = self._spoiling(recorder) if parts or isinstance(result, AgentError) else ""
        if spoiling:
            note_spoiling(recorder, spoiling)
        rollout = recorder.rollout(self.text)
        if isinstance(result, CallError):
            rollout = self._failures.with_traceback(rollout, result)
        if spoiling and parts:
            return self._failures.spoiled(rollout, spoiling), None
        if spoiling:  # the job's reward judges the last turn, as after any other episode
            return rollout, Ending(messages=recorder.messages, transcript=recorder.transcript, reward=None, state=None)
        if not isinstance(result, Ending):
            return self._failures.failed(rollout, recorder, result), None
        prefixes = [f"{name}/" if self.spec.reward.parts else "" for name in parts[:1]]
        scores = {prefix + name: score for prefix in prefixes for name, score in result.scores.items()}
        return replace(rollout, reward_parts=scores), result

    def _spoiling(self, recorder: Recorder) -> str:
        """How a mistake of the policy has kept the agent from returning a reward. Empty if none has."""
        assert self.spec.environment is not None
        agent, result = self.spec.environment.agent, recorder.result
        if isinstance(result, AgentError):
            return str(result) if result.blame == "policy" else ""
        lacks_reward = agent is not None and isinstance(result, Ending) and result.reward is None
        return f"{agent} returned None" if lacks_reward and last_mistake(recorder) else ""

    def _environment_parts(self, prompt: Prompt) -> list[str]:
        """The names of the prompt's reward parts that come from the class or the agent."""
        names = [part.name for part in self.spec.reward.resolved_parts if part.type == "environment"]
        return [name for name in names if name in prompt.rewards or not prompt.rewards]


def step_timeout(fault: str) -> CallError:
    """The error for a call that has taken too long, which names the limit."""
    return CallError(f"{fault} (environment.stepTimeoutSeconds)", is_timeout=True)


def prefix_error(name: str, error: CallError) -> CallError:
    """The error, beginning with the name of what was called."""
    return CallError(f"{name} {error}", is_timeout=error.is_timeout, traceback=error.traceback)
