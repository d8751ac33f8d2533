"""Rank 0's estimator, schedule and extensions for a job."""

from collections.abc import Callable
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial

from transformers import PreTrainedTokenizerBase

from gvm_api.cost import Prices
from gvm_api.spec import JobSpec
from gvm_tasks.environments.base import Environment
from gvm_tasks.prompts.prompt_set import PromptSet
from gvm_tasks.workers.services import Services
from gvm_trainer.allocation.client import AllocatorClient
from gvm_trainer.allocation.known_rates import KnownRates
from gvm_trainer.checkpoints.parts import Part
from gvm_trainer.engine.collective import Collective
from gvm_trainer.engine.engine import Engine
from gvm_trainer.extensions.replay.extension import Replay
from gvm_trainer.extensions.teacher.extension import Distillation
from gvm_trainer.extensions.teacher.objective import with_teacher
from gvm_trainer.extensions.teacher.server import TeacherServer
from gvm_trainer.method.baselines.baseline import Baseline
from gvm_trainer.method.baselines.extension import BaselineFitting
from gvm_trainer.method.estimator.choice import estimator_of
from gvm_trainer.method.estimator.weighting import Estimator
from gvm_trainer.method.extension import Extension
from gvm_trainer.method.predictor.groups import GroupPredictor
from gvm_trainer.method.predictor.prediction import BudgetedPrediction
from gvm_trainer.method.schedules.base import Schedule
from gvm_trainer.method.schedules.requests import chooses_by_spread
from gvm_trainer.method.schedules.sequential import Sequential
from gvm_trainer.method.schedules.two_stage.schedule import TwoStage
from gvm_trainer.method.selection.focus import Focus
from gvm_trainer.method.selection.random_groups import RandomGroupsEstimate
from gvm_trainer.method.selection.reward_spread import RewardSpread
from gvm_trainer.method.selection.uniform_estimates import LEAST_EXPLORATION
from gvm_trainer.method.tuning.tuner import Tuner
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.weight_sync.colocation import takes_turns


def build_estimator(spec: JobSpec, prices: Prices | None = None) -> Estimator:
    """`estimator_of` with the job's fitted baseline and teacher. `prices` let the baseline thin responses."""
    algorithm, estimator = spec.algorithm, estimator_of(spec)
    if algorithm.fits_baseline:
        baseline = Baseline(
            standardises=algorithm.name == "grpo",
            equalises_sources=algorithm.name == "grpo",
            uses_others=not spec.reward.compares_groups,
            prices=prices,
            seed=algorithm.seed,
        )
        estimator = replace(estimator, baseline=baseline)
    return estimator if algorithm.teacher is None else with_teacher(estimator, algorithm)


def build_schedule(
    spec: JobSpec,
    estimator: Estimator,
    prices: Prices,
    *,
    client: RolloutClient,
    environment: Environment,
    allocator: AllocatorClient,
    collective: Collective,
    reporter: Reporter,
    known_rates: KnownRates | None = None,
) -> tuple[Schedule, list[Part]]:
    """The job's schedule, and the parts to save with it."""
    kind: Callable[..., Schedule] = TwoStage
    parts: list[Part] = []
    if not spec.allocation.has_two_stages:
        focus, is_broad = Focus(), chooses_by_spread(spec)
        tuner = spread = prediction = None
        if spec.allocation.selects or spec.predicts_accept_rates:
            tuner = Tuner(spec, prices, estimator.baseline, is_broad=is_broad)
            parts += [focus, tuner]
        if is_broad:
            parts.append(spread := RewardSpread())
        if tuner and spec.predicts_accept_rates:
            predictor = GroupPredictor([source.name for source in spec.dataset.sources], is_broad=is_broad)
            prediction = BudgetedPrediction(predictor, tuner, collective, reporter, takes_turns(collective))
            parts.append(predictor)
        kind = partial(Sequential, focus=focus, spread=spread, tuner=tuner, predictor=prediction)
    schedule = kind(
        spec=spec,
        client=client,
        environment=environment,
        allocator=allocator,
        collective=collective,
        reporter=reporter,
        known_rates=known_rates,
    )
    return schedule, parts


async def open_extensions(
    stack: AsyncExitStack,
    spec: JobSpec,
    estimator: Estimator,
    *,
    engine: Engine,
    prices: Prices,
    tokenizer: PreTrainedTokenizerBase,
    training: PromptSet,
    code_checksum: str,
    services: Services | None,
    warn: Callable[[str], None],
) -> list[Extension]:
    """The job's extensions, in the order in which they act. Their connections last as long as the stack is open."""
    extensions: list[Extension] = []
    if estimator.baseline is not None:
        extensions.append(BaselineFitting(estimator.baseline))
    if spec.replays:
        extensions.append(
            Replay(spec=spec, estimator=estimator, prices=prices, training=training, code_checksum=code_checksum)
        )
    if (teacher := spec.algorithm.teacher) is not None:
        server = await stack.enter_async_context(TeacherServer(spec, tokenizer, services)) if teacher.url else None
        extensions.append(Distillation(spec, engine, server, warn))
    if spec.allocation.selects and spec.allocation.exploration >= LEAST_EXPLORATION:
        extensions.append(RandomGroupsEstimate(needs_advantage=not spec.algorithm.trains_on_every_sample))
    return extensions
