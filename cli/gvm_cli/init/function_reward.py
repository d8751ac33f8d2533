"""Tries the user's reward function on made-up responses, to learn its scale."""

import asyncio
import sys
from collections.abc import Sequence
from pathlib import Path

from gvm_api.spec import DatasetSpec, JobSpec, ModelSpec, RewardSpec
from gvm_cli.init.plan import DataPlan, RewardPlan
from gvm_trainer.dry_run.episodes import Attempt, made_up_attempts, near_misses
from gvm_trainer.dry_run.prompts import example_of
from gvm_trainer.dry_run.separation import Separation
from gvm_trainer.dry_run.thresholds import ThresholdTrial
from gvm_trainer.dry_run.writer import Writer
from gvm_trainer.rewards import Verdict, Verifier

_LONGEST_RESPONSE = 12_000
"""In characters, about the response limit of a new job for GPUs."""


def function_reward(name: str, data: DataPlan) -> RewardPlan:
    """The plan for the function `name`, which is imported from the current folder as in the learner."""
    note = f"The reward is your function {name}; for a cluster, say in spec.code where its file is."
    sys.path.insert(0, folder := str(Path.cwd()))  # workers inherit it
    try:
        judged, separation = asyncio.run(_try_function(RewardSpec(type="python", function=name, workers=1), data))
    except ValueError as error:
        return RewardPlan(type="python", function=name, accepts=None, note=f"{note} It was not tried: {error}.")
    finally:
        sys.path.remove(folder)
    # Only responses in the usual forms choose the algorithm, which a command keeps in every release.
    verdicts = [verdict for attempt, verdict in judged if attempt.kind != "in the form"]
    graded = [verdict.reward for verdict in verdicts if verdict.reward not in (0, 1)]
    accepts = any(verdict.outcome == "accepted" for verdict in verdicts)
    in_form = [each.value for each in (*separation.right, *separation.wrong)] if separation else []
    levels = [*graded, *(value for value in in_form if value not in (0, 1))]
    if levels:
        note += f" It gives values such as {levels[0]:g}, so the mean reward chooses the best model."
    elif not accepts:
        note += " It accepted no plain made-up response, and may give partial credit to real ones, so the mean reward"
        note += " chooses the best model."
    threshold, reason = _threshold(judged, separation)
    return RewardPlan(
        type="python",
        function=name,
        threshold=threshold,
        is_graded=bool(levels),
        needs_grpo=bool(graded),
        accepts=accepts,
        judged=[*judged, *(separation.shown if separation else ())],
        separation=separation,
        note=note + reason,
    )


async def _try_function(reward: RewardSpec, data: DataPlan) -> tuple[list[tuple[Attempt, Verdict]], Separation | None]:
    """The made-up responses of `gvm validate` and nearly correct ones, without those that could not be judged.

    The second result is that of right and wrong answers in the whole form that the prompts ask for.

    Raises:
        ValueError: none could be judged.
    """
    if data.task is None or not data.examples:
        raise ValueError("there are no rows to try it on")
    examples = [example_of(data.task, problem, reward.deciding) for problem in data.examples]
    attempts = [*made_up_attempts(examples), *(attempt for example in examples for attempt in near_misses(example))]
    spec = JobSpec(model=ModelSpec(path="unused"), dataset=DatasetSpec(path=data.path), reward=reward)
    with Verifier(reward, spec) as verifier:
        judged = [(attempt, await verifier.score(attempt.example.prompt, attempt.rollout)) for attempt in attempts]
        if all(verdict.reward is None for _, verdict in judged):
            raise ValueError(judged[0][1].message)
        judged = [(attempt, verdict) for attempt, verdict in judged if verdict.reward is not None]
        trial = ThresholdTrial(verifier=verifier, part=reward.deciding, writer=Writer(), max_tokens=_LONGEST_RESPONSE)
        try:
            return judged, await trial.separation(examples)
        except TimeoutError:  # the run notices it then
            return judged, None


def _threshold(judged: Sequence[tuple[Attempt, Verdict]], separation: Separation | None) -> tuple[float | None, str]:
    """`acceptThreshold`, or None for its default, and the sentence that gives the reason."""
    level, reason = _level_of_correct(judged), ""
    if level:
        reason = f" Wrong responses reach 1 too, so acceptThreshold is {level:g}, which only correct ones reached."
    if separation is None or not separation.right:
        return level, reason
    overlap = (
        "" if separation.threshold is not None else f" No threshold separates all responses: {separation.evidence}."
    )
    needs_margin = level is not None and any(each.value != level for each in separation.right)
    if separation.is_best(level or 1) and not needs_margin:
        return level, reason + overlap
    if (threshold := separation.threshold) is not None:
        return threshold, f" acceptThreshold is {threshold:g}, because {separation.evidence}."
    if (threshold := separation.short.threshold) is not None:
        return threshold, f"{overlap} acceptThreshold is {threshold:g}, which separates the short ones."
    return level, overlap


def _level_of_correct(judged: Sequence[tuple[Attempt, Verdict]]) -> float | None:
    """The lowest reward of a correct response that beats the wrong ones, if the default of 1 would accept one of those.

    A near miss that gets the best reward is within the function's tolerance, and does not count as wrong.
    """
    rewards = [(attempt.kind, verdict.reward or 0.0) for attempt, verdict in judged]
    right = [reward for kind, reward in rewards if kind in ("right", "in the form")]
    wrong = [reward for kind, reward in rewards if kind == "evasive"]
    wrong += [reward for kind, reward in rewards if kind == "near miss" and reward < max(right, default=0)]
    best_wrong = max(wrong, default=0)
    return min((reward for reward in right if reward > best_wrong >= 1), default=None)
