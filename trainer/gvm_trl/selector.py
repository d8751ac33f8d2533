"""Chooses rows of a data set with the allocator's estimates and policies, in the trainer's own process."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from gvm_allocator.allocation.arrays import FloatArray, IntArray
from gvm_allocator.allocation.interface import Block
from gvm_allocator.allocation.posterior import Posterior
from gvm_allocator.allocation.select.policy import GvmAuto
from gvm_allocator.allocation.select.rate_model import known_counts
from gvm_allocator.service.ledger import Ledger
from gvm_allocator.service.snapshots import restore_snapshot, take_snapshot
from gvm_allocator.service.state import JobState
from gvm_api import wire
from gvm_api.iteration import RandomGroups
from gvm_api.spec import AllocationSpec
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.prompts.order import PromptOrder
from gvm_trainer.method.predictor.groups import GroupPredictor
from gvm_trainer.method.selection.reward_spread import JudgedGroup, RewardSpread
from gvm_trainer.method.selection.uniform_estimates import UniformEstimates
from gvm_trl.choices import Choice, OpenChoices, Result

Tokenise = Callable[[list[int]], Sequence[Sequence[int]]]
"""From row numbers to the tokens of their prompts."""


class Selector:
    """Chooses batches, and learns from the rewards of any rows. Several batches may await their rewards.

    Args:
        known: each row's accepted and all samples, shape (rows, 2).
        tokenise: with it, similar rows count too, and otherwise only a row's own results.
    """

    def __init__(self, known: FloatArray, *, group_size: int, seed: int, tokenise: Tokenise | None = None) -> None:
        self._known, self._seed, self._iteration, self._tokenise = known, seed, 0, tokenise
        self._order, self._posterior = PromptOrder(num_prompts=len(known), seed=seed), Posterior()
        self._allocation = AllocationSpec(
            policy="gvm_auto", samples_per_prompt=group_size, min_samples=group_size, max_samples=group_size
        )
        self._spread, self._predictor = RewardSpread(), GroupPredictor(sources=(), is_broad=True)
        self._uniform, self.open_choices = UniformEstimates(), OpenChoices()

    def choose(self, num_rows: int, *, num_candidates: int) -> list[int]:
        """Choose distinct rows among the next `num_candidates` of a shuffled order."""
        self._iteration += 1
        candidates = self._order.draw(min(num_candidates, len(self._known)))
        choice = self._predict(candidates)
        ids, budget = tuple(map(str, candidates)), num_rows * self._allocation.max_samples
        known = known_counts(self._known[candidates, 0].tolist(), self._known[candidates, 1].tolist(), len(ids))
        belief = self._posterior.believe_beta(
            ids,
            self._allocation,
            policy_version=self._iteration - 1,
            predicted_rates=list(choice.rates.values()),
            predicted_disagreements=list(choice.disagreements.values()),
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
            num_observed=belief.num_observed,
            num_visits=belief.num_visits,
            judged_share=belief.judged_share,
            seed=(self._seed, self._iteration),
            unpredicted=belief.unpredicted,
            is_broad=True,
            # Mild if the choice mainly rests on predictions, and sharp if it rests on each row's own results.
            focus=0.0 if self._tokenise is not None and not self._known.any() else 1.0,
        )
        decision = GvmAuto().decide(block)
        assert decision.chances is not None, "gvm_auto knows them"
        choice.rows = [candidates[at] for at in np.argsort(decision.first_rounds, kind="stable")[-num_rows:]]
        choice.beliefs, choice.chances = (belief.a / (belief.a + belief.b)).tolist(), decision.chances.tolist()
        self.open_choices.add(choice)
        return choice.rows

    def observe(
        self, rows: IntArray, deciding: FloatArray, totals: FloatArray, threshold: float
    ) -> RandomGroups | None:
        """Record samples of any rows, chosen or not. All arrays have the shape (samples,), and NaN means unjudged.

        Args:
            rows: each sample's row.
            deciding: the rewards by which rows are chosen.
            totals: the rewards that are trained on.
            threshold: the lowest deciding reward that is accepted.

        Returns:
            What random groups would have shown, if these were the last rewards that a chosen batch awaited.
        """
        members = {row: rows == row for row in dict.fromkeys(rows.tolist())}
        judged = {row: deciding[mask & ~np.isnan(deciding)] for row, mask in members.items()}
        groups = [JudgedGroup(rewards.tolist(), (rewards >= threshold).tolist()) for rewards in judged.values()]
        spreads = dict(zip(judged, self._spread.measure(groups), strict=True))
        choice = self.open_choices.claim(
            {row: Result(totals[mask], spreads[row].is_useful) for row, mask in members.items()}
        )
        accepted = {row: sum(group.is_accepted) for row, group in zip(judged, groups, strict=True)}
        better = {row: spread.num_better for row, spread in spreads.items()}
        outcomes = tuple(
            wire.PromptOutcome(
                id=str(row),
                num_samples=int(mask.sum()),
                num_accepted=accepted[row],
                num_better=better[row],
                num_unjudged=int(mask.sum()) - judged[row].size,
                predicted_rate=choice.rates.get(row),
                predicted_disagreement=choice.disagreements.get(row),
                known_accepted=self._known[row, 0],
                known_samples=self._known[row, 1],
            )
            for row, mask in members.items()
        )
        version = max(self._iteration - 1, 0)
        request = wire.ObserveRequest(
            iteration=version + 1, key="main", stage="main", policy_version=version, outcomes=outcomes
        )
        self._posterior.observe(request, self._allocation)
        if choice.forecast is not None:
            if self._spread.has_widened:
                self._predictor.forget(choice.forecast)
            results = [(len(judged.get(row, ())), better.get(row, 0)) for row in choice.candidates]
            num_judged, num_better = np.array(results, dtype=np.float64).T
            self._predictor.learn(choice.forecast, num_judged, num_better)
        is_complete = choice.rows and not choice.awaited
        return self._uniform.estimate(choice.chances, choice.beliefs, choice.groups()) if is_complete else None

    def state(self) -> dict[str, Any]:
        """What `restore` needs, as JSON."""
        snapshot = take_snapshot(JobState(self._allocation, self._posterior, Ledger()))
        position = {"iteration": self._iteration, "order": self._order.state()}
        return position | {"known": self._known.tolist(), "estimates": snapshot.state}

    def restore(self, state: dict[str, Any]) -> None:
        """Continue from a state, with the known rates that it has."""
        self._spread, self._predictor = RewardSpread(), GroupPredictor(sources=(), is_broad=True)
        self._uniform, self.open_choices = UniformEstimates(), OpenChoices()
        self._iteration, self._order = state["iteration"], PromptOrder.from_state(state["order"])
        snapshot = wire.Snapshot(allocation=self._allocation, state=state["estimates"])
        self._known, self._posterior = np.array(state["known"]), restore_snapshot(snapshot).posterior

    def save_arrays(self, folder: Path) -> None:
        """Write what has been learned about the rewards' range, the whole data set, and similar prompts."""
        folder.mkdir(exist_ok=True)
        for part in self._parts():
            part.save(folder)

    def load_arrays(self, folder: Path) -> None:
        """The reverse of `save_arrays`, after `restore`. Without the folder, nothing has been learned."""
        for part in self._parts():
            part.load(folder)

    def _parts(self) -> list[UniformEstimates | RewardSpread | GroupPredictor]:
        return [self._uniform, self._spread, *([self._predictor] if self._tokenise else [])]

    def _predict(self, candidates: list[int]) -> Choice:
        choice = Choice(candidates)
        if self._tokenise is None:
            return choice
        prompts = [
            Prompt(id=str(row), text="", token_ids=tuple(token_ids), answer=None)
            for row, token_ids in zip(candidates, self._tokenise(candidates), strict=True)
        ]
        choice.forecast = self._predictor.begin(prompts, self._iteration)
        if (rates := self._predictor.rates(choice.forecast)) is not None:
            choice.rates = dict(zip(candidates, rates.tolist(), strict=True))
        if (disagreements := self._predictor.disagreements(choice.forecast)) is not None:
            choice.disagreements = dict(zip(candidates, disagreements.tolist(), strict=True))
        return choice
