"""Ideas and ablations that no field of a job offers. Each changes the product's code in this process."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial, wraps
from pathlib import Path
from typing import Any
from unittest import mock

import numpy as np
from benchmarks.lab import run as lab

from gvm_allocator.allocation.select import policy as gvm_select
from gvm_api.iteration import Decision
from gvm_api.load import load_job
from gvm_trainer import update
from gvm_trainer.allocation import focus
from gvm_trainer.allocation.known_rates import KnownRates
from gvm_trainer.engine.engine import Engine
from gvm_trainer.extensions.predictor.cost_aware import CostAwarePredictor, first_rounds
from gvm_trainer.factory import training
from gvm_trainer.prompt import Prompt
from gvm_trainer.records.work import training_work
from gvm_trainer.rollout_logs import key_of
from gvm_trainer.samples import SampledBatch, TokenSequence
from gvm_trainer.schedules.sequential import SamplingSettings, Sequential
from gvm_trainer.schedules.two_stage.schedule import TwoStage

_PREDICTION_SAMPLES = 8.0
"""The results that a prediction is passed off as. The allocator fits how far to trust them."""


def patch(owner: object, name: str, replacement: object) -> None:
    """Replace a name for good. Raises AttributeError if the product no longer has it."""
    mock.patch.object(owner, name, replacement).start()


def full_focus() -> None:
    """gvm_select has the focus that long responses would give it."""
    patch(focus, "choose_focus", lambda *_, **__: Decision(value=1.0))


def mild_choice() -> None:
    """gvm_select has its mildest power at any focus, because predictions can concentrate it on one kind of prompt."""
    probabilities = gvm_select.probabilities

    def mildly(*arguments: Any, sharpness: float, least: float) -> Any:
        return probabilities(*arguments, sharpness=min(sharpness, 2.0), least=least)

    patch(gvm_select, "probabilities", mildly)


def without_rules() -> None:
    """The spec's rules are skipped, such as that a teacher needs uniform sampling."""
    patch(lab, "load_job", partial(load_job, is_recorded=True))


def pilot_norms_only() -> None:
    """gvm_paper measures, and pays for, only the gradient norms that its plan needs: of distinct pilot responses."""
    score = Engine.score

    def score_distinct(engine: Engine, sequences: Sequence[TokenSequence], *arguments: Any) -> Any:
        keys = [(*sequence.prompt_token_ids, None, *sequence.response_token_ids) for sequence in sequences]
        distinct = dict(zip(keys, sequences, strict=True))
        scores, sums = score(engine, list(distinct.values()), *arguments)
        by_key = dict(zip(distinct, scores, strict=True))
        return [by_key[k]._replace(num_computed=0) if k in keys[:at] else by_key[k] for at, k in enumerate(keys)], sums

    async def unmeasured(_: TwoStage, batch: SampledBatch) -> SampledBatch:
        return batch

    patch(Engine, "score", wraps(score)(score_distinct))
    patch(TwoStage, "_measure", unmeasured)
    patch(update, "training_work", lambda *arguments, **_: training_work(*arguments, measures_grad_norms=False))


def free_predictor() -> None:
    """gvm_select gets rates that are predicted from a prompt's length and token counts. Needs `cost: generated`."""
    patch(training, "Sequential", _PredictedSelect)


@dataclass(kw_only=True)
class _PredictedSelect(Sequential):
    """Sends each iteration's predictions as known rates."""

    def __post_init__(self) -> None:
        self._predictor = CostAwarePredictor([source.name for source in self.spec.dataset.sources])

    def _settings(self, prompts: Sequence[Prompt], /) -> SamplingSettings:
        self._forecast = self._predictor.begin(prompts, iteration=0)  # only hidden states have an age
        self.known_rates = None
        if (rates := self._forecast.by_tokens) is not None:
            keys = np.fromiter((key_of(prompt.id) for prompt in prompts), np.uint64)
            results, order = _PREDICTION_SAMPLES * np.column_stack([rates, np.ones_like(rates)]), np.argsort(keys)
            self.known_rates = KnownRates(keys=keys[order], results=results[order], summary="", warnings=())
        return super()._settings(prompts)

    async def finish(self, batch: SampledBatch) -> SampledBatch:
        if fault := self._predictor.learn(self._forecast, *first_rounds(batch.groups)):
            self.reporter.warn(f"the predictor starts again, because {fault}")
        return await super().finish(batch)

    def save(self, directory: Path) -> None:
        self._predictor.save(directory)

    def load(self, directory: Path) -> None:
        self._predictor.load(directory)
