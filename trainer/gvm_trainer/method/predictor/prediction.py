"""Predicts the results of an iteration's prompts, and lets the model read as many of them as repay their cost."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import numpy as np

from gvm_api.iteration import Decision
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import SampledBatch, SamplingPlan
from gvm_tasks.prompts.anticipation import Anticipated
from gvm_trainer.engine.collective import Collective
from gvm_trainer.method.predictor.groups import Forecast, GroupPredictor, results_of
from gvm_trainer.method.tuning.reading import Reading
from gvm_trainer.method.tuning.tuner import Tuner
from gvm_trainer.records.reporter import Reporter

_NO_RESULTS = Reading(reason="there are no results to predict from yet")


@dataclass
class BudgetedPrediction:
    """Reads as many prompts as the tuner says. `takes_turns`: the learner has no GPUs while the servers sample.

    Each iteration calls `predict`, `follow` and `learn`, in this order. Several may be open.
    """

    predictor: GroupPredictor
    tuner: Tuner
    collective: Collective
    reporter: Reporter
    takes_turns: bool
    _forecasts: dict[int, Forecast] = field(default_factory=dict)
    """One for each open iteration."""
    _reading: Reading = _NO_RESULTS
    _read: list[int] = field(default_factory=list)
    """Positions of the prompts that were read before the choice."""
    _postponed: list[int] = field(default_factory=list)
    """Positions of the trial reads that wait for the end of sampling."""

    def anticipated(self) -> list[Anticipated[Any]]:
        """See `Schedule.anticipated`."""
        return self.predictor.anticipated()

    async def predict(self, prompts: Sequence[Prompt], group_size: int, iteration: int) -> tuple[list[float], ...]:
        """The prompts' rates, and their disagreements. Each is empty until there are results to predict it from."""
        predictor, reading = self.predictor, _NO_RESULTS
        with self.reporter.timed("score"):
            forecast = predictor.begin(prompts, iteration)
            if forecast.by_tokens is not None:
                reading = self.tuner.reading(prompts, group_size, forecast.by_tokens, predictor.evidence)
            self._read = forecast.unread(range(len(prompts)))[:: reading.stride] if reading.stride else []
            await predictor.read(forecast, self._read, self._hidden_states)
            self._forecasts[iteration], self._reading = forecast, reading
            predicted = predictor.rates(forecast), predictor.disagreements(forecast)
            return tuple([] if values is None else values.tolist() for values in predicted)

    async def follow(self, plan: SamplingPlan) -> SamplingPlan:
        """Also read some of the chosen prompts, to find out what hidden states would predict."""
        forecast, reading = self._forecasts[plan.iteration], self._reading
        with self.reporter.timed("score"):
            unread = forecast.unread([at for at, size in enumerate(plan.sizes) if size])
            tried = unread[: self.tuner.num_trial_reads(reading, [forecast.prompts[at] for at in unread])]
            # They choose no prompt, so they can wait until the learner gets the GPUs for its update.
            if self.takes_turns:
                self._postponed = tried
            else:
                await self.predictor.read(forecast, tried, self._hidden_states)
        measured = self.predictor.statistics(forecast) | {"expected_saving": reading.saving}
        read = [forecast.prompts[at] for at in (*self._read, *tried)]
        decisions = {"predictor": Decision(value=len(read), reason=reading.reason, measured=measured)}
        num_tokens = sum(len(prompt.token_ids) for prompt in read)
        figures = replace(plan.figures, tokens_predicted=num_tokens, decisions=decisions | plan.figures.decisions)
        return replace(plan, figures=figures)

    def forget(self, batch: SampledBatch) -> None:
        """Drop what earlier iterations have taught, because their results have turned out to be misleading."""
        for forecast in (self._forecast_of(batch), *self._forecasts.values()):
            self.predictor.forget(forecast)

    async def learn(self, batch: SampledBatch) -> None:
        """Learn from the results."""
        forecast = self._forecast_of(batch)
        del self._forecasts[batch.iteration]
        if self._postponed:
            with self.reporter.timed("score"):
                await self.predictor.read(forecast, self._postponed, self._hidden_states)
            self._postponed = []
        with self.reporter.timed("plan", shown_as="main"):
            self.predictor.learn(forecast, *results_of(batch.groups))

    def _forecast_of(self, batch: SampledBatch) -> Forecast:
        if batch.iteration not in self._forecasts:  # it was planned before the run resumed
            prompts = [group.prompt for group in batch.groups]
            self._forecasts[batch.iteration] = self.predictor.begin(prompts, batch.iteration)
        return self._forecasts[batch.iteration]

    async def _hidden_states(self, prompts: Sequence[Prompt]) -> np.ndarray:
        token_ids = [prompt.token_ids for prompt in prompts]
        features = await self.collective.call(self.collective.engine.prompt_features, token_ids)
        assert features is not None, "the leader gets the result"
        return features
