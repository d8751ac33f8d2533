"""Rank 0: puts together the parts that `loop` drives, and runs it."""

import asyncio
import os
from contextlib import AsyncExitStack
from dataclasses import replace
from importlib import import_module
from typing import get_args

from transformers import PreTrainedTokenizerBase

from gvm_api import env
from gvm_api.cost import Prices
from gvm_api.errors import InvalidInputError
from gvm_api.job_file.small_data import fitted
from gvm_api.paths import with_value
from gvm_api.spec import GVMTrainingJob
from gvm_api.trial import TRIAL, Trial
from gvm_runs.continuation import history_to_resume
from gvm_runs.directory import RunDirectory
from gvm_runs.pins import RunPins
from gvm_tasks.prompts.mixture import largest_draw
from gvm_tasks.prompts.prompt_set import PromptSet, by_source, decided_sets
from gvm_tasks.prompts.tokenizer import end_of_turn
from gvm_tasks.prompts.upcoming import UpcomingPrompts
from gvm_tasks.rewards.response_text import ResponseText
from gvm_tasks.rewards.watch import RewardWatch
from gvm_trainer.checkpoints.migrations.loss_unit import with_loss_unit
from gvm_trainer.checkpoints.migrations.unrecorded import date_warnings
from gvm_trainer.checkpoints.model_record import ModelRecord
from gvm_trainer.checkpoints.parts import Part
from gvm_trainer.checkpoints.room import Sizes, check_room
from gvm_trainer.engine.collective import Collective
from gvm_trainer.factory.training import build_estimator, build_schedule, open_extensions
from gvm_trainer.leader_setup import LeaderSetup
from gvm_trainer.loop import TrainingLoop
from gvm_trainer.method.estimator.weighting import Estimator
from gvm_trainer.method.extension import Extension
from gvm_trainer.peers import Connect, Wake, connect_to_peers
from gvm_trainer.process.termination import as_invalid_input
from gvm_trainer.records.prometheus import LearnerMetrics
from gvm_trainer.records.run_writer import Records
from gvm_trainer.sft.phase import SftPhase
from gvm_trainer.steps.checkpointing import Checkpointer
from gvm_trainer.steps.collapse_guard import CollapseGuard, task_fingerprint
from gvm_trainer.steps.evaluation import Evaluator
from gvm_trainer.steps.update import Updater
from gvm_trainer.weight_sync.colocation import Room, Turns, for_updates, takes_turns, with_gpu_turns
from gvm_trainer.weight_sync.parity import ParityCheck
from gvm_trainer.weight_sync.policy_sync import PolicySync


async def lead(
    job: GVMTrainingJob,
    settings: env.LearnerEnv,
    collective: Collective,
    measures: LearnerMetrics,
    tokenizer: PreTrainedTokenizerBase,
    training: PromptSet,
    held_out: dict[str, PromptSet],
    pins: RunPins,
    connect: Connect = connect_to_peers,
    room: Room | None = None,
) -> None:
    """Rank 0: connect to the servers and the allocator, and run the loop."""
    sets = decided_sets(held_out)
    job = with_value(job, "spec.evaluation.datasets", sets)
    spec = fitted(job.spec, largest_draw(job.spec, training.sizes))
    if pins.answer_words is None:
        parts = [part for prompts in (training, *held_out.values()) for part in by_source(prompts)]
        words = {word for part in parts for word in part.problems.answer_words}
        pins = pins.model_copy(update={"answer_words": tuple(sorted(words))})
    if pins.setting_columns is None:
        sources = [part.problems for part in by_source(training)]
        columns = {source.source: source.setting_columns for source in sources if source.setting_columns}
        pins = pins.model_copy(update={"setting_columns": columns or None})
    records = Records(settings.run_dir, saves_samples=spec.storage.save_samples, sets=sets)  # creates the directory
    wake: Wake = None
    if room and room.sleeping:
        turns = Turns(collective, room.sleeping, timeout_seconds=spec.weight_sync.timeout_seconds)
        collective, wake = with_gpu_turns(collective, turns), turns.servers
    async with AsyncExitStack() as stack:
        peers = await connect(stack, job, settings, end_of_turn(tokenizer, spec.dataset), wake)
        setup = LeaderSetup(
            job=job,
            spec=spec,
            settings=settings,
            pins=pins,
            tokenizer=tokenizer,
            training=training,
            collective=collective,
            peers=peers,
            records=records,
            stack=stack,
        )
        loop, extensions = await _build_loop(setup, held_out, measures)
        async with loop.reporter.reporting():
            for peer in (peers.client, peers.allocator):
                await peer.wait_until_ready(spec.run_policy.startup_deadline_seconds)
            for extension in extensions:
                await extension.start()
            await train_or_try(loop)
            await measures.wait_until_scraped()
        await loop.reporter.succeeded()


