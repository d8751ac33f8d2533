"""Computes the metrics of an iteration from its samples, allocation and updates. Pure.

What was not measured is None.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, get_args

import numpy as np

from gvm_api.cost import Prices
from gvm_api.iteration import (
    Decision,
    IterationRecord,
    Planned,
    RandomGroups,
    Replayed,
    RewardPart,
    Sampled,
    Source,
    TokenPrices,
    Updated,
    Work,
)
from gvm_runs.figures.spending import cost_of
from gvm_tasks.datatypes.samples import Group, PlanFigures, Rollout, SampledBatch, Stage, Variances
from gvm_tasks.rewards.watch import penalty_figures, unjudged_message
from gvm_trainer.engine.update_stats import UpdateStats
from gvm_trainer.records.work import Updates, sampling_work

STAGES: tuple[Stage, ...] = get_args(Stage)
_MOST_NAMES = 64
_NO_WORK: tuple[Work, str] = Work(), "shared_prefixes"
_LOSS_STATS = {"kl": "approx_kl", "clip_fraction": "clipped", "importance_truncated_fraction": "importance_truncated"}
_LOSS_STATS |= {name: name for name in ("reference_kl", "entropy", "importance_weight")}
"""The fields of `LossStats`, by their names in a record."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Trained:
    """What training adds to an iteration's record."""

    step: int
    updated: Updated
    updates: Updates = ()
    replayed: Replayed = field(default_factory=lambda: Replayed(num_replayed=0, replay_size=0, replay_age_mean=None))
    num_with_gradient: int
    """Prompts whose new rollouts were trained on."""
    token_age_mean: float | None = None
    random_groups: RandomGroups = field(default_factory=RandomGroups)
    work: Work = field(default_factory=Work)
    """See `work.training_work`."""
    decisions: Mapping[str, Decision] = field(default_factory=dict)
    """What was chosen for the tuned settings of training, such as replay and the baseline."""


def iteration_record(
    batch: SampledBatch, trained: Trained, prices: Prices, before: IterationRecord | None, *parts: Any, **fields: Any
) -> IterationRecord:
    """The record of an iteration, with further parts and fields. Its totals continue those of the record `before`."""
    so_far, accounting = (before.work_total, before.accounting) if before and before.iteration else _NO_WORK
    work = sampling_work(batch.groups, prices.sharing, tokens_predicted=batch.plan.tokens_predicted) + trained.work
    work_total = None if so_far is None else so_far + work
    num_sampled = sum(bool(group.rollouts) for group in batch.groups)
    return IterationRecord.of(
        sample_metrics(batch.groups, batch.sampling_seconds),
        plan_metrics(batch.plan, batch.groups, batch.realised),
        trained.random_groups,
        trained.replayed,
        trained.updated,
        *parts,
        step=trained.step,
        staleness=batch.staleness,
        token_age_mean=trained.token_age_mean,
        num_with_gradient=trained.num_with_gradient,
        zero_gradient_fraction=(num_sampled - trained.num_with_gradient) / num_sampled if num_sampled else None,
        accounting=accounting,
        work=work,
        work_total=work_total,
        prices=TokenPrices(prefilled=prices.prefilled, trained=prices.trained),
        cost=cost_of(work, prices),
        cost_total=None if work_total is None else cost_of(work_total, prices),
        no_gradient_token_fraction=work.no_gradient_fraction,
        decisions={**batch.plan.decisions, **trained.decisions} or None,
        **fields,
    )


def sample_metrics(groups: Sequence[Group], sampling_seconds: float) -> Sampled:
    """Metrics of the samples and their results. `sampling_seconds` includes both stages."""
    samples = [s for group in groups for s in group.rollouts]
    judged = [s for s in samples if s.is_judged]
    rewards = [s.reward for s in judged if s.reward is not None]
    tokens = {stage: sum(s.num_generated for s in samples if s.stage == stage) for stage in STAGES}
    # All samples of a prompt share its prefill.
    prompt_tokens = {stage: sum(len(g.prompt.token_ids) for g in groups if g.size(stage)) for stage in STAGES}
    seconds = max(sampling_seconds, 1e-9)
    return Sampled(
        accept_rate=_accept_rate(judged),
        reward_mean=_mean(rewards),
        reward_std=float(np.std(rewards)) if rewards else None,
        response_tokens_mean=_mean([s.num_generated for s in samples]),
        truncated_fraction=_mean([s.finish_reason == "length" for s in samples]),
        num_prompts=len(groups),
        num_timeouts=sum(s.outcome == "timeout" for s in samples),
        num_errors=sum(s.outcome == "error" for s in samples),
        unjudged_message=unjudged_message(samples),
        tokens_prompt=sum(len(g.prompt.token_ids) for g in groups),
        tokens_prompt_pilot=prompt_tokens["pilot"],
        tokens_prompt_main=prompt_tokens["main"],
        tokens_generated_pilot=tokens["pilot"],
        tokens_generated_main=tokens["main"],
        samples_per_second=len(samples) / seconds if samples else None,
        tokens_per_second=sum(tokens.values()) / seconds if samples else None,
        **penalty_figures(samples),
        **_named_metrics(groups, samples),
        **episode_metrics(samples),
    )


