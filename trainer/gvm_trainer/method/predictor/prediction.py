"""Predicts the results of an iteration's prompts, and lets the model read as many of them as repay their cost."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np

from gvm_api.iteration import Decision
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import SampledBatch, SamplingPlan
from gvm_tasks.prompts.anticipation import Anticipated
from gvm_trainer.engine.collective import Collective
from gvm_trainer.method.predictor.groups import Forecast, GroupPredictor, results_of
from gvm_trainer.method.schedules.requests import SamplingSettings
from gvm_trainer.method.tuning.reading import Reading
from gvm_trainer.method.tuning.tuner import Tuner
from gvm_trainer.records.reporter import Reporter

_NO_RESULTS = Reading(reason="there are no results to predict from yet")


class BudgetedPrediction:
    """Reads as many prompts as the tuner says. `takes_turns`: the learner has no GPUs while the servers sample.

    Each iteration calls `predict`, `follow` and `learn`, in this order. Several may be open.
    """

    def __init__(
        self,
        predictor: GroupPredictor,
        tuner: Tuner,
        collective: Collective,
        reporter: Reporter,
        *,
        takes_turns: bool,
    ) -> None:
        self._predictor, self._tuner, self._collective, self._reporter = predictor, tuner, collective, reporter
        self._takes_turns = takes_turns
        self._forecasts: dict[int, Forecast] = {}
        """Those of the open iterations."""
        self._reading = _NO_RESULTS
        self._read: list[int] = []
        """Positions of the prompts that were read before the choice."""
        self._postponed: list[int] = []
        """Positions of the trial reads that wait for the end of sampling."""

    def anticipated(self) -> list[Anticipated[Any]]:
        """See `Schedule.anticipated`."""
        return self._predictor.anticipated()

    async def predict(self, prompts: Sequence[Prompt], settings: SamplingSettings, iteration: int) -> SamplingSettings:
        """The settings with the predictions."""
        predictor, reading = self._predictor, _NO_RESULTS
        with self._reporter.timed("score"):
            forecast = predictor.begin(prompts, iteration)
            if forecast.by_tokens is not None:
                reading = self._tuner.reading(prompts, settings.group_size, forecast.by_tokens, predictor.evidence)
            self._read = forecast.unread(range(len(prompts)))[:: reading.stride] if reading.stride else []
            await predictor.read(forecast, self._read, self._hidden_states)
            self._forecasts[iteration], self._reading = forecast, reading
            return replace(
                settings,
                predicted_rates=_as_tuple(predictor.rates(forecast)),
                predicted_disagreements=_as_tuple(predictor.disagreements(forecast)),
            )

    async def follow(self, plan: SamplingPlan) -> SamplingPlan:
        """Also read some of the chosen prompts, to find out what hidden states would predict."""
        forecast, reading = self._forecasts[plan.iteration], self._reading
        with self._reporter.timed("score"):
            unread = forecast.unread([at for at, size in enumerate(plan.sizes) if size])
            tried = unread[: self._tuner.num_trial_reads(reading, [forecast.prompts[at] for at in unread])]
            # They choose no prompt, so they can wait until the learner gets the GPUs for its update.
            if self._takes_turns:
                self._postponed = tried
            else:
                await self._predictor.read(forecast, tried, self._hidden_states)
        measured = self._predictor.statistics(forecast) | {"expected_saving": reading.saving}
        read = [forecast.prompts[at] for at in (*self._read, *tried)]
        decisions = {"predictor": Decision(value=len(read), reason=reading.reason, measured=measured)}
        num_tokens = sum(len(prompt.token_ids) for prompt in read)
        figures = replace(plan.figures, tokens_predicted=num_tokens, decisions=decisions | plan.figures.decisions)
        return replace(plan, figures=figures)

    def forget(self, batch: SampledBatch) -> None:
        """Drop what earlier iterations have taught, because their results have turned out to be misleading."""
        for forecast in (self._forecast_of(batch), *self._forecasts.values()):
            self._predictor.forget(forecast)

    async def learn(self, batch: SampledBatch) -> None:
        """Learn from the results."""
        forecast = self._forecast_of(batch)
        del self._forecasts[batch.iteration]
        if self._postponed:
            with self._reporter.timed("score"):
                await self._predictor.read(forecast, self._postponed, self._hidden_states)
            self._postponed = []
        with self._reporter.timed("plan", shown_as="main"):
            self._predictor.learn(forecast, *results_of(batch.groups))

    def _forecast_of(self, batch: SampledBatch) -> Forecast:
        if batch.iteration not in self._forecasts:  # it was planned before the run resumed
            prompts = [group.prompt for group in batch.groups]
            self._forecasts[batch.iteration] = self._predictor.begin(prompts, batch.iteration)
        return self._forecasts[batch.iteration]

    def save(self, directory: Path) -> None:
        """See `Part.save`."""
        self._predictor.save(directory)

    def load(self, directory: Path) -> None:
        """See `Part.load`."""
        self._predictor.load(directory)

    async def _hidden_states(self, prompts: Sequence[Prompt]) -> np.ndarray:
        token_ids = [prompt.token_ids for prompt in prompts]
        features = await self._collective.call(self._collective.engine.prompt_features, token_ids)
        assert features is not None, "the leader gets the result"
        return features


def _as_tuple(rates: np.ndarray | None) -> tuple[float, ...]:
    return () if rates is None else tuple(rates.tolist())
