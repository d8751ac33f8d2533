"""One rank of the learner, from its environment to its end. Rank 0 runs the loop, and the others follow its calls.

This module connects the parts of a run. `loop` decides what an iteration does.
"""

import asyncio
import gc
import logging
import os
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass

import torch
from transformers import PreTrainedTokenizerBase

from gvm_api import env
from gvm_api.spec import GVMTrainingJob, JobSpec, LearnerSpec
from gvm_trainer.allocation.client import AllocatorClient
from gvm_trainer.checkpointing import Checkpointer
from gvm_trainer.checkpoints import Checkpoints
from gvm_trainer.colocation import Turns, in_turn, put_to_sleep
from gvm_trainer.engine.collective import Collective, open_collective
from gvm_trainer.engine.engine import Engine
from gvm_trainer.engine.gang import Gang
from gvm_trainer.engine.model_check import check_model
from gvm_trainer.environments.single_turn import SingleTurn
from gvm_trainer.evaluation import Evaluator
from gvm_trainer.loop import TrainingLoop
from gvm_trainer.prompts.prompt_set import PromptSet, check_tokens, load_prompts
from gvm_trainer.records import prometheus
from gvm_trainer.records.prometheus import LearnerMetrics
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.records.run_directory import Records, job_to_run
from gvm_trainer.records.trackers import open_trackers
from gvm_trainer.rewards import Verifier
from gvm_trainer.rewards.pool import PoolReward
from gvm_trainer.rewards.response_text import ResponseText
from gvm_trainer.rewards.watch import RewardWatch
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.schedules.choice import SCHEDULES
from gvm_trainer.termination import as_invalid_input, termination_message
from gvm_trainer.tokenizer import end_of_turn, load_tokenizer
from gvm_trainer.update import Updater, estimator_of
from gvm_trainer.weight_sync import WeightSync
from gvm_trainer.weight_sync.choice import weight_sync
from gvm_trainer.weight_sync.policy_sync import PolicySync

logger = logging.getLogger(__name__)


def main() -> None:
    """Run one rank, and record how it ends."""
    with termination_message():
        _run()


def _run() -> None:
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    for client in ("httpx", "httpx2"):  # they would log every request for samples, and to the model hub
        logging.getLogger(client).setLevel(logging.WARNING)
    settings = env.learner_env()
    job = job_to_run(settings.job_file, settings.run_dir)
    with as_invalid_input():
        check_model(job.spec)
    check_gpus(job.spec.learner)
    gang = Gang(collective_timeout_seconds=job.spec.learner.collective_timeout_seconds)
    measures = LearnerMetrics(job) if gang.is_leader else None
    stop_serving = _serve(measures, settings) if measures else None
    if job.spec.rollout.colocate:
        _clear_gpus(gang, job.spec, settings)
    with as_invalid_input():
        tokenizer = load_tokenizer(job.spec.model)
        training, held_out = load_prompts(job.spec, tokenizer) if gang.is_leader else (None, {})
        engine = Engine(job.spec, gang)
        if training is not None:
            num_vocab = engine.policy.model.config.get_text_config().vocab_size
            check_tokens([training, *held_out.values()], tokenizer, num_vocab=num_vocab)
    # Modules, model and prompts stay until the end. Every full collection would stop all threads to look at them.
    gc.collect()
    gc.freeze()
    if training is None or measures is None:
        gang.follow(engine)
    else:
        with open_collective(gang, engine) as collective:
            asyncio.run(lead(job, settings, collective, measures, tokenizer, training, held_out))
        gang.dismiss()
    gang.close()
    if stop_serving is not None:
        stop_serving()


def check_gpus(learner: LearnerSpec) -> None:
    """Check that torch can use the GPUs that Kubernetes gave this pod. Otherwise it would train on the CPU.

    Raises:
        RuntimeError: it cannot. Another node's driver may work, so this is no invalid input.
    """
    if "JOB_COMPLETION_INDEX" not in os.environ or not learner.resources.num_gpus or torch.cuda.is_available():
        return
    try:
        torch.cuda.init()  # type: ignore[no-untyped-call]
        reason = "it finds none"
    except (RuntimeError, AssertionError) as error:
        reason = " ".join(str(error).split())
    raise RuntimeError(
        f"this pod has {learner.resources.num_gpus} GPUs (spec.learner.resources), but torch cannot use them: "
        f"{reason}; check the node's driver, and that the learner's image is built for it"
    )


@dataclass(frozen=True, kw_only=True, slots=True)
class Peers:
    """The services that rank 0 talks to."""

    client: RolloutClient
    allocator: AllocatorClient
    sync: WeightSync


Connect = Callable[[AsyncExitStack, GVMTrainingJob, env.LearnerEnv, PreTrainedTokenizerBase], Awaitable[Peers]]
"""Connects to the services for as long as the stack is open."""


