"""Detects a reward that no longer works: a run whose samples cannot be judged costs money and trains nothing."""

import random
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from statistics import fmean, median_low
from typing import Any, NamedTuple

from gvm_api.errors import SpecError
from gvm_api.iteration import Rejection, RejectionCause
from gvm_api.job_file.reward_use import ignored_parts
from gvm_api.spec import JobSpec
from gvm_api.wording import counted
from gvm_runs.figures.unjudged import failure_value
from gvm_runs.verdicts.shares import wilson_interval
from gvm_tasks.datatypes.samples import Group, Rollout, SampledBatch
from gvm_tasks.rewards.correctness import Correctness
from gvm_tasks.rewards.diagnosis import has_other_form, rejection_causes
from gvm_tasks.rewards.given_answers import excerpt, judged_text, reference_texts
from gvm_tasks.rewards.penalties import is_spoiled
from gvm_tasks.rewards.response_text import ResponseText
from gvm_tasks.rewards.scope import scope_error_in
from gvm_tasks.rewards.verifier import Verifier

_MANY, _MOST = 1 / 3, 1 / 2
_TOLERATED = 0.2
"""A share of failures that does not end a run, even if small batches exceed `_MANY` by chance."""
_IN_A_ROW = 3
_FEWEST = 4
"""Number of responses below which equal values say nothing."""
_MOST_READ = 256
"""How many responses are diagnosed per iteration. The learner does this itself, so it delays training."""


def unjudged_message(rollouts: Sequence[Rollout]) -> str | None:
    """The most frequent message of samples that could not be judged. None if there are none."""
    counts = Counter(rollout.message for rollout in rollouts if rollout.outcome in ("timeout", "error"))
    return counts.most_common(1)[0][0] if counts else None


def penalty_figures(rollouts: Sequence[Rollout]) -> dict[str, Any]:
    """The field `num_penalised` of a record, unless it is 0."""
    num_penalised = sum(rollout.is_penalised and not is_spoiled(rollout) for rollout in rollouts)
    return {"num_penalised": num_penalised} if num_penalised else {}


def episode_fault(rollouts: Sequence[Rollout]) -> str:
    """The `unjudged_message`, if it is about failed episodes and not about the reward. Otherwise empty."""
    message = unjudged_message(rollouts)
    failed = (rollout for rollout in rollouts if rollout.has_failed_episode and rollout.message == message)
    return next((rollout.message for rollout in failed), "")


def negative_fault(rollouts: Sequence[Rollout]) -> str | None:
    """What is wrong if a reward is negative under maxrl, whose advantages are divided by a prompt's mean reward."""
    lowest = min((rollout.reward for rollout in rollouts if rollout.reward is not None), default=0.0)
    if lowest >= 0.0:
        return None
    return (
        f"spec.reward: a response got {lowest:g}, but algorithm.name maxrl divides by the mean reward and needs "
        "rewards of 0 or more; add a constant to the reward, or use grpo or rloo"
    )


class _Failures(NamedTuple):
    """The samples of an iteration that were penalised or left out."""

    share: float
    num_prompts: int


