"""Findings about rewards that give no learning signal."""

from collections.abc import Sequence
from functools import partial
from statistics import fmean

from gvm_api.finding import Finding
from gvm_api.iteration import IterationRecord
from gvm_api.spec import JobSpec
from gvm_api.wording import iteration_span, percent
from gvm_runs.figures.summary import accept_rate
from gvm_runs.verdicts.shares import Count, Share, high_share, sampled_prompts

_WARM_UP = "train on worked examples first, with spec.sft (docs/sft.md)"
_TEST_THE_REWARD = "Try a wrong response with `gvm score --job FILE`. If it is rejected, use harder prompts or stop"
_USED_TO_SUCCEED = (
    "More were accepted earlier, so read some with `gvm samples RUN --outcome rejected`. If the model has got worse, "
    "go back with `gvm resume RUN --iteration N` and a lower learner.learningRate. If not, the rest may be too hard"
)
_HARDER = "Use harder prompts, or stop the run"
_MORE_VARIETY = "Raise rollout.temperature. If the entropy has collapsed, start again with a lower learner.learningRate"
_TOO_RARE = 0.01
"""Without groups, every accepted response has a gradient, and a few percent are enough to get started."""
_MOSTLY = 0.8
"""An outcome is named if at least this share of the responses have it."""
_LEAST_ENTROPY, _ENTROPY_ITERATIONS = 0.05, 5
"""In nats per response. Below this, about 95 % of groups of four would consist of the same response."""


def accepts_everything(spec: JobSpec, lines: Sequence[IterationRecord], first: IterationRecord) -> Finding | None:
    """A finding if all responses are accepted. `first` is the first iteration with this reward's code."""
    has_values = any(line.reward_mean != line.accept_rate for line in lines)
    if lines[-1].has_only_rewards or (has_values and spec.counts_rewards and spec.evaluation.metric == "reward"):
        return None
    is_graded = _is_graded(lines[-1:])  # differences among accepted responses are evidence too
    if (share := high_share(lines, _count_accepted, limit=0.99, healthy=0.6 if is_graded else 0.75)) is None:
        return None
    evidence, advice, last = f"{share.text('response')} were accepted", _TEST_THE_REWARD, lines[-1]
    if _is_strict(spec):
        summary = "nearly all responses pass"
        return Finding(reason="AllSolved", summary=summary, evidence=evidence, advice=_HARDER)
    if (first.accept_rate or 0.0) < _MOSTLY:
        evidence += f", up from {percent(first.accept_rate or 0.0)} in iteration {first.iteration:,}"
        advice = "Read some with `gvm samples RUN`. The model may have solved the task, or found a gap in the reward"
    elif is_graded:
        evidence += f", although their rewards differ ({_rewards(last)}), so the accuracy says nothing"
        advice = f"Raise reward.acceptThreshold from {spec.reward.deciding.threshold:g} to what a correct response gets"
        advice += ", or set evaluation.metric: reward" if spec.counts_rewards else ""
    return Finding(reason="AllAccepted", summary="the reward accepts everything", evidence=evidence, advice=advice)


def no_gradient(
    spec: JobSpec, lines: Sequence[IterationRecord], *, is_explained: bool, has_succeeded: bool
) -> Finding | None:
    """A finding if almost no prompt has a gradient. With `is_explained`, another finding says why responses fail."""
    if spec.algorithm.trains_on_every_sample:
        return None
    if (share := high_share(lines, partial(_without_gradient, spec), limit=0.95, healthy=0.8)) is None:
        return None
    if share.lines[-1].has_only_rewards:
        return _equal_rewards(spec, share)
    rate = accept_rate(share.lines)
    if rate is None or (rate >= _TOO_RARE and not spec.algorithm.needs_groups):
        return None
    evidence = f"{share.text('prompt')} had none, and {percent(rate)} of their responses were accepted"
    summary = "almost no prompt has a gradient"
    if rate <= 1 - _MOSTLY:
        if spec.algorithm.fits_baseline:  # it gives failures a gradient too, which is not enough
            evidence = f"{share.text('prompt')} had no accepted response"
            summary = "almost no prompt teaches the task"
        advice = _USED_TO_SUCCEED if has_succeeded else _advice_for_failures(spec, share, is_explained=is_explained)
        reason, summary = "AllRejected", f"{summary}, and most responses fail"
    elif rate >= _MOSTLY:
        reason, summary = "AllSolved", f"{summary}, and most responses pass"
        advice = _HARDER if _is_strict(spec) else _TEST_THE_REWARD
    elif spec.algorithm.advantage is None:
        reason, summary = "NoVariety", f"{summary}, although some responses pass and others fail"
        advice = _MORE_VARIETY
    else:  # the user's function may have other reasons to return 0
        return None
    return Finding(reason=reason, summary=summary, evidence=evidence, advice=advice)


