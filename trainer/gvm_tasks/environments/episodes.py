"""What episodes with tools and with an agent have in common: a worker of their own, a recorder, and one verdict."""

from dataclasses import dataclass, replace
from functools import partial
from typing import Protocol

from gvm_api.spec import JobSpec
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Rollout
from gvm_tasks.environments.base import Generate, Reward, with_verdict
from gvm_tasks.environments.chat_format import ChatFormat, UnrenderableError
from gvm_tasks.environments.events import WarnOnce
from gvm_tasks.environments.recorder import Recorder
from gvm_tasks.environments.repetition import Repeater
from gvm_tasks.rewards.context import Ending
from gvm_tasks.rewards.response_text import ResponseText
from gvm_tasks.rewards.verifier import Verdict
from gvm_tasks.workers.forks import Forks
from gvm_tasks.workers.text import CallError, line
from gvm_tasks.workers.worker import Worker


class EpisodeRunner(Protocol):
    """Decides what the policy reads in each turn."""

    async def play(self, worker: Worker, recorder: Recorder) -> Ending:
        """Play the episode to its end. If the user's code fails, raises a CallError that begins with its name."""
        ...


@dataclass(frozen=True, kw_only=True, slots=True)
class Episodes:
    """An environment of several turns. An episode that reaches a limit is judged, and one that fails is not."""

    spec: JobSpec
    chat: ChatFormat
    workers: Forks
    runner: EpisodeRunner
    text: ResponseText
    reward: Reward
    warn: WarnOnce
    repeater: Repeater | None = None
    """Without it, an outage counts as a failure of the episode."""

    async def rollout(self, prompt: Prompt, generate: Generate, *, seed: int) -> Rollout:
        """See `Environment.rollout`."""
        rollout, ending = await self.attempt(prompt, generate, seed=seed)
        return rollout if ending is None else with_verdict(rollout, await self.reward.score(prompt, rollout, ending))

    async def attempt(self, prompt: Prompt, generate: Generate, *, seed: int) -> tuple[Rollout, Ending | None]:
        """See `Attempts.attempt`."""
        play = partial(self._play, prompt)
        if self.repeater is None:
            recorder = await play(seed, generate)
        else:  # the learner waits for an evaluation
            recorder = await self.repeater.play(play, seed, generate, is_urgent=prompt.is_evaluated)
        rollout, result = recorder.rollout(self.text), recorder.result
        failed = {name: error for name, error in recorder.calls.items() if error}
        has_failed_call = isinstance(result, CallError) and bool(failed) and recorder.num_turns > 0
        is_policy_at_fault = has_failed_call and all(error.is_due_to_response for error in failed.values())
        if is_policy_at_fault:
            for name in failed:
                recorder.events.warnings[f"failure {name}"] = f"the policy made an episode fail: {result}"
        self.warn(recorder.events)
        if isinstance(result, Ending):
            return rollout, result
        message, penalty = f"environment: {line(str(result))}", self.spec.reward.failure_reward
        if is_policy_at_fault and penalty is not None:
            return with_verdict(rollout, Verdict(reward=penalty, outcome="rejected", message=message)), None
        if is_policy_at_fault and all(error.is_proved for error in failed.values()):
            return with_verdict(rollout, Verdict(reward=None, outcome="error", message=message, is_at_fault=True)), None
        is_timeout = isinstance(result, CallError) and result.is_timeout
        assert rollout.episode is not None
        episode = replace(rollout.episode, has_failed=True, events={**rollout.episode.events, "episode_failed": 1})
        return replace(rollout, outcome="timeout" if is_timeout else "error", message=message, episode=episode), None

    async def _play(self, prompt: Prompt, seed: int, generate: Generate) -> Recorder:
        recorder = Recorder(self.spec, self.chat, prompt, generate, seed, penalises_failures=self.repeater is not None)
        try:
            async with self.workers.acquire() as worker:
                recorder.result = await self.runner.play(worker, recorder)
        except (CallError, UnrenderableError) as error:
            recorder.result = error
        return recorder


def step_timeout(fault: str) -> CallError:
    """The error for a call that has taken too long, which names the limit."""
    return CallError(f"{fault} (environment.stepTimeoutSeconds)", is_timeout=True)


def prefix_error(name: str, error: CallError) -> CallError:
    """The error, beginning with the name of what was called."""
    return CallError(f"{name} {error}", is_timeout=error.is_timeout)