class RewardWatch:
    """Checks each iteration's results.

    A reward has failed if it judges no sample of an iteration, or fails for a third of the samples in three iterations
    in a row, or in all of a shorter run. Penalised samples count too, because a bug may hit the correct responses.
    """

    def __init__(
        self,
        spec: JobSpec,
        text: ResponseText,
        *,
        needs_positive_rewards: bool,
        verifier: Verifier | None = None,
    ) -> None:
        self._spec, self._reward, self._text = spec, spec.reward, text
        self.correctness = Correctness(spec)
        self._needs_positive_rewards = needs_positive_rewards
        self._verifier, self._warned = verifier, set[str]()
        self._parts = {part.name: part for part in spec.reward.resolved_parts}
        self._poor: list[_Failures] = []

    def fault(self, batch: SampledBatch) -> str | None:
        """What is wrong with the reward after an iteration, and how to fix it. None if it works."""
        failed = [rollout for rollout in batch.rollouts if rollout.is_penalised or not rollout.is_judged]
        failed = [rollout for rollout in failed if not is_spoiled(rollout)]  # the policy can learn to avoid those
        if not self._spec.algorithm.trains_on_reward:  # the job needs no reward, but it still needs episodes
            return self._failure_fault(batch, [rollout for rollout in failed if rollout.has_failed_episode])
        fault = self._failure_fault(batch, failed)
        if fault is None and self._needs_positive_rewards:
            return negative_fault(batch.rollouts)
        return fault

    async def refusal(self, batch: SampledBatch) -> SpecError | None:
        """Why a new run would not train on its whole reward, given its first batch. A resumed one stays as it is."""
        if batch.iteration != 1 or self._verifier is None or not self._spec.algorithm.trains_on_reward:
            return None
        return ignored_parts(self._spec) or await scope_error_in(self._verifier, batch.groups)

    def remarks(self, batch: SampledBatch) -> list[str]:
        """The reward's failures, and settings that may not be what the user meant. Nothing is said twice."""
        failures = [
            f"spec.reward: {message}; such responses count as wrong, and `gvm samples RUN --outcome error` lists them"
            for message in (self._verifier.penalised_failures if self._verifier else ())
        ]
        remarks = [warning for warning in failures if warning not in self._warned]
        self._warned.update(remarks)
        if batch.iteration == 1 and self._spec.algorithm.trains_on_reward:
            remarks += self._constant_parts(batch)
        return remarks

    def reported(self, batch: SampledBatch) -> SampledBatch:
        """See `Correctness.reported`."""
        return replace(batch, groups=self.correctness.reported(batch.groups))

    def rejections(self, batch: SampledBatch) -> dict[RejectionCause, Rejection]:
        """How often responses were rejected for something other than a wrong answer, by cause.

        Without verdicts, only those count that were cut off and got the lowest reward.
        """
        pairs = ((group, rollout) for group in batch.groups for rollout in group.rollouts if not rollout.is_penalised)
        rejected = [(group, rollout) for group, rollout in pairs if rollout.outcome == "rejected"]
        inspected = random.Random(batch.iteration).sample(rejected, min(len(rejected), _MOST_READ))
        num_judged = sum(group.num_judged for group in batch.groups)
        examples: dict[RejectionCause, list[str]] = defaultdict(list)
        for group, rollout in inspected:
            for cause in self._causes(group, rollout):
                examples[cause].append(_example(group, rollout) if self._spec.storage.save_samples else "")
        causes = {
            cause: Rejection(fraction=len(texts) / len(inspected) * len(rejected) / num_judged, example=texts[0])
            for cause, texts in examples.items()
        }
        lowest = min((rollout.reward for rollout in batch.rollouts if rollout.reward is not None), default=None)
        failed = [r for r in batch.rollouts if r.outcome == "rejected" or (r.outcome, r.reward) == ("scored", lowest)]
        if num_cut_off := sum(rollout.finish_reason != "stop" for rollout in failed):
            causes["cut_off"] = Rejection(fraction=num_cut_off / num_judged)
        return causes

    def _constant_parts(self, batch: SampledBatch) -> Iterator[str]:
        """A constant sum is a finding about the run's health, but a constant part would go unnoticed."""
        for name in self._parts if self._reward.parts else ():
            asked = [group for group in batch.groups if name in (group.prompt.rewards or self._parts)]
            values = [r.reward_parts.get(name) for group in asked for r in group.rollouts if r.is_judged]
            if len(values) >= _FEWEST and len(set(values)) == 1:
                value = "no value" if values[0] is None else f"the value {values[0]:g}"
                yield f"reward part {name}: all {len(values)} responses got {value}, which teaches nothing"

    def _causes(self, group: Group, rollout: Rollout) -> list[RejectionCause]:
        part = self._parts[(group.prompt.rewards or self._reward.deciding_first)[0]]
        text = judged_text(rollout, part)
        if rollout.finish_reason != "stop":  # what it lacks says nothing, but an answer that it has does
            return ["other_form"] if has_other_form(text, group.prompt.answer, part) else []
        removed = () if rollout.episode else self._text.removed_tokens(rollout.token_ids, is_cut_off=False)
        return list(rejection_causes(text, group.prompt.answer, part, removed_tokens=removed))

    def _failure_fault(self, batch: SampledBatch, failed: Sequence[Rollout]) -> str | None:
        if not (rollouts := batch.rollouts):
            return None
        latest = _Failures(len(failed) / len(rollouts), sum(bool(group.rollouts) for group in batch.groups))
        self._poor = [*self._poor, latest] if latest.share >= _MANY else []
        num_penalised = sum(rollout.is_penalised for rollout in failed)
        is_hopeless = len(failed) == len(rollouts) and not num_penalised
        if not (is_hopeless or self._keeps_failing()):
            return None
        message = Counter(rollout.message for rollout in failed).most_common(1)[0][0]
        usual = next(rollout for rollout in failed if rollout.message == message)
        if usual.has_failed_episode:
            is_timeout = usual.outcome == "timeout"
            fix = "raise environment.stepTimeoutSeconds, or correct that" if is_timeout else "correct that"
        else:
            message, fix = f"reward: {message}", self._suggest_fix(rollouts)
        since = "" if is_hopeless else f" (a third or more, {counted(len(self._poor), 'iteration')} in a row)"
        if not is_hopeless:
            fix += f". If the responses are at fault, catch the error, and {failure_value(_wrong_reward(rollouts))}"
        result = f"{num_penalised} of them would be trained on as wrong" if num_penalised else "cannot be trained on"
        return (
            f"spec.{message}; {len(failed)} of {len(rollouts)} samples of iteration {batch.iteration} could not be "
            f"judged{since}, and {result}: {fix}"
        )

    def _keeps_failing(self) -> bool:
        """Responses to one prompt tend to fail together, so only prompts count as observations."""
        if len(self._poor) < min(_IN_A_ROW, self._spec.algorithm.max_iterations):
            return False
        share, num_prompts = fmean(each.share for each in self._poor), sum(each.num_prompts for each in self._poor)
        return share >= _MOST or wilson_interval(share, num_prompts)[0] > _TOLERATED

    def _suggest_fix(self, rollouts: Sequence[Rollout]) -> str:
        num_timeouts = sum(rollout.outcome == "timeout" for rollout in rollouts)
        num_errors = sum(rollout.outcome == "error" for rollout in rollouts)
        if num_timeouts > num_errors:
            return "raise reward.timeoutSeconds, or use a faster reward"
        if self._reward.type == "environment":
            return "correct the environment"
        return "correct that, and try it on a response with `gvm score --job FILE`"


def _wrong_reward(rollouts: Sequence[Rollout]) -> float | None:
    """The typical reward of a complete response that was rejected. None if there is none."""
    wrong = [r for r in rollouts if (r.outcome, r.finish_reason) == ("rejected", "stop") and not r.is_penalised]
    return median_low(rollout.reward or 0.0 for rollout in wrong) if wrong else None


def _example(group: Group, rollout: Rollout) -> str:
    expected = [f"for {excerpt(text)!r}" for text in reference_texts(group.prompt.answer)[:1]]
    return " ".join([repr(excerpt(rollout.text)), *expected])
