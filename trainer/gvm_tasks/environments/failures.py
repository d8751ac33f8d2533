"""What becomes of an episode whose tools or agent have failed: it counts as wrong, or it is not judged."""

import logging
from dataclasses import replace

from gvm_api.spec import RewardSpec
from gvm_tasks.datatypes.samples import Rollout
from gvm_tasks.environments.base import with_verdict
from gvm_tasks.environments.blame import AgentError, last_mistake
from gvm_tasks.environments.chat_format import UnrenderableError
from gvm_tasks.environments.recorder import Recorder
from gvm_tasks.rewards.penalties import Suspect
from gvm_tasks.rewards.verifier import Verdict
from gvm_tasks.workers.text import CallError, line

logger = logging.getLogger(__name__)

_MOST_LOGGED = 32


class Failures:
    """Gives failed episodes their verdicts, and logs one traceback for each place in the code that raises."""

    def __init__(self, reward: RewardSpec) -> None:
        self._failure_reward = reward.failure_reward
        self._logged: set[object] = set()

    def spoiled(self, rollout: Rollout, reason: str) -> Rollout:
        """An episode that has no reward because of a mistake of the policy.

        Without `failureReward` it gets 0, which `with_penalties` lowers to what wrong answers get.
        """
        reward = 0.0 if self._failure_reward is None else self._failure_reward
        is_provisional = self._failure_reward is None
        verdict = Verdict(reward=reward, outcome="rejected", message=_message(reason), is_at_fault=is_provisional)
        return with_verdict(rollout, verdict)

    def failed(self, rollout: Rollout, recorder: Recorder, error: CallError | UnrenderableError) -> Rollout:
        """An episode that is not known to be spoiled. It counts as wrong if its repeats show the policy's fault."""
        message = _message(str(error))
        failed = {name: failure for name, failure in recorder.calls.items() if failure}
        has_failed_call = isinstance(error, CallError) and bool(failed) and recorder.num_turns > 0
        if has_failed_call and all(failure.is_due_to_response for failure in failed.values()):
            for name in failed:
                recorder.events.warnings[f"failure {name}"] = f"the policy made an episode fail: {error}"
            if self._failure_reward is not None:
                return with_verdict(rollout, Verdict(reward=self._failure_reward, outcome="rejected", message=message))
            if all(failure.is_proved for failure in failed.values()):
                return with_verdict(rollout, Verdict(reward=None, outcome="error", message=message, is_at_fault=True))
        assert rollout.episode is not None
        is_timeout = isinstance(error, CallError) and error.is_timeout
        unjudged = replace(
            rollout,
            outcome="timeout" if is_timeout else "error",
            message=message,
            episode=replace(rollout.episode, has_failed=True, events={**rollout.episode.events, "episode_failed": 1}),
        )
        is_open = isinstance(error, AgentError) and error.blame == "open"
        return Suspect.of(unjudged, self._failure_reward) if is_open else unjudged

    def with_traceback(self, rollout: Rollout, error: CallError) -> Rollout:
        """The rollout with the error's traceback, if it has one."""
        assert rollout.episode is not None
        frames = tuple(row for row in error.traceback.splitlines() if row.lstrip().startswith("File "))
        if frames and frames not in self._logged and len(self._logged) < _MOST_LOGGED:
            self._logged.add(frames)
            logger.warning("%s (logged once):\n%s", _message(str(error)), error.traceback)
        return replace(rollout, episode=replace(rollout.episode, error=error.traceback))


def note_spoiling(recorder: Recorder, consequence: str) -> None:
    """Count the episode as spoiled. `consequence` says what the agent did after the policy's mistake."""
    mistake = last_mistake(recorder) or "made a mistake"
    warning = f"an episode has no reward from its agent, because the policy {mistake} and then {consequence}"
    recorder.events.add("episode_spoiled", warning, subject=mistake)


def _message(reason: str) -> str:
    return f"environment: {line(reason)}"
