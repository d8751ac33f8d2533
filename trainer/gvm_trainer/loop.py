"""The training loop on rank 0, from the last checkpoint or the beginning to maxIterations.

The code reads from top to bottom, and other modules do the steps.

An iteration draws samples, trains on them and sends the new policy to the servers. With maxStaleness above 0, the
servers draw the next samples while the learner trains on the current ones, and they only stop to load the new weights.
Above 1, some iterations have no weight sync.
"""

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Coroutine, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from transformers import PreTrainedTokenizerBase

from gvm_api.iteration import EvaluationScore, IterationRecord, Synced
from gvm_api.spec import JobSpec
from gvm_api.summary import RECENT_ITERATIONS
from gvm_trainer import model_files
from gvm_trainer.allocation import AllocatorClient
from gvm_trainer.checkpoints import Checkpoints, LoopState, write_final
from gvm_trainer.e_step import EStep
from gvm_trainer.engine.collective import Collective
from gvm_trainer.evaluation import evaluate
from gvm_trainer.gathered import Gathered
from gvm_trainer.m_step import MStep, Trained
from gvm_trainer.prompts.order import PromptOrder
from gvm_trainer.prompts.prompt_set import PromptSet, remarks
from gvm_trainer.records.iteration_metrics import plan_metrics, replay_metrics, sample_metrics, update_metrics
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.records.run_directory import Records
from gvm_trainer.records.stopwatch import Stopwatch
from gvm_trainer.rewards import Verifier
from gvm_trainer.rewards.verdicts import (
    RewardWatch,
    has_partial_credit,
    negative_fault,
    rejected_remark,
    threshold_remark,
    undeclared_remark,
)
from gvm_trainer.rollouts.client import RolloutClient
from gvm_trainer.samples import Group, Prompt
from gvm_trainer.termination import InvalidInputError
from gvm_trainer.tokenizer import end_of_turn
from gvm_trainer.weight_sync.policy_sync import PolicySync

logger = logging.getLogger(__name__)
T = TypeVar("T")

PROBE_TOKENS = 1024
"""Longest sequence that is compared. Some of vLLM's model runners compute the logits of all scored tokens at once, in
memory that nothing has reserved."""


