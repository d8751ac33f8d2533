"""Lets gvm_auto's predictor and allocator choose among recorded groups, whose results they have not yet seen."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
from benchmarks.prediction.record import GROUP_SIZE
from tests.support.in_memory_allocator import InMemoryAllocator

from gvm_api.spec import AllocationSpec
from gvm_api.wire import ObserveRequest, PromptOutcome, RulesRequest
from gvm_tasks.datatypes.prompt import Prompt
from gvm_trainer.allocation.saved_arrays import FloatArray
from gvm_trainer.method.predictor.groups import GroupPredictor

NUM_BATCHES = 8
_SHARE_CHOSEN = 1 / 8


@dataclass(frozen=True, kw_only=True)
class Problems:
    """The n problems, as far as the predictor may know them."""

    prompts: Sequence[Prompt]
    num_correct: FloatArray
    """In each problem's group, shape (n,)."""
    hidden_states: np.ndarray | None = None
    """Shape (n, D)."""


class Predicted(NamedTuple):
    """What was made of each problem before its results were seen. Each array has a number for each problem."""

    rates: FloatArray
    weights: FloatArray
    """The chance that gvm_auto gave it, relative to a random choice."""
    best_weights: FloatArray
    """The same if exactly the problems with the highest predicted disagreement were chosen."""


def replay(problems: Problems, *, num_shuffles: int) -> Predicted:
    """Each problem's predictions after all batches but its own, averaged over random divisions into batches."""
    sums = np.zeros((len(Predicted._fields), len(problems.prompts)))
    for seed in range(num_shuffles):
        order = np.random.default_rng(seed).permutation(len(problems.prompts))
        batches = np.array_split(order, NUM_BATCHES)
        for last in range(NUM_BATCHES):
            *_, predicted = _run(problems, [*batches[last + 1 :], *batches[: last + 1]])
            sums[:, batches[last]] += predicted
    return Predicted(*sums / num_shuffles)


def _run(problems: Problems, batches: Sequence[np.ndarray]) -> Iterator[Predicted]:
    """One iteration for each batch, which learns from all its groups. The first one predicts nothing."""
    allocator = InMemoryAllocator(AllocationSpec(policy="gvm_auto"))
    predictor = GroupPredictor(sources=(), is_broad=True)
    for iteration, batch in enumerate(batches):
        prompts, num_correct = [problems.prompts[at] for at in batch], problems.num_correct[batch]
        forecast = predictor.begin(prompts, iteration)
        if problems.hidden_states is not None:
            forecast.features = dict(enumerate(problems.hidden_states[batch]))
        rates, disagreements = predictor.rates(forecast), predictor.disagreements(forecast)
        request = RulesRequest(
            iteration=iteration,
            policy_version=iteration,
            key="rules",
            seed=0,
            prompt_ids=tuple(prompt.id for prompt in prompts),
            budget=_SHARE_CHOSEN * GROUP_SIZE * len(prompts),
            family="rloo",
            is_broad=True,
            predicted_rates=() if rates is None else tuple(rates.tolist()),
            predicted_disagreements=() if disagreements is None else tuple(disagreements.tolist()),
        )
        chances = np.array(allocator.rules(request).chances)
        if rates is not None and disagreements is not None:
            is_best = disagreements >= np.quantile(disagreements, 1 - _SHARE_CHOSEN)
            yield Predicted(rates, chances / chances.mean(), is_best / is_best.mean())
        allocator.observe(_results(request, num_correct))
        predictor.learn(forecast, np.full(len(prompts), float(GROUP_SIZE)), num_correct)


def _results(request: RulesRequest, num_correct: FloatArray) -> ObserveRequest:
    outcomes = [
        PromptOutcome(
            id=prompt_id,
            num_samples=GROUP_SIZE,
            num_accepted=int(num_correct[at]),
            predicted_rate=request.predicted_rates[at] if request.predicted_rates else None,
            predicted_disagreement=request.predicted_disagreements[at] if request.predicted_disagreements else None,
        )
        for at, prompt_id in enumerate(request.prompt_ids)
    ]
    version = request.policy_version
    return ObserveRequest(iteration=version, policy_version=version, key="main", stage="main", outcomes=tuple(outcomes))
