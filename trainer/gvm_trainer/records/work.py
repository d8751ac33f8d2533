"""Counts the tokens that an iteration sent through the model, by the kind of pass. Pure."""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import compress

from gvm_api.cost import Sharing
from gvm_api.iteration import Work
from gvm_tasks.datatypes.samples import Group, Rollout, TrainingSample
from gvm_trainer.engine.update_stats import UpdateStats
from gvm_trainer.records.prefix_cache import tokens_prefilled

Updates = Sequence[tuple[Sequence[TrainingSample], UpdateStats]]
"""The optimiser steps of an iteration, each with its samples."""


def sampling_work(groups: Sequence[Group], sharing: Sharing | None, *, tokens_predicted: int = 0) -> Work:
    """What it took to draw an iteration's rollouts. `Prices.sharing` explains None."""
    rollouts = [r for group in groups for r in group.rollouts]
    generated = sum(r.num_generated for r in rollouts)
    if sharing is not None:
        prefilled = tokens_prefilled(groups, sharing.block_size)
    else:
        prompts = (len(g.prompt.token_ids) * len({r.stage for r in g.rollouts if 0 not in r.starts}) for g in groups)
        prefilled = sum(prompts) + sum(len(r.token_ids) for r in rollouts) - generated
    reread = sum(r.num_reread for r in rollouts)
    episodes = [r.episode for r in rollouts if r.episode is not None]
    prefilled += sum(episode.num_untrained_read for episode in episodes)
    generated += sum(episode.num_untrained_written for episode in episodes)
    return Work(predicted=tokens_predicted, prefilled=prefilled + reread, generated=generated)


def training_work(groups: Sequence[Group], updates: Updates, *, measures_grad_norms: bool) -> Work:
    """What it took to train on an iteration's rollouts, and how many of their tokens were of no use.

    Args:
        groups: the rollouts with the scores that the learner gave them.
        updates: all steps, including skipped ones.
        measures_grad_norms: whether gradient norms were measured after the last stage. The accepted rollouts of a pilot
            have then been through that pass twice.
    """
    tokens = {False: 0, True: 0}
    for sample, num in with_computed(updates):
        tokens[sample.is_replayed] += num
    count = partial(_tokens, groups)
    remeasured = count(lambda r: measures_grad_norms and r.stage == "pilot" and r.is_accepted)
    return Work(
        scored=count(lambda r: r.score is not None and r.score.grad_norm is None),
        measured=count(lambda r: r.score is not None and r.score.grad_norm is not None) + remeasured,
        trained=tokens[False],
        replayed=tokens[True],
        without_gradient=tokens_without_gradient(groups, updates),
    )


def with_computed(updates: Updates) -> Iterator[tuple[TrainingSample, int]]:
    """Each sample of the updates, with the number of tokens that the model computed for it."""
    for samples, stats in updates:
        yield from zip(samples, stats.num_computed or [sum(s.part_lengths) for s in samples], strict=True)


def tokens_without_gradient(groups: Sequence[Group], updates: Updates, *, needs_advantage: bool = True) -> int:
    """See `Work.without_gradient`. With `needs_advantage`, a sample with the advantage 0 gives no gradient."""
    useful = {s.key for batch, stats in updates for s in _samples_with_gradient(batch, stats, needs_advantage)}
    return sum(r.num_generated for group in groups for r in group.rollouts if r.key not in useful)


def num_with_gradient(updates: Updates, *, needs_advantage: bool = True) -> int:
    """Number of `prompts_with_gradient`."""
    return len(prompts_with_gradient(updates, needs_advantage=needs_advantage))


def prompts_with_gradient(updates: Updates, *, needs_advantage: bool = True) -> set[str]:
    """The IDs of the prompts of which at least one new rollout gave a gradient."""
    useful = (
        sample for samples, stats in updates for sample in _samples_with_gradient(samples, stats, needs_advantage)
    )
    return {sample.key[0] for sample in useful if not sample.is_replayed}


def _samples_with_gradient(
    samples: Sequence[TrainingSample], stats: UpdateStats, needs_advantage: bool
) -> list[TrainingSample]:
    """The samples that gave a gradient. One kept only for the KL penalty is left out: its reward taught nothing."""
    if stats.is_skipped:
        return []
    kept = samples if stats.masked is None else compress(samples, ~stats.masked)
    return [sample for sample in kept if sample.weight and (not needs_advantage or sample.advantages.any())]


def _tokens(groups: Sequence[Group], is_counted: Callable[[Rollout], bool]) -> int:
    def tokens(group: Group, rollout: Rollout) -> int:
        if rollout.score is not None and rollout.score.num_computed is not None:
            return rollout.score.num_computed
        return len(group.prompt.token_ids) * (0 not in rollout.starts) + len(rollout.token_ids)

    return sum(tokens(group, r) for group in groups for r in group.rollouts if is_counted(r))