async def over_the_network(
    stack: AsyncExitStack, job: GVMTrainingJob, settings: env.LearnerEnv, tokenizer: PreTrainedTokenizerBase
) -> Peers:
    """Connect to the servers and the allocator at the addresses in the environment."""
    spec = job.spec
    sync = weight_sync(spec.weight_sync, settings)
    turn_end = end_of_turn(tokenizer, spec.dataset)
    stack.callback(sync.close)
    client = await stack.enter_async_context(
        RolloutClient(
            settings.rollout_urls,
            max_tokens=spec.rollout.max_response_tokens,
            temperature=spec.rollout.temperature,
            top_p=spec.rollout.top_p,
            concurrency=spec.rollout.concurrency * spec.rollout.data_parallel_size,
            timeout_seconds=spec.rollout.request_timeout_seconds,
            retries=spec.rollout.request_retries,
            stop_token_ids=() if turn_end is None else (turn_end,),
            on_stale=sync.restore,
        )
    )
    allocator = await stack.enter_async_context(
        AllocatorClient(
            settings.allocator_url,
            job=job.metadata.name,
            token=settings.allocator_token,
            timeout_seconds=spec.allocator.request_timeout_seconds,
        )
    )
    return Peers(client=client, allocator=allocator, sync=sync)


async def lead(
    job: GVMTrainingJob,
    settings: env.LearnerEnv,
    collective: Collective,
    measures: LearnerMetrics,
    tokenizer: PreTrainedTokenizerBase,
    training: PromptSet,
    held_out: dict[str, PromptSet],
    connect: Connect = over_the_network,
) -> None:
    """Rank 0: connect to the servers and the allocator, and run the loop."""
    spec = job.spec
    records = Records(settings.run_dir, saves_samples=spec.storage.save_samples)
    checkpoints = Checkpoints(settings.run_dir, keep_last=spec.storage.keep_last, keep_best=spec.storage.keep_best)
    damaged = checkpoints.set_damaged_aside()
    async with AsyncExitStack() as stack:
        with as_invalid_input():
            reward = PoolReward(stack.enter_context(Verifier(spec.reward)))
            trackers = open_trackers(job, settings.run_dir, first_iteration=checkpoints.next_iteration)
        stack.callback(trackers.close)
        peers = await connect(stack, job, settings, tokenizer)
        client, allocator = peers.client, peers.allocator
        if spec.rollout.colocate:
            turns = Turns(collective, settings.rollout_urls, timeout_seconds=spec.weight_sync.timeout_seconds)
            collective, client.before_use = in_turn(collective, turns), turns.servers
        policy_sync = PolicySync(spec=spec, sync=peers.sync, client=client, collective=collective, metrics=measures)
        measures.begun(parity_tolerance=policy_sync.tolerance, num_dropped=training.num_dropped)
        measures.follow_queues(rollout=lambda: client.num_waiting, verifier=lambda: reward.num_waiting)
        reporter = Reporter(
            max_iterations=spec.algorithm.max_iterations,
            learner_id=settings.learner_id,
            allocator=allocator,
            client=client,
            records=records,
            metrics=measures,
            trackers=trackers,
        )
        if damaged:
            reporter.warn(damaged)
        text = ResponseText(tokenizer, spec.reward)
        environment = SingleTurn(text, reward)
        schedule = SCHEDULES[spec.allocation.schedule](
            spec=spec,
            client=client,
            environment=environment,
            allocator=allocator,
            collective=collective,
            reporter=reporter,
        )
        estimator = estimator_of(spec, schedule.strata)
        updater = Updater(spec, estimator, collective=collective, allocator=allocator, reporter=reporter)
        loop = TrainingLoop(
            spec=spec,
            training=training,
            schedule=schedule,
            reward_watch=RewardWatch(
                spec, text, settings.run_dir, needs_positive_rewards=estimator.advantage.needs_positive_rewards
            ),
            updater=updater,
            policy_sync=policy_sync,
            evaluator=Evaluator(
                spec=spec, client=client, environment=environment, reporter=reporter, held_out=held_out
            ),
            checkpointer=Checkpointer(
                spec=spec,
                job_file=settings.job_file,
                run_dir=settings.run_dir,
                checkpoints=checkpoints,
                records=records,
                reporter=reporter,
                collective=collective,
                allocator=allocator,
                schedule=schedule,
                replay=updater.replay,
                reward_checksum=reward.checksum,
                tokenizer=tokenizer,
                training=training,
            ),
            reporter=reporter,
        )
        async with reporter.reporting():
            for peer in (client, allocator):
                await peer.wait_until_ready(spec.run_policy.startup_deadline_seconds)
            await loop.run()
        await reporter.succeeded()


def _clear_gpus(gang: Gang, spec: JobSpec, settings: env.LearnerEnv) -> None:
    """Wait for the servers, which load first, and make them free the GPUs for this gang."""
    if gang.is_leader:
        asyncio.run(
            put_to_sleep(
                settings.rollout_urls,
                startup_seconds=spec.run_policy.startup_deadline_seconds,
                timeout_seconds=spec.weight_sync.timeout_seconds,
            )
        )
    gang.wait()


def _serve(measures: LearnerMetrics, settings: env.LearnerEnv) -> prometheus.Stop | None:
    try:
        return prometheus.serve(measures.registry, host=settings.host, port=settings.port)
    except OSError as error:
        logger.warning("/metrics is not available: %s:%d is in use (%s)", settings.host, settings.port, error)
        return None