def _named_metrics(groups: Sequence[Group], samples: Sequence[Rollout]) -> dict[str, Any]:
    """The reward's parts and metrics, and the sources. A job without them gets no field, so records stay short."""
    parts, sources = _by_name(s.reward_parts for s in samples), sorted({g.prompt.source for g in groups} - {""})
    fields = {
        "reward_parts": {name: RewardPart(mean=_mean(each), num_scored=len(each)) for name, each in parts.items()},
        "reward_metrics": {name: _mean(each) for name, each in _by_name(s.reward_metrics for s in samples).items()},
        "sources": {name: _source([group for group in groups if group.prompt.source == name]) for name in sources},
    }
    return {key: value for key, value in fields.items() if value}


def _by_name(values: Iterable[Mapping[str, float]]) -> dict[str, list[float]]:
    """Values by name, in alphabetical order. Only the most frequent names are kept, as every sample may add one."""
    by_name = defaultdict(list)
    for name, value in (pair for figures in values for pair in figures.items()):
        by_name[name].append(value)
    kept = sorted(by_name, key=lambda name: (-len(by_name[name]), name))[:_MOST_NAMES]
    return {name: by_name[name] for name in sorted(kept)}


def _source(groups: Sequence[Group]) -> Source:
    samples = [s for group in groups for s in group.rollouts]
    return Source(
        num_prompts=len(groups),
        num_samples=len(samples),
        tokens_generated=sum(s.num_generated for s in samples),
        accept_rate=_accept_rate([s for s in samples if s.is_judged]),
    )


def _accept_rate(judged: Sequence[Rollout]) -> float | None:
    return None if any(s.outcome == "scored" for s in judged) else _mean([s.is_accepted for s in judged])


def episode_metrics(samples: Sequence[Rollout]) -> dict[str, Any]:
    """The fields of a record about tools and turns. Empty if the samples are no episodes."""
    episodes = [s.episode for s in samples if s.episode is not None]
    if not episodes:
        return {}
    errors = Counter(episode.tool_error for episode in episodes if episode.tool_error)
    return {
        "turns_mean": _mean([episode.num_turns for episode in episodes]),
        "num_tool_calls": sum(episode.num_tool_calls for episode in episodes),
        "num_tool_errors": sum(episode.num_tool_errors for episode in episodes),
        "tool_error_message": errors.most_common(1)[0][0] if errors else None,
        "tokens_tool": sum(episode.num_tool_tokens for episode in episodes),
        "tool_seconds": sum(episode.tool_seconds for episode in episodes),
        "episode_events": dict(sum((Counter(episode.events) for episode in episodes), Counter[str]())) or None,
    }


def _mean(values: Sequence[float]) -> float | None:
    return float(np.mean(values)) if values else None


def plan_metrics(plan: PlanFigures, groups: Sequence[Group], realised: Variances | None) -> Planned:
    """Metrics of the budget and of the resulting variance."""
    pilot_sizes = [group.size("pilot") for group in groups]
    sizes = [group.planned_size for group in groups]
    variance = plan.predicted_variance
    return Planned(
        num_samples_pilot=sum(pilot_sizes),
        num_samples_main=sum(sizes),
        predicted_variance=variance and variance.plan,
        predicted_variance_uniform=variance and variance.uniform,
        realised_variance=realised and realised.plan,
        realised_variance_uniform=realised and realised.uniform,
        sample_size_max=max(sizes),
        sample_size_gini=gini([a + b for a, b in zip(pilot_sizes, sizes, strict=True)]),
        num_at_floor=plan.num_at_floor,
        num_at_cap=plan.num_at_cap,
        num_sampled=sum(bool(group.rollouts) for group in groups),
        num_explored=plan.num_explored,
        prior=plan.prior,
        prior_strength=plan.prior_strength,
        belief_log_loss=None if plan.prior is None else _belief_log_loss(groups),
        num_samples_solved=sum(
            len(group.rollouts)
            for group in groups
            if len(group.rollouts) > 1 and group.num_accepted > 0.8 * len(group.rollouts)
        ),
    )


def _belief_log_loss(groups: Sequence[Group]) -> float | None:
    """How far predictions were from the results, in nats per judged sample. None if there are none."""
    results = [(group.accept_rate, *group.results) for group in groups if group.num_judged]
    p, judged, accepted = np.array(results, dtype=float).reshape(-1, 3).T
    if not judged.any():
        return None
    losses = -accepted * np.log(np.maximum(p, 1e-9)) - (judged - accepted) * np.log(np.maximum(1.0 - p, 1e-9))
    return float(losses.sum() / judged.sum())


def update_metrics(updates: Sequence[UpdateStats]) -> Updated:
    """Means over an iteration's updates. None if there were none, and for what only an extension measures."""
    steps = [u for u in updates if not u.is_skipped]
    figures: dict[str, Any] = dict.fromkeys(Updated.model_fields) | {"num_updates_skipped": len(updates) - len(steps)}
    if steps:
        figures |= {field: _mean([u.means[name] for u in steps]) for field, name in _LOSS_STATS.items()}
        figures.update(
            loss=_mean([u.loss for u in steps]),
            grad_norm=_mean([u.grad_norm for u in steps]),
            learning_rate=steps[-1].learning_rate,
            masked_fraction=_mean([is_masked for u in steps if u.masked is not None for is_masked in u.masked]),
        )
    return Updated(**figures)


def gini(sizes: Sequence[int]) -> float:
    """Gini coefficient of the budget: 0 if all prompts get the same, near 1 if one prompt gets everything."""
    ordered = np.sort(np.asarray(sizes, float))
    if ordered.sum() == 0:
        return 0.0
    ranks = np.arange(1, len(ordered) + 1)
    return float((2 * ranks - len(ordered) - 1) @ ordered / (len(ordered) * ordered.sum()))
