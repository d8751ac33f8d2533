"""Predicts the results of an iteration's prompts, and lets the model read as many of them as repay their cost."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np

from gvm_api.iteration import Decision
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import SampledBatch
from gvm_tasks.prompts.anticipation import Anticipated
from gvm_trainer.engine.collective import Collective
from gvm_trainer.method.predictor.cost_aware import Forecast, results_of
from gvm_trainer.method.predictor.groups import GroupPredictor
from gvm_trainer.method.schedules.base import SamplingPlan
from gvm_trainer.method.schedules.parts import SamplingSettings
from gvm_trainer.method.tuning.reading import Reading
from gvm_trainer.method.tuning.tuner import Tuner
from gvm_trainer.records.reporter import Reporter

_NO_RESULTS = Reading(reason="there are no results to predict from yet")


class PromptReader:
    """Lets the model read prompts, and counts their tokens."""

    def __init__(self, collective: Collective) -> None:
        self._collective, self._num_tokens = collective, 0

    async def read(self, prompts: Sequence[Prompt]) -> np.ndarray:
        """Count the prompts, and return their `hidden_states`."""
        self.count(prompts)
        return await self.hidden_states(prompts)

    def count(self, prompts: Sequence[Prompt]) -> None:
        """Charge the prompts to the current plan."""
        self._num_tokens += sum(len(prompt.token_ids) for prompt in prompts)

    async def hidden_states(self, prompts: Sequence[Prompt]) -> np.ndarray:
        """The prompts' features, shape (m, D)."""
        token_ids = [prompt.token_ids for prompt in prompts]
        features = await self._collective.call(self._collective.engine.prompt_features, token_ids)
        assert features is not None, "the leader gets the result"
        return features

    def charge(self, plan: SamplingPlan, **decisions: Decision) -> SamplingPlan:
        """The plan with the tokens that were counted since the last one, and with these decisions."""
        tokens, self._num_tokens = self._num_tokens, 0
        figures = replace(plan.figures, tokens_predicted=tokens, decisions=decisions | plan.figures.decisions)
        return replace(plan, figures=figures)


class BudgetedPrediction:
    """Reads as many prompts as the tuner says. `is_colocated`: the learner has no GPUs while the servers sample."""

    def __init__(
        self,
        predictor: GroupPredictor,
        tuner: Tuner,
        reader: PromptReader,
        reporter: Reporter,
        *,
        is_colocated: bool,
    ) -> None:
        self._predictor, self._tuner, self._reader, self._reporter = predictor, tuner, reader, reporter
        self._is_colocated = is_colocated
        self._forecast: Forecast | None = None
        self._reading = _NO_RESULTS
        self._postponed: list[int] = []
        """Positions of the trial reads that wait for the end of sampling."""

    def anticipated(self) -> list[Anticipated[Any]]:
        """See `Schedule.anticipated`."""
        return self._predictor.anticipated()

    async def predict(self, prompts: Sequence[Prompt], settings: SamplingSettings, iteration: int) -> SamplingSettings:
        """See `Prediction.predict`."""
        predictor, reading = self._predictor, _NO_RESULTS
        with self._reporter.timed("score"):
            forecast = predictor.begin(prompts, iteration)
            if forecast.by_tokens is not None:
                reading = self._tuner.reading(prompts, settings.width, forecast.by_tokens, predictor.evidence)
            if reading.stride:
                positions = forecast.unread(range(len(prompts)))[:: reading.stride]
                await predictor.read(forecast, positions, self._reader.read)
            self._forecast, self._reading = forecast, reading
            return replace(
                settings,
                predicted_rates=_as_tuple(predictor.rates(forecast)),
                predicted_disagreements=_as_tuple(predictor.disagreements(forecast)),
            )

    async def follow(self, plan: SamplingPlan) -> SamplingPlan:
        """Also read some of the chosen prompts, to find out what hidden states would predict."""
        forecast, reading = self._forecast, self._reading
        assert forecast is not None, "predict comes first"
        with self._reporter.timed("score"):
            unread = forecast.unread([at for at, size in enumerate(plan.sizes) if size])
            tried = unread[: self._tuner.num_trial_reads(reading, [forecast.prompts[at] for at in unread])]
            # They choose no prompt, so a colocated learner makes them when it gets the GPUs for its update.
            if self._is_colocated:
                self._postponed = tried
                self._reader.count([forecast.prompts[at] for at in tried])
            else:
                await self._predictor.read(forecast, tried, self._reader.read)
        measured = self._predictor.statistics(forecast) | {"expected_saving": reading.saving}
        num_read = len(forecast.features) + len(self._postponed) - forecast.num_reused
        return self._reader.charge(plan, predictor=Decision(value=num_read, reason=reading.reason, measured=measured))

    def forget(self) -> None:
        """See `Prediction.forget`."""
        assert self._forecast is not None, "predict comes first"
        self._predictor.forget(self._forecast)

    async def learn(self, batch: SampledBatch) -> SampledBatch:
        """See `Prediction.learn`."""
        assert self._forecast is not None, "predict comes first"
        if self._postponed:
            with self._reporter.timed("score"):
                await self._predictor.read(self._forecast, self._postponed, self._reader.hidden_states)
            self._postponed = []
        with self._reporter.timed("plan", shown_as="main"):
            return _with_fault(batch, self._predictor.learn(self._forecast, *results_of(batch.groups)))

    def save(self, directory: Path) -> None:
        """See `Part.save`."""
        self._predictor.save(directory)

    def load(self, directory: Path) -> None:
        """See `Part.load`."""
        self._predictor.load(directory)


def _as_tuple(rates: np.ndarray | None) -> tuple[float, ...]:
    return () if rates is None else tuple(rates.tolist())


def _with_fault(batch: SampledBatch, fault: str) -> SampledBatch:
    """The batch with a record that the predictor starts again, if it does."""
    if not fault:
        return batch
    decided = batch.plan.decisions.get("predictor", Decision(value=len(batch.groups)))
    decision = decided.model_copy(update={"reason": f"the predictor starts again, because {fault}"})
    return replace(batch, plan=replace(batch.plan, decisions={**batch.plan.decisions, "predictor": decision}))
