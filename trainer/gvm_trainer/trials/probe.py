"""The learner's side of `gvm probe`: samples a pool from iteration 0's policy, describes it, and forecasts savings."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace

import numpy as np
from numpy.typing import NDArray

from gvm_api import env
from gvm_api.cost import Sharing, prices_of
from gvm_api.errors import InvalidInputError
from gvm_api.model_size import language_config
from gvm_api.selection import selected_group_size
from gvm_api.spec import JobSpec
from gvm_api.spec.policies import estimator_kind
from gvm_api.trial import PROBE_PROMPTS, PROBE_SAMPLES, Probe, Quantiles, Responses
from gvm_tasks.datatypes.samples import Group, TrainingSample
from gvm_tasks.prompts.mixture import largest_draw
from gvm_trainer.engine.collective import Collective
from gvm_trainer.loop import TrainingLoop
from gvm_trainer.losses.prefixes import expected_shared
from gvm_trainer.trials.baseline_saving import baseline_saving
from gvm_trainer.trials.forecast import forecast
from gvm_trainer.trials.pool import Pool
from gvm_trainer.trials.steps import begin, reward_remarks, sample_evenly, say

_USUAL_GROUP_SIZE = 8


async def probe(loop: TrainingLoop) -> None:
    """Write a `Probe` into the log.

    Raises:
        InvalidInputError: the reward does not work.
    """
    spec, collective, state = loop.spec, loop.schedule.collective, await begin(loop)
    if loop.sft is not None:
        async for _ in loop.sft.steps(loop.sft.new_record()):
            pass
    with loop.reporter.timed("sync", shown_as="first sync"):
        await loop.sync(state)
    batch = await sample_evenly(loop, state, num_prompts=int(env.require(PROBE_PROMPTS)), num_samples=PROBE_SAMPLES)
    if fault := loop.reward_watch.fault(batch):
        raise InvalidInputError("", fault)
    groups = [group for group in batch.groups if group.num_judged == PROBE_SAMPLES]
    if not groups:
        message = next(rollout.message for rollout in batch.rollouts if not rollout.is_judged)
        raise InvalidInputError(
            "spec.reward", f"every prompt has a sample that was not judged ({message})", "correct it"
        )
    with loop.reporter.timed("score"):
        pool = await _pool(spec, groups, collective)
    if num_non_finite := np.count_nonzero(~np.isfinite(pool.sq_norms)):
        raise InvalidInputError(
            "spec.model", f"{num_non_finite} gradients are not finite", "check its weights, or try dtype: float32"
        )
    config = language_config(collective.engine.policy.model.config)
    sharing = Sharing.of(spec, config, in_training=collective.engine.shares_prefixes)
    prices = replace(prices_of(spec, config), sharing=sharing)
    savings = await asyncio.to_thread(
        forecast, pool, prices, family=spec.algorithm.family, group_size=_group_size(spec)
    )
    if savings is not None:
        saving = await asyncio.to_thread(baseline_saving, groups, pool, prices)
        savings = savings.model_copy(update={"baseline": saving})
    say(
        Probe(
            num_training_prompts=largest_draw(spec, loop.training.sizes),
            num_samples=len(batch.rollouts),
            num_unjudged=sum(not rollout.is_judged for rollout in batch.rollouts),
            prompts_by_accepted=np.bincount(pool.accepted.sum(axis=1), minlength=PROBE_SAMPLES + 1).tolist(),
            accepted=_responses(pool, pool.accepted),
            rejected=_responses(pool, ~pool.accepted),
            cut_off_share=np.mean([r.finish_reason == "length" for group in groups for r in group.rollouts]),
            accepted_token_share=pool.response_tokens[pool.accepted].sum() / max(1, pool.response_tokens.sum()),
            prices={"prefilled": prices.prefilled, "trained": prices.trained},
            forecast=savings,
            remarks=reward_remarks(loop, batch).texts,
        )
    )


async def _pool(spec: JobSpec, groups: Sequence[Group], collective: Collective) -> Pool:
    sequences = [
        TrainingSample.of(group.prompt, r, advantage=1.0, weight=1.0) for group in groups for r in group.rollouts
    ]
    sketches = await collective.call(collective.engine.sketch, sequences)
    prompts = [group.prompt.token_ids for group in groups]
    features = await collective.call(collective.engine.prompt_features, prompts)
    assert sketches is not None, "the leader gets the result"
    assert features is not None, "the leader gets the result"
    num_samples = spec.algorithm.prompts_per_iteration * spec.allocation.samples_per_prompt
    return Pool(
        accepted=np.array([[r.is_accepted for r in group.rollouts] for group in groups]),
        response_tokens=np.array([[r.num_generated for r in group.rollouts] for group in groups]),
        prompt_tokens=np.array(list(map(len, prompts))),
        shared_tokens=expected_shared(prompts, num_drawn=num_samples / spec.algorithm.updates_per_iteration),
        sketches=sketches.reshape(len(groups), PROBE_SAMPLES, -1),
        features=features,
    )


def _group_size(spec: JobSpec) -> int:
    """The size of the job's groups, if it samples in groups."""
    mean_size = spec.allocation.samples_per_prompt
    estimator = estimator_kind(spec.algorithm.family, fits_baseline=spec.algorithm.fits_baseline)
    group_size = (
        selected_group_size(estimator, mean_size, spec.allocation) if spec.allocation.selects else round(mean_size)
    )
    return group_size if group_size > 1 else _USUAL_GROUP_SIZE


def _responses(pool: Pool, among: NDArray[np.bool_]) -> Responses | None:
    if not among.any():
        return None
    tokens, norms = (_quantiles(figure[among]) for figure in (pool.response_tokens, np.sqrt(pool.sq_norms)))
    return Responses(count=int(among.sum()), tokens=tokens, grad_norm=norms)


def _quantiles(values: NDArray[np.number]) -> Quantiles:
    p10, median, p90 = np.quantile(values.astype(np.float64), [0.1, 0.5, 0.9])
    return Quantiles(p10=p10, median=median, p90=p90)
