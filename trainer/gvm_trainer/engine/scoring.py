"""Scores rollouts with the learner's current policy."""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from gvm_tasks.datatypes.samples import Group, Rollout, TokenSequence
from gvm_trainer.engine.collective import Collective


async def score_rollouts(
    collective: Collective,
    groups: Sequence[Group],
    rollouts: Sequence[Rollout],
    *,
    coefficients: np.ndarray | None = None,
    with_norms: bool = False,
) -> tuple[list[Group], list[float]]:
    """Add a score to each of `rollouts`, which belong to the groups. Other rollouts stay as they are.

    `Engine.score` explains `coefficients` [B, K], `with_norms`, and the K sums that are returned with the groups.
    """
    prompts = {group.prompt.id: group.prompt for group in groups}
    sequences = [
        TokenSequence(
            prompt_token_ids=prompts[r.prompt_id].token_ids,
            response_token_ids=r.token_ids,
            loss_mask=r.loss_mask,
            starts=r.starts,
            allowed=r.allowed,
        )
        for r in rollouts
    ]
    scores, sums = await collective.call(collective.engine.score, sequences, coefficients, with_norms)
    changed = {r.key: replace(r, score=score) for r, score in zip(rollouts, scores, strict=True)}
    return [replace(g, rollouts=tuple(changed.get(r.key, r) for r in g.rollouts)) for g in groups], sums