async def _build_loop(
    setup: LeaderSetup, held_out: dict[str, PromptSet], measures: LearnerMetrics
) -> tuple[TrainingLoop, list[Extension]]:
    """The loop, and its extensions, which have not been started."""
    spec, collective, client = setup.spec, setup.collective, setup.peers.client
    data = await setup.prepare_run(held_out)
    reward = await setup.open_reward()
    reporter, prices, mirror = await setup.open_reporter(measures)
    if not takes_turns(collective):
        prices = replace(prices, hand_over=0.0)
    if data.warning:
        reporter.warn(data.warning)
    parity = ParityCheck(spec=spec, client=client, collective=collective, metrics=measures, training=setup.training)
    measures.set_initial_values(parity_tolerance=parity.tolerance, num_dropped=setup.training.num_dropped)
    measures.follow_queues(rollout=lambda: client.num_waiting, verifier=lambda: reward.num_waiting)
    text = ResponseText(setup.tokenizer, spec.reward, spec.rollout.stop)
    environment, environment_checksum = await setup.open_environment(text, reward, reporter)
    inputs, input_warnings = await setup.complete_inputs(data, reward, environment_checksum)
    known_rates = await setup.known_rates(reporter)
    estimator = _estimator(setup, prices)
    schedule, schedule_parts = build_schedule(
        spec,
        estimator,
        prices,
        client=client,
        environment=environment,
        allocator=setup.peers.allocator,
        collective=collective,
        reporter=reporter,
        known_rates=known_rates,
    )
    estimator = replace(estimator, strata=schedule.strata)
    extensions = await open_extensions(
        setup.stack,
        spec,
        estimator,
        engine=collective.engine,
        prices=prices,
        tokenizer=setup.tokenizer,
        training=setup.training,
        code_checksum=inputs.code,
        services=setup.services,
        warn=reporter.warn,
    )
    parts: list[Part | None] = [ModelRecord.of(spec.model), data.examples, *schedule_parts, known_rates]
    checkpointer = Checkpointer(
        spec=spec,
        job_file=setup.settings.job_file,
        run_dir=setup.settings.run_dir,
        checkpoints=setup.checkpoints,
        inputs=inputs,
        task=task_fingerprint(spec, inputs.code),
        pins=setup.pins,
        repeats_sft=setup.repeats_sft,
        mirror=mirror,
        records=setup.records,
        reporter=reporter,
        collective=collective,
        allocator=setup.peers.allocator,
        parts=[*filter(None, parts), *(part for extension in extensions for part in extension.parts)],
        tokenizer=setup.tokenizer,
        training=setup.training,
        sft_fingerprints=data.examples.fingerprints if data.examples else (),
    )
    needs_positive_rewards = estimator.advantage.needs_positive_rewards
    reward_watch = RewardWatch(spec, text, needs_positive_rewards=needs_positive_rewards, verifier=reward)
    loop = TrainingLoop(
        spec=spec,
        training=setup.training,
        upcoming=UpcomingPrompts(
            setup.training.prompts,
            spec.algorithm.prompts_per_iteration,
            schedule.anticipated,
            beside_training=spec.algorithm.max_staleness > 0,
        ),
        schedule=schedule,
        reward_watch=reward_watch,
        updater=Updater(
            spec,
            estimator,
            extensions,
            collective=for_updates(collective, spec),
            reporter=reporter,
            parity=parity,
            loss_unit=setup.pins.loss_unit,
        ),
        policy_sync=PolicySync(
            spec=spec, sync=setup.peers.sync, client=client, collective=collective, metrics=measures, parity=parity
        ),
        evaluator=Evaluator(
            spec=spec,
            client=client,
            environment=environment,
            reporter=reporter,
            records=setup.records,
            held_out=data.held_out,
            correctness=reward_watch.correctness,
            code=inputs.code_fingerprint,
        ),
        checkpointer=checkpointer,
        guard=CollapseGuard(spec=spec, checkpointer=checkpointer, reporter=reporter),
        sft=SftPhase(data.examples, collective, reporter) if data.examples else None,
        reporter=reporter,
        warnings=[
            *filter(None, [data.warning]),
            *input_warnings,
            *date_warnings(setup.pins, setup.settings.run_dir),
            *collective.engine.warnings,
            *(data.examples.changes if data.examples else ()),
        ],
    )
    await setup.go_back()
    return loop, extensions


def _estimator(setup: LeaderSetup, prices: Prices) -> Estimator:
    """The job's estimator. Adam remembers the scale of the gradients, so a resumed run keeps its length and unit."""
    with as_invalid_input():
        estimator = build_estimator(setup.spec, prices)
        if setup.checkpoints.next_iteration > 1:
            first = history_to_resume(setup.job, RunDirectory(setup.settings.run_dir)).first_trained
            estimator = replace(estimator, response_length=first.spec.rollout.max_response_tokens)
    if (checkpoint := setup.checkpoints.latest()) is not None:
        setup.pins = with_loss_unit(setup.pins, checkpoint, setup.spec, response_length=estimator.response_length)
    return estimator


async def train_or_try(loop: TrainingLoop) -> None:
    """Run the loop, or a trial with its parts.

    Raises:
        InvalidInputError: there is no such trial, or the run directory belongs to a run that has trained.
        StorageError: the volume cannot hold the run's checkpoints.
    """
    trial = os.environ.get(TRIAL)
    if not trial:
        engine = loop.checkpointer.collective.engine
        sizes = Sizes.of(loop.spec, *engine.num_parameters, is_bfloat16=engine.is_bfloat16)
        await asyncio.to_thread(check_room, loop.spec, sizes, loop.checkpointer.run_dir)
        await loop.run()
        return
    if trial not in get_args(Trial) or loop.checkpointer.checkpoints.latest() is not None:
        run_dir = loop.checkpointer.run_dir
        raise InvalidInputError(
            "", f"{TRIAL} is {trial!r} for {run_dir}, but only gvm probe, doctor and eval set it", "unset it"
        )
    # Imported here, because training does not need their libraries.
    await getattr(import_module(f"gvm_trainer.trials.{trial}"), trial)(loop)