@dataclass(kw_only=True, slots=True)
class TrainingLoop:
    """The loop and everything it drives."""

    spec: JobSpec
    run_dir: Path
    collective: Collective
    client: RolloutClient
    allocator: AllocatorClient
    verifier: Verifier
    policy_sync: PolicySync
    e_step: EStep
    m_step: MStep
    records: Records
    checkpoints: Checkpoints
    reporter: Reporter
    tokenizer: PreTrainedTokenizerBase
    training: PromptSet
    held_out: dict[str, PromptSet]
    order: PromptOrder = field(init=False)
    data_checksum: str = field(init=False)
    reward_watch: RewardWatch = field(init=False)
    # The state of the run, which every checkpoint contains.
    iteration: int = 0
    samples_total: int = 0
    tokens_total: int = 0
    elapsed_before: float = 0.0
    best_accuracy: float | None = None
    best_iteration: int | None = None
    ahead: Gathered | None = None
    """The next iteration's samples, if they were drawn while the learner trained."""
    served_version: int = 0
    """The iteration whose weights the servers have. At a checkpoint it is the current one."""
    started: float = field(default_factory=time.monotonic)

    def __post_init__(self) -> None:
        self.reward_watch = RewardWatch(self.spec.reward)
        self.data_checksum = self.training.checksum
        self.order = PromptOrder(
            num_prompts=len(self.training.prompts),
            seed=self.spec.algorithm.seed,
            shuffle=self.spec.dataset.shuffle,
        )

    async def run(self) -> None:
        """Train from the last checkpoint, or from the beginning, to maxIterations."""
        async with self.reporter.reporting():
            for other in (self.client, self.allocator):
                await other.wait_until_ready(self.spec.run_policy.startup_deadline_seconds)
            await self._resume_or_begin()
            self.reporter.running(remarks(self.training, self.held_out))
            while self.iteration < self.spec.algorithm.max_iterations:
                await self._iterate()
            self.reporter.stage("saving")
            await self.collective.in_worker(partial(write_final, self.run_dir, self._write_model))
        await self.reporter.succeeded()

    async def _resume_or_begin(self) -> None:
        found = self.checkpoints.latest()
        # A run killed before its first checkpoint left results in the allocator, which will be drawn again.
        await (self._begin() if found is None else self._resume(found))

    async def _begin(self) -> None:
        """Prepare a new run: the servers must already agree with the learner. Then evaluate for the first time."""
        await self.allocator.forget()
        await self.allocator.register(self.spec.allocation, self.spec.algorithm.family)
        self.records.resume(after_iteration=-1)
        self.records.remove_samples(after_iteration=0)
        seconds = Stopwatch()
        with seconds.of("sync"):
            self.reporter.stage("first sync")
            await self._sync()
        scores = await self._evaluate(seconds)
        if scores:
            self.e_step = replace(self.e_step, first_score=next(iter(scores.values())))
        self.reporter.write(self._finished(IterationRecord(iteration=0, step=0, eval=scores), seconds), [])

    async def _resume(self, found: Path) -> None:
        state = await asyncio.to_thread(self.checkpoints.load, found)
        if not self.data_checksum.startswith(state.data_checksum):
            raise InvalidInputError(
                f"spec.dataset.path: the prompts of {self.spec.dataset.path!r} are not those with which this run "
                "started; restore them, or start a new run with --new, or as a job with another name"
            )
        # A lower keepLast has to help before the disk is full again.
        await asyncio.to_thread(self.checkpoints.prune, state.best_iteration)
        self.reporter.stage("resuming")
        await self.collective.call(self.collective.engine.load_state, str(found))
        await self.allocator.restore(state.allocator)
        await self.allocator.register(self.spec.allocation, self.spec.algorithm.family)
        # Iterations after the checkpoint are repeated, but the time they took still counts.
        elapsed = max(state.elapsed_seconds, self.records.elapsed_seconds())
        self.records.resume(after_iteration=state.iteration - 1)
        self.records.write_metrics(state.metrics_line)
        self.records.remove_samples(after_iteration=state.iteration)
        chosen = self.spec.algorithm.replay.responses_per_iteration
        await asyncio.to_thread(
            self.m_step.replay.load, found, reward=self.verifier.checksum, may_begin=chosen is not None
        )
        self.e_step.predictor.load(found)
        self.order = PromptOrder.from_state(state.prompt_order)  # type: ignore[arg-type]  # JSON of an OrderState
        self.iteration, self.elapsed_before = state.iteration, elapsed
        self.samples_total, self.tokens_total = state.samples_total, state.tokens_total
        self.best_accuracy, self.best_iteration = state.best_accuracy, state.best_iteration
        self.ahead = state.ahead
        for line in self.records.newest(RECENT_ITERATIONS):
            self.reporter.show(line)
        if (num_missing := state.iteration + 1 - self.records.num_iterations()) > 0:
            self.reporter.warn(
                f"metrics.jsonl lacks {num_missing} of {state.iteration + 1} iterations, so reports show only the rest"
            )
        self.reporter.stage("sync")
        await self._sync()

    async def _iterate(self) -> None:
        """One iteration: samples, updates, the new policy to the servers, evaluation, records."""
        seconds = Stopwatch()
        gathered = self.ahead or await self._gather(seconds)
        if self._may_sample_ahead():
            trained, self.ahead = await self._learn_while_sampling(gathered, seconds)
        else:
            trained, self.ahead = await self._learn(gathered, seconds), None
        self.iteration += 1
        synced = Synced()
        if self.spec.syncs_after(self.iteration):
            with seconds.of("sync"):
                self.reporter.stage("sync")
                synced = await self._sync(gathered.groups)
        evaluated = await self._evaluate(seconds) if self.spec.evaluates_after(self.iteration) else None
        line = self._line(gathered, trained, synced, evaluated)
        await self._maybe_checkpoint(evaluated, line, seconds)
        lengths = [len(s.completion.token_ids) for s in gathered.samples]
        self.reporter.write(self._finished(line, seconds), lengths)

    async def _gather(self, seconds: Stopwatch) -> Gathered:
        """Draw the iteration's samples from the current policy."""
        gathered = await self.e_step.run(
            self._draw_block(), iteration=self.iteration + 1, policy_version=self.served_version, seconds=seconds
        )
        self._check_reward(gathered)
        return gathered

    async def _learn(self, gathered: Gathered, seconds: Stopwatch) -> Trained:
        """Train on the iteration's samples, and record them."""
        trained = await self.m_step.run(gathered, seconds=seconds)
        with seconds.of("records"):
            self.reporter.stage("records")
            await asyncio.to_thread(self.records.write_samples, gathered.iteration, gathered.groups)
        return trained

    async def _learn_while_sampling(self, gathered: Gathered, seconds: Stopwatch) -> tuple[Trained, Gathered]:
        """Train and send the new weights, while the servers draw the next samples from the policy that they have.

        Everything that sampling needs from the learner and the allocator is read before training begins, and results
        are reported after it has ended. So nothing depends on which of the two finishes first.
        """
        ruled = await self.e_step.prepare(
            self._draw_block(), iteration=gathered.iteration + 1, policy_version=self.served_version, seconds=seconds
        )
        begun = time.perf_counter()
        async with _beside(self.e_step.sample(ruled)) as sampling:
            trained = await self._learn(gathered, seconds)
            learning_seconds = time.perf_counter() - begun
            if self.spec.syncs_after(gathered.iteration):
                with seconds.of("sync"):
                    self.reporter.stage("sync")
                    await self.policy_sync.send_ahead(version=gathered.iteration)
            self.reporter.stage("main")
            with seconds.of("main"):
                following = await sampling
        seconds.hide("main", min(learning_seconds, following.sampling_seconds))
        await self.e_step.observe(ruled, following, seconds=seconds)
        self._check_reward(following)  # before a checkpoint contains unusable samples
        return trained, following

    async def _sync(self, groups: Sequence[Group] = ()) -> Synced:
        synced = await self.policy_sync.push(self._probes(groups), version=self.iteration)
        self.served_version = self.iteration
        return synced

    def _may_sample_ahead(self) -> bool:
        return self.spec.algorithm.max_staleness > 0 and self.iteration + 1 < self.spec.algorithm.max_iterations

    def _draw_block(self) -> list[Prompt]:
        return [self.training.prompts[i] for i in self.order.draw(self.spec.algorithm.prompts_per_iteration)]

    def _check_reward(self, gathered: Gathered) -> None:
        is_ruled = any(group.rule for group in gathered.groups)  # then only outcomes are trained on, and not rewards
        fault = self.reward_watch.fault(gathered.iteration, gathered.samples)
        if fault is None and self.spec.algorithm.name == "maxrl" and not is_ruled:
            fault = negative_fault(gathered.samples)
        if fault:
            self.records.write_samples(gathered.iteration, gathered.groups)
            raise InvalidInputError(fault)
        if gathered.iteration == 1:
            samples, reward = gathered.samples, self.spec.reward
            if remark := (
                threshold_remark(samples, reward)
                or undeclared_remark(samples, reward)
                or rejected_remark(gathered.groups, reward)
            ):
                self.reporter.warn(remark)
        compares = self.spec.algorithm.family == "rloo"
        if gathered.iteration == 1 and compares and is_ruled and has_partial_credit(gathered.samples):
            logger.warning(
                "rewards differ among accepted or among rejected samples, but with allocation.policy %s only the "
                "outcome counts; set policy: uniform to train on the rewards themselves",
                self.spec.allocation.policy,
            )

    def _line(
        self,
        gathered: Gathered,
        trained: Trained,
        synced: Synced,
        evaluated: Mapping[str, EvaluationScore] | None,
    ) -> IterationRecord:
        """The iteration's record for metrics.jsonl. Also updates the run's totals."""
        sampled = sample_metrics(gathered.groups, gathered.sampling_seconds)
        planned = plan_metrics(gathered.plan, gathered.groups, gathered.realised or trained.realised)
        self.samples_total += planned.num_samples
        self.tokens_total += sampled.tokens_generated
        return IterationRecord.of(
            sampled,
            planned,
            replay_metrics(trained.replayed, iteration=self.iteration, replay_size=len(self.m_step.replay)),
            update_metrics(trained.updates, signal=trained.agreement.signal),
            self.reporter.retries(),
            synced,
            iteration=self.iteration,
            step=self.collective.engine.num_updates,
            policy_version=self.iteration,
            staleness=gathered.staleness,
            num_servers=self.client.num_servers,
            num_prompts_dropped=self.training.num_dropped,
            zero_gradient_fraction=trained.num_without / max(trained.num_sampled, 1),
            samples_total=self.samples_total,
            tokens_total=self.tokens_total,
            eval=evaluated,
        )

    def _probes(self, groups: Sequence[Group] = ()) -> list[tuple[int, ...]]:
        """Token sequences for the parity check: this iteration's samples, or else the first prompts."""
        num = self.spec.weight_sync.parity_samples
        # A server draws one more token after the sequence it scores, so leave room for it.
        room = self.spec.dataset.max_prompt_tokens + self.spec.rollout.max_response_tokens - 1
        longest = min(room, PROBE_TOKENS)
        pairs = [(group.prompt, group.samples[0]) for group in groups if group.samples][:num]
        if pairs:
            return [(*prompt.token_ids, *sample.completion.token_ids)[:longest] for prompt, sample in pairs]
        prompts = [prompt.token_ids[:longest] for prompt in self.training.prompts[:num]]
        return [ids if len(ids) > 1 else ids * 2 for ids in prompts]  # log-probabilities begin at the second token

    async def _evaluate(self, seconds: Stopwatch) -> dict[str, EvaluationScore]:
        self.reporter.stage("evaluate")
        with seconds.of("evaluate"):
            return await evaluate(
                self.client,
                self.verifier,
                [(dataset, self.held_out[dataset.name]) for dataset in self.spec.evaluation.datasets],
                max_response_tokens=self.spec.rollout.max_response_tokens,
                seed=self.spec.algorithm.seed,
                on_progress=partial(self.reporter.fraction, "evaluate"),
            )

    async def _maybe_checkpoint(
        self, evaluated: dict[str, EvaluationScore] | None, line: IterationRecord, seconds: Stopwatch
    ) -> None:
        is_best = self._is_best(evaluated)
        if not (is_best or self.spec.checkpoints_after(self.iteration)):
            return
        self.reporter.stage("checkpoint")
        with seconds.of("checkpoint"):
            state = LoopState(
                iteration=self.iteration,
                step=self.collective.engine.num_updates,
                samples_total=self.samples_total,
                tokens_total=self.tokens_total,
                elapsed_seconds=self._elapsed(),
                best_accuracy=self.best_accuracy,
                best_iteration=self.best_iteration,
                prompt_order=dict(self.order.state()),
                data_checksum=self.data_checksum,
                metrics_line=self._finished(line, seconds),
                allocator=await self.allocator.snapshot(),
                ahead=self.ahead,
            )
            await self.collective.in_worker(lambda: self.checkpoints.save(state, self._write_state))

    def _write_state(self, directory: Path) -> None:
        self.collective.gang.call(self.collective.engine, "save_state", str(directory))
        self._write_model(directory / "model")
        if self.spec.replays:
            self.m_step.replay.save(directory, reward=self.verifier.checksum)
        if self.spec.predicts_accept_rates:
            self.e_step.predictor.save(directory)

    def _write_model(self, directory: Path) -> None:
        self.collective.gang.call(self.collective.engine, "save_model", str(directory))
        self.tokenizer.save_pretrained(directory)
        model_files.complete(directory, turn_end=end_of_turn(self.tokenizer, self.spec.dataset))

    def _is_best(self, evaluated: dict[str, EvaluationScore] | None) -> bool:
        accuracy = next(iter(evaluated.values())).accuracy if evaluated else None
        if accuracy is None or (self.best_accuracy is not None and accuracy <= self.best_accuracy):
            return False
        self.best_accuracy, self.best_iteration = accuracy, self.iteration
        return True

    def _finished(self, line: IterationRecord, seconds: Stopwatch) -> IterationRecord:
        idle = {f"idle_{role}": share for role, share in seconds.idle().items()}
        times = {"seconds": seconds.read(), "time": time.time(), "elapsed_seconds": self._elapsed()}
        return line.model_copy(update=idle | times)

    def _elapsed(self) -> float:
        return self.elapsed_before + time.monotonic() - self.started


@asynccontextmanager
async def _beside(work: Coroutine[Any, Any, T]) -> AsyncIterator[asyncio.Task[T]]:
    """Run `work` during the block. It is cancelled if it has not been awaited by the end of the block."""
    task = asyncio.create_task(work)
    try:
        yield task
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