def _equal_rewards(spec: JobSpec, share: Share) -> Finding | None:
    """Without verdicts, nothing says whether the responses are all good or all bad."""
    if spec.algorithm.advantage is not None:
        return None
    return Finding(
        reason="NoVariety",
        summary="almost no prompt has responses whose rewards differ clearly",
        evidence=f"that holds for {share.text('prompt')} (rewards: {_rewards(share.lines[-1])})",
        advice="Read some with `gvm samples RUN`. If they deserve different rewards, correct the reward. If all are "
        f"good, use harder prompts or stop. If all are bad, {_WARM_UP}",
    )


def no_entropy(spec: JobSpec, lines: Sequence[IterationRecord]) -> Finding | None:
    """A finding if responses fail but no longer vary. Without groups there are no ties that would show this."""
    if spec.algorithm.needs_groups or spec.algorithm.trains_on_every_sample:
        return None
    recent = lines[-_ENTROPY_ITERATIONS:]
    entropies = [
        line.entropy * line.response_tokens_mean for line in recent if line.entropy and line.response_tokens_mean
    ]
    if len(entropies) < _ENTROPY_ITERATIONS or fmean(entropies) >= _LEAST_ENTROPY:
        return None
    if recent[-1].has_only_rewards or (rate := accept_rate(recent)) is None or rate >= _MOSTLY:
        return None
    return Finding(
        reason="NoVariety",
        summary="the trained responses no longer vary",
        evidence=f"their entropy was {fmean(entropies):.2g} nats per response in "
        f"{iteration_span(recent[0].iteration, recent[-1].iteration)}, and {percent(rate)} were accepted",
        advice=_MORE_VARIETY,
    )


def _advice_for_failures(spec: JobSpec, share: Share, *, is_explained: bool) -> str:
    if is_explained:
        return f"Correct the fault above. If that does not help, {_WARM_UP}"
    if not _is_graded(share.lines) or spec.counts_rewards:
        read = "Read some with `gvm samples RUN --outcome rejected`"
        return f"{read}. If they are wrong, use easier prompts or a stronger model, or {_WARM_UP}"
    threshold = spec.reward.deciding.threshold
    return (
        f"Rewards differ ({_rewards(share.lines[-1])}), but only reaching reward.acceptThreshold {threshold:g} counts. "
        "Lower it, or train on the rewards themselves with grpo"
    )


def _is_strict(spec: JobSpec) -> bool:
    """Whether a response can only be accepted for the correct answer."""
    return all(part.type in ("math", "exact") for part in spec.reward.resolved_parts)


def _is_graded(lines: Sequence[IterationRecord]) -> bool:
    """Whether rewards are known to differ among responses with the same outcome."""
    return any(line.reward_std and line.reward_std > 1e-6 and line.accept_rate in (0, 1) for line in lines)


def _rewards(line: IterationRecord) -> str:
    return f"mean {line.reward_mean or 0.0:.3g}, standard deviation {line.reward_std or 0.0:.2g}"


def _count_accepted(line: IterationRecord) -> Count:
    return Count((line.accept_rate or 0.0) * line.num_judged, line.num_judged)


def _without_gradient(spec: JobSpec, line: IterationRecord) -> Count:
    """Count prompts without a gradient. Failing ones count even with a fitted baseline, which is not enough."""
    num = sampled_prompts(line)
    without = (line.zero_gradient_fraction or 0.0) * num
    if line.useful_fraction is not None and spec.algorithm.advantage is None:
        without = max(without, (1 - line.useful_fraction) * num)  # a small term's gradient does not teach the task
    is_binary = line.reward_mean == line.accept_rate or line.reward_std == 0
    if is_binary and line.accept_rate is not None and spec.algorithm.advantage is None:
        without = max(without, num - _count_accepted(line).cases)  # at least this many have no accepted response
    return Count(without, num)
