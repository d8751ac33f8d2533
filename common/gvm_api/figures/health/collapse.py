"""Finds a run that has destroyed its model, by its training reward or its held-out score, and the last good model."""

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from statistics import fmean
from typing import NamedTuple

from gvm_api.figures.derived import has_estimated_reward
from gvm_api.figures.evaluations import scores_of, values_of
from gvm_api.figures.health.decline import Decline, Point, find_decline, last_good_point, mean_reward
from gvm_api.figures.health.finding import RESUME, Finding
from gvm_api.figures.health.relevant import relevant_records, with_current_reward
from gvm_api.figures.health.shares import FEWEST_PROMPTS, sampled_prompts
from gvm_api.figures.intervals import score_estimate
from gvm_api.figures.wording import iteration_span
from gvm_api.iteration import IterationRecord
from gvm_api.spec import JobSpec

COLLAPSED = "Collapsed"

_TOLERATED = 0.15
"""The share of its score that a good model may have lost."""
_LOST_SCORE, _STANDARD_ERRORS = 1 / 3, 4.0
"""A held-out score has collapsed if it is below the best by this share, and by this many standard errors."""
_LOST_IF_CHOSEN = 0.9
"""A policy that turns to harder prompts can lose most of the reward, but it also samples some prompts at random."""
_LOST_BY_SAMPLES = 0.4
"""The share of their own reward whose loss by the chosen samples confirms a fall of the estimate."""
_WITNESSES, _MOST_WITNESSING = 16, 3
"""So many random prompts, from up to so many iterations, must be behind the estimates that call a model good."""
_OTHER_MIXTURE = 0.1
"""Rewards are not compared if this share of the prompts has moved to other sources."""
_ASSUMED_PROMPTS = 4
"""For a record that does not say how many it had."""
_EARLY = 5
"""A rate with which the model does not outlast this many iterations is far too high."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Collapse:
    """A fall that holds after the newest iteration."""

    last_good: int
    """The last iteration whose model is known to have been good. 0 is the model before the first iteration."""
    evidence: str


class _HeldOut(NamedTuple):
    """A held-out score that is no longer near its best."""

    last_good: int
    evidence: str
    """Empty unless it has collapsed."""


def find_collapse(spec: JobSpec, lines: Sequence[IterationRecord]) -> Collapse | None:
    """The collapse after the last of these records. None if there was none, or if the model has recovered."""
    lines = relevant_records(lines)
    by_reward, held_out = _reward_collapse(spec, lines), _held_out(spec, lines)
    if held_out is None:
        return by_reward
    if by_reward is None:
        return Collapse(last_good=held_out.last_good, evidence=held_out.evidence) if held_out.evidence else None
    evidence = ", and ".join(filter(None, [by_reward.evidence, held_out.evidence]))
    first_bad = min(line.iteration for line in lines if line.scores and line.iteration > held_out.last_good)
    if by_reward.last_good < first_bad:  # the two agree, and the reward is known for every iteration
        return replace(by_reward, evidence=evidence)
    return Collapse(last_good=held_out.last_good, evidence=evidence)


def last_good_iteration(spec: JobSpec, lines: Sequence[IterationRecord]) -> int:
    """`Collapse.last_good` of the collapse that holds, or of one that the next rewards may show."""
    if collapse := find_collapse(spec, lines):
        return collapse.last_good
    return _last_good_by_reward(spec, _rewarded(relevant_records(lines)))


def newest_until(iteration: int, checkpoints: Iterable[int]) -> int | None:
    """The newest of these iterations that is not after this one."""
    return max((checkpoint for checkpoint in checkpoints if checkpoint <= iteration), default=None)


def collapse_finding(spec: JobSpec, lines: Sequence[IterationRecord]) -> Finding | None:
    """The finding, with the command that goes back."""
    if (collapse := find_collapse(spec, lines)) is None:
        return None
    checkpoint = lines[-1].last_good_checkpoint
    if "last_good_checkpoint" not in lines[-1].model_fields_set:  # an earlier release did not record it
        checkpoint = collapse.last_good - collapse.last_good % spec.storage.checkpoint_every_iterations or None
    model = f"The last good model is that of iteration {checkpoint:,}. Continue from it" if checkpoint else ""
    if checkpoint == 0:
        model = "The last good model is the result of SFT. Continue from it"
    elif checkpoint is None:
        model = "There is no checkpoint from before that, so the last good model is the initial one. Start again"
    rate = spec.learner.learning_rate / (10 if collapse.last_good < _EARLY else 3)
    when = f"after iteration {collapse.last_good:,}" if collapse.last_good else "from the first iteration on"
    return Finding(
        reason=COLLAPSED,
        summary=f"the model has collapsed {when}",
        evidence=collapse.evidence,
        advice=f"Likely causes: {'; '.join(_causes(spec, lines, collapse))}. {model} at a lower rate with "
        f"`{RESUME} --iteration {checkpoint or 0} --set learner.learningRate={rate:.1e}`",
    )


def _causes(spec: JobSpec, lines: Sequence[IterationRecord], collapse: Collapse) -> list[str]:
    causes = [f"learner.learningRate {spec.learner.learning_rate:g} is too high"]
    trained = [line for line in lines if line.iteration]
    before = next((line for line in reversed(trained) if line.iteration <= collapse.last_good + 1), trained[0])
    if (trained[-1].truncated_fraction or 0.0) > (before.truncated_fraction or 0.0) + 0.3:
        causes.append("responses have grown beyond rollout.maxResponseTokens")
    parts = spec.reward.resolved_parts
    if len(parts) > 1 or parts[0].type not in ("math", "exact"):
        causes.append("a part of the reward, such as a length penalty, pays for wrong responses")
    if spec.algorithm.max_staleness > 1:
        causes.append(f"algorithm.maxStaleness {spec.algorithm.max_staleness} is too high")
    return causes


def _rewarded(lines: Sequence[IterationRecord]) -> list[IterationRecord]:
    """The records whose rewards can be compared with the newest."""
    rewarded = [line for line in with_current_reward(lines) if line.iteration and line.reward_mean is not None]
    if rewarded and rewarded[0].staleness and any(line.iteration and line.task != rewarded[0].task for line in lines):
        del rewarded[0]  # its samples were drawn ahead, before the change
    if has_estimated_reward(rewarded[-1:]):
        rewarded = [line for line in rewarded if line.reward_mean_uniform is not None]
    return rewarded


def _curve(lines: Sequence[IterationRecord]) -> list[Point]:
    is_estimated = has_estimated_reward(lines[-1:])
    return [
        Point(
            iteration=line.iteration,
            reward=(line.reward_mean_uniform if is_estimated else line.reward_mean) or 0.0,
            num_prompts=sampled_prompts(line) or line.num_prompts or _ASSUMED_PROMPTS,
            deviation=line.reward_std,
        )
        for line in lines
    ]


def _speaks_for_all_prompts(spec: JobSpec, lines: Sequence[IterationRecord]) -> bool:
    """Whether the curve is independent of which prompts the policy prefers."""
    facts = spec.allocation.facts
    if facts.is_uniform or has_estimated_reward(lines[-1:]):
        return True
    return facts.has_one_width and all(line.num_sampled in (None, line.num_prompts) for line in lines)


def _reward_collapse(spec: JobSpec, lines: Sequence[IterationRecord]) -> Collapse | None:
    rewarded = _rewarded(lines)
    curve = _curve(rewarded)
    if not spec.algorithm.trains_on_reward or (decline := _reward_decline(spec, rewarded, curve)) is None:
        return None
    by_iteration = {line.iteration: line for line in rewarded}
    best, newest = ([by_iteration[point.iteration] for point in stretch] for stretch in decline)
    if _moved_share(best, newest) > _OTHER_MIXTURE:
        return None
    last_good, before = _last_good_by_reward(spec, rewarded), mean_reward(decline.best)
    if not _speaks_for_all_prompts(spec, rewarded):
        lowest = min(0.0, *(point.reward for point in curve))
        is_evaluated = any(line.scores for line in lines if line.iteration > last_good)
        if decline.size < _LOST_IF_CHOSEN * (before - lowest) or (is_evaluated and _held_out(spec, lines) is None):
            return None
    return Collapse(
        last_good=last_good,
        evidence=f"the mean reward fell from {before:.3g} in {iteration_span(best[0].iteration, best[-1].iteration)} "
        f"to {mean_reward(decline.newest):.3g} in {iteration_span(newest[0].iteration, newest[-1].iteration)}",
    )


def _reward_decline(spec: JobSpec, rewarded: Sequence[IterationRecord], curve: Sequence[Point]) -> Decline | None:
    """An estimate can be steady for long, until a few prompts that were unlikely to be chosen pull it far down.

    So unless the samples' own reward has fallen too, it only counts like the share of them that is chosen at random.
    """
    decline = find_decline(curve)
    if decline is None or not has_estimated_reward(rewarded[-1:]):
        return decline
    sampled = {line.iteration: line.reward_mean or 0.0 for line in rewarded}
    before, after = (fmean(sampled[point.iteration] for point in stretch) for stretch in decline)
    lowest = min(after, *(point.reward for point in curve))
    if before - after >= _LOST_BY_SAMPLES * (before - lowest):
        return decline
    share = spec.allocation.exploration
    return find_decline([point._replace(num_prompts=math.ceil(share * point.num_prompts) or 1) for point in curve])


def _last_good_by_reward(spec: JobSpec, rewarded: Sequence[IterationRecord]) -> int:
    if not rewarded:
        return 0
    point = last_good_point(_curve(rewarded), _TOLERATED if _speaks_for_all_prompts(spec, rewarded) else 0.5)
    line = _with_witnesses(spec, [line for line in rewarded if line.iteration <= point.iteration])
    sampler = line.iteration - 1 - (line.staleness or 0)
    # Noise must not take back an earlier verdict, on which older checkpoints have been deleted.
    return max(sampler, *(each.last_good_iteration or 0 for each in rewarded[-2:]))


def _with_witnesses(spec: JobSpec, good: Sequence[IterationRecord]) -> IterationRecord:
    """The newest of these records for which enough prompts speak, in it and in the later ones.

    An estimate stays at its forecast until prompts that seemed solved are sampled and fail, so it can fall late.
    """
    last = good[-1]
    if not has_estimated_reward([last]) or last.num_sampled in (None, last.num_prompts):
        return last
    num_random = spec.allocation.exploration * (last.num_sampled or 0)
    return good[-min(math.ceil(_WITNESSES / max(num_random, 1)), _MOST_WITNESSING, len(good))]


def _moved_share(before: Sequence[IterationRecord], after: Sequence[IterationRecord]) -> float:
    """The share of the considered prompts that have moved to other sources of a mixture."""
    old, new = _source_shares(before), _source_shares(after)
    return sum(max(share - old.get(name, 0.0), 0.0) for name, share in new.items())


def _source_shares(lines: Sequence[IterationRecord]) -> dict[str, float]:
    counts: Counter[str] = Counter()
    for line in lines:
        counts += Counter({name: source.num_prompts or 0 for name, source in (line.sources or {}).items()})
    return {name: count / counts.total() for name, count in counts.items()}


def _held_out(spec: JobSpec, lines: Sequence[IterationRecord]) -> _HeldOut | None:
    """Only the first set counts, as for the best checkpoint. The others may be there to show what is forgotten."""
    name = next((name for line in reversed(lines) for name in line.scores), "")
    metric = spec.evaluation.metric
    scores, values = scores_of(lines, name), values_of(lines, name, metric)
    if not values:
        return None
    best, newest = max(reversed(values), key=values.__getitem__), max(values)
    fall, num_prompts = values[best] - values[newest], scores[newest].num_prompts or 0
    estimates = filter(None, (score_estimate(scores[at], metric) for at in (best, newest)))
    errors = [(estimate.high - estimate.low) / 2 / 1.96 for estimate in estimates]
    if fall <= 2 * math.hypot(*errors) or (not errors and num_prompts < FEWEST_PROMPTS):
        return None
    whole = values[best]
    if metric == "reward":  # 0 need not be the worst one. Rewards of 0 and 1 span about two standard deviations.
        spread = 2 * fmean(errors or [0.0]) * math.sqrt(num_prompts)
        whole = max(values[best] - min(values.values()), spread)
    last_good = max(at for at, value in values.items() if value >= values[best] - _TOLERATED * whole)
    if last_good == newest:
        return None
    if fall < _LOST_SCORE * whole or fall < _STANDARD_ERRORS * math.hypot(*errors):
        return _HeldOut(last_good, "")
    when = f"after iteration {best:,}" if best else "at the start"
    return _HeldOut(
        last_good,
        f"the {scores[newest].label(metric)} on {name} fell from {values[best]:.3g} {when} to {values[newest]:.3g} "
        f"after iteration {newest:,}",
    )
