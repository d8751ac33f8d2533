"""Chooses rows of a data set with the allocator's estimates and policies, in the trainer's own process."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray
from gvm_allocator.allocation.interface import Block
from gvm_allocator.allocation.posterior import Posterior
from gvm_allocator.allocation.select.policy import GvmAuto
from gvm_allocator.allocation.select.rate_model import known_counts
from gvm_allocator.service.ledger import Ledger
from gvm_allocator.service.snapshots import restore_snapshot, take_snapshot
from gvm_allocator.service.state import JobState
from gvm_api import wire
from gvm_api.spec import AllocationSpec
from gvm_trainer.extensions.predictor.cost_aware import Forecast
from gvm_trainer.extensions.predictor.groups import GroupPredictor
from gvm_trainer.prompt import Prompt
from gvm_trainer.prompts.order import PromptOrder

Tokenise = Callable[[list[int]], Sequence[Sequence[int]]]
"""From row numbers to the tokens of their prompts."""


class Selector:
    """Alternates between `choose` and `observe`.

    Args:
        known: each row's accepted and all samples, shape (rows, 2).
        tokenise: with it, rows are chosen as by gvm_auto, and otherwise as by gvm_select.
    """

    def __init__(self, known: FloatArray, *, group_size: int, seed: int, tokenise: Tokenise | None = None) -> None:
        self._known, self._seed, self._iteration, self._tokenise = known, seed, 0, tokenise
        self._order, self._posterior = PromptOrder(num_prompts=len(known), seed=seed), Posterior()
        self._allocation = AllocationSpec(
            policy="gvm_auto", samples_per_prompt=group_size, min_samples=group_size, max_samples=group_size
        )
        self._predictor = GroupPredictor(sources=())
        self._forecast: Forecast | None = None
        self._candidates: list[int] = []
        self._rates: list[float] = []
        self._disagreements: list[float] = []
        """The predictions for the last candidates. Either list may be empty."""

    def choose(self, num_rows: int, *, num_candidates: int) -> list[int]:
        """Choose distinct rows among the next `num_candidates` of a shuffled order."""
        self._iteration += 1
        self._candidates = candidates = self._order.draw(min(num_candidates, len(self._known)))
        self._predict()
        ids, budget = tuple(map(str, candidates)), num_rows * self._allocation.max_samples
        known = known_counts(self._known[candidates, 0].tolist(), self._known[candidates, 1].tolist(), len(ids))
        belief = self._posterior.believe_beta(
            ids,
            self._allocation,
            policy_version=self._iteration - 1,
            predicted_rates=self._rates,
            predicted_disagreements=self._disagreements,
            known=known,
        )
        block = Block(
            prompt_ids=ids,
            allocation=self._allocation,
            family="rloo",
            asked=budget,
            budget=budget,
            a=belief.a,
            b=belief.b,
            cost=np.ones(len(ids)),
            grad_norm=belief.grad_norm,
            num_observed=belief.num_observed,
            num_visits=belief.num_visits,
            num_alike=self._posterior.num_alike(ids),
            judged_share=belief.judged_share,
            seed=(self._seed, self._iteration),
            unpredicted=belief.unpredicted,
        )
        sizes = GvmAuto().decide(block).first_rounds
        return [candidates[at] for at in np.argsort(sizes, kind="stable")[-num_rows:]]

    def observe(self, rows: list[int], rewards: FloatArray, threshold: float) -> None:
        """Record the rewards of the chosen rows, shape (rows, group size). NaN means that a sample was not judged."""
        position = {row: at for at, row in enumerate(self._candidates)}
        outcomes = tuple(
            wire.PromptOutcome(
                id=str(row),
                num_samples=group.size,
                num_accepted=int((group >= threshold).sum()),
                num_unjudged=int(np.isnan(group).sum()),
                predicted_rate=self._rates[position[row]] if self._rates else None,
                predicted_disagreement=self._disagreements[position[row]] if self._disagreements else None,
                known_accepted=self._known[row, 0],
                known_samples=self._known[row, 1],
            )
            for row, group in zip(rows, rewards, strict=True)
        )
        request = wire.ObserveRequest(
            iteration=self._iteration, key="main", stage="main", policy_version=self._iteration - 1, outcomes=outcomes
        )
        self._posterior.observe(request, self._allocation)
        if self._forecast is not None:
            judged, accepted = np.zeros((2, len(self._candidates)))
            chosen = [position[row] for row in rows]
            judged[chosen], accepted[chosen] = (~np.isnan(rewards)).sum(axis=1), (rewards >= threshold).sum(axis=1)
            self._predictor.learn(self._forecast, judged, accepted)  # it warns if it has to start again

    def state(self) -> dict[str, Any]:
        """What `restore` needs, as JSON."""
        snapshot = take_snapshot(JobState(self._allocation, self._posterior, Ledger()))
        position = {"iteration": self._iteration, "order": self._order.state()}
        return position | {"known": self._known.tolist(), "estimates": snapshot.state}

    def restore(self, state: dict[str, Any]) -> None:
        """Continue from a state, with the known rates that it has."""
        self._iteration, self._order = state["iteration"], PromptOrder.from_state(state["order"])
        snapshot = wire.Snapshot(allocation=self._allocation, state=state["estimates"])
        self._known, self._posterior = np.array(state["known"]), restore_snapshot(snapshot).posterior

    def save_predictor(self, folder: Path) -> None:
        """Write what has been learned about similar prompts, if rates are predicted."""
        if self._tokenise is not None:
            folder.mkdir(exist_ok=True)
            self._predictor.save(folder)

    def load_predictor(self, folder: Path) -> None:
        """The reverse of `save_predictor`. Without the folder, nothing has been learned."""
        self._predictor.load(folder)

    def _predict(self) -> None:
        self._forecast, self._rates, self._disagreements = None, [], []
        if self._tokenise is None:
            return
        prompts = [
            Prompt(id=str(row), text="", token_ids=tuple(token_ids), answer=None)
            for row, token_ids in zip(self._candidates, self._tokenise(self._candidates), strict=True)
        ]
        self._forecast = self._predictor.begin(prompts, self._iteration)
        if (rates := self._predictor.rates(self._forecast)) is not None:
            self._rates = rates.tolist()
        if (disagreements := self._predictor.disagreements(self._forecast)) is not None:
            self._disagreements = disagreements.tolist()
