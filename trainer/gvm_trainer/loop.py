"""The training loop on rank 0, from the last checkpoint or the beginning to maxIterations.

An iteration draws rollouts, trains on them and sends the new policy to the servers. With maxStaleness 1, the
servers draw the next rollouts while the learner trains on the current ones, and they only stop to load the new weights.

    servers   sample 1 | sample 2        | load 1 | sample 3        | load 2 | sample 4
    learner            | train 1, send 1 |        | train 2, send 2 |        | train 3, send 3

The servers load at these fixed points, so the weights that draw a sample do not depend on which side finishes first.
A checkpoint also contains the next iteration's samples, because the ledger has counted them.

With maxStaleness k above 1, the k iterations after the current one are open too, and the servers load in mid-response,
so that none waits for the longest response. Iterations are still trained whole and in order, but timing decides which
weights draw a token. A checkpoint contains the open plans, which the ledger has not counted, and they are drawn again.

A request to stop abandons sampling, a sync, an evaluation and an iteration's first update, but lets its later updates
finish. So the weights are those of a whole iteration, and are saved.
"""

import asyncio
from collections.abc import Sequence
from contextlib import ExitStack, aclosing, closing, suppress
from dataclasses import dataclass, field
from functools import partial

from gvm_api.errors import InvalidInputError, refusals
from gvm_api.iteration import EvaluationScore, IterationRecord, Synced
from gvm_api.spec import JobSpec
from gvm_api.wire import MOST_OPEN_ITERATIONS
from gvm_host.concurrency import beside
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import Group, SampledBatch
from gvm_tasks.prompts.mixture import prompt_order
from gvm_tasks.prompts.prompt_set import PromptSet, remarks
from gvm_tasks.prompts.upcoming import UpcomingPrompts
from gvm_tasks.rewards.watch import RewardWatch
from gvm_trainer.method.schedules.base import SamplingPlan, Schedule
from gvm_trainer.method.schedules.open_iterations import OpenIterations, without_rollouts
from gvm_trainer.process import full_collections, stopping
from gvm_trainer.process.stopping import StoppedError, interruptible
from gvm_trainer.records.iteration_metrics import Trained
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.run_state import RunState
from gvm_trainer.sft.phase import VERSION_BEFORE_SFT, SftPhase
from gvm_trainer.steps.checkpointing import Checkpointer
from gvm_trainer.steps.collapse_guard import CollapseGuard
from gvm_trainer.steps.evaluation import Evaluator
from gvm_trainer.steps.update import Updater
from gvm_trainer.weight_sync.policy_sync import PolicySync


@dataclass(frozen=True, kw_only=True, slots=True)
class TrainingLoop:
    """The loop and the parts that it drives."""

    spec: JobSpec
    training: PromptSet
    upcoming: UpcomingPrompts
    schedule: Schedule
    reward_watch: RewardWatch
    updater: Updater
    policy_sync: PolicySync
    evaluator: Evaluator
    checkpointer: Checkpointer
    guard: CollapseGuard
    reporter: Reporter
    sft: SftPhase | None = None
    warnings: Sequence[str] = ()
    """Warnings about the inputs. They are issued when training starts, as the status shows only the latest message."""
    open: OpenIterations = field(default_factory=OpenIterations)

    async def run(self) -> None:
        """Train until maxIterations or an early stop, and write the model.

        Raises:
            StoppedError: the process was asked to stop, and has saved what it could.
            InvalidInputError: the reward does not work, or the run cannot learn.
        """
        state = await self.checkpointer.restore()
        self.reward_watch.correctness.recall(self.reporter.relevant)
        await self._start(state)
        with stopping.deferred(self.checkpointer.announce_stop):
            with suppress(StoppedError), closing(self.upcoming), ExitStack() as at_end:
                at_end.callback(full_collections.allow)
                async with aclosing(self.open):
                    while self._continues(state):
                        await self._iterate(state)
                        self.checkpointer.check()
            self.reporter.stage("saving")
            await self.checkpointer.saving.finish()
            if stopping.is_requested():
                await self.checkpointer.save_on_stop()
                raise StoppedError
        await self.checkpointer.save_final(state.iteration)
        if message := self.guard.stop_message(state) or self.evaluator.early_stop_message(state):
            self.reporter.conclude(message)

    async def _iterate(self, state: RunState) -> None:
        """Sample, train, sync, evaluate and record."""
        algorithm = self.spec.algorithm
        self.reporter.restart_stopwatch()
        if algorithm.max_staleness > 1:
            await interruptible(self._plan_ahead(state))
        batch = await interruptible(self._sample(state)) if state.ahead is None else state.ahead
        if algorithm.max_staleness == 1 and batch.iteration < algorithm.max_iterations:
            trained, state.ahead = await self._train_while_sampling(state, batch)
        else:
            trained, state.ahead = await self._train(batch), None
        state.count(batch)
        synced = await self._sync_unless_stopped(state, batch)
        scores = await self._evaluate(state) if self.spec.evaluates_after(state.iteration) else None
        await self._record(state, batch, trained, synced, scores)

    async def _plan_ahead(self, state: RunState) -> None:
        """Open the iterations that the weights on the servers are recent enough for."""
        algorithm = self.spec.algorithm
        last = min(state.iteration + min(1 + algorithm.max_staleness, MOST_OPEN_ITERATIONS), algorithm.max_iterations)
        self.open.begin(self._draw, state.planned)
        for iteration in range(state.iteration + bool(state.ahead) + len(state.planned) + 1, last + 1):
            plan = await self.schedule.plan(
                await self._next_prompts(state),
                iteration=iteration,
                policy_version=state.iteration,
                num_pending=sum(group.planned_size for batch in state.planned for group in batch.groups),
            )
            state.planned.append(without_rollouts(plan, self.upcoming.drawn))
            self.open.begin(self._draw, state.planned)
            self._work_beside_sampling(state, iteration=iteration + 1)

    async def _draw(self, plan: SamplingPlan) -> SampledBatch:
        with self.reporter.stopwatch.alongside("main"):
            return await self.schedule.sample(plan)

    async def _sample(self, state: RunState) -> SampledBatch:
        if state.planned:
            with self.reporter.timed("main"):
                batch = await self.open.take_oldest()
            del state.planned[0]
            batch = await self.schedule.finish(batch)
        else:
            batch = await self.schedule.run(
                await self._next_prompts(state),
                iteration=state.iteration + 1,
                policy_version=state.iteration,
                after_plan=partial(self._work_beside_sampling, state, iteration=state.iteration + 2),
            )
        full_collections.defer()
        return await self._check_reward(batch)

    async def _train(self, batch: SampledBatch) -> Trained:
        async with beside(self.reporter.record_samples(self.reward_watch.reported(batch))) as recording:
            trained = await self.updater.run(batch, may_stop=True)
            with self.reporter.timed("records"):
                await recording
        return trained

    async def _sync_unless_stopped(self, state: RunState, batch: SampledBatch) -> Synced:
        with suppress(StoppedError), self.reporter.timed("sync"):  # a resumed run begins with a sync
            return await interruptible(self.sync(state, batch.groups))
        return Synced()

    async def sync(self, state: RunState, groups: Sequence[Group] = (), *, version: int | None = None) -> Synced:
        """Load the policy of `state` into the servers, and check that they have it."""
        return await self.policy_sync.push(groups, version=state.iteration if version is None else version)

    async def _evaluate(self, state: RunState) -> dict[str, EvaluationScore] | None:
        try:
            scores = await interruptible(self.evaluator.run(state.iteration))
        except StoppedError:  # at once if the sync was abandoned; a resumed run makes up for it
            return None
        if scores:
            state.note_scores(scores, self.spec.evaluation)
        return scores

    async def _record(
        self,
        state: RunState,
        batch: SampledBatch,
        trained: Trained,
        synced: Synced,
        scores: dict[str, EvaluationScore] | None,
    ) -> None:
        """Write the iteration's metrics, and a checkpoint if one is due."""
        reporter, batch = self.reporter, self.reward_watch.reported(batch)
        line = reporter.record(state, batch, trained, synced, scores, num_dropped=self.training.num_dropped)
        rejections = await asyncio.to_thread(self.reward_watch.rejections, batch)
        line = line.model_copy(update={"rejections": rejections, "task": self.guard.task})
        if not scores and self.guard.wants_evaluation(state, line):
            line = line.model_copy(update={"eval": await self._evaluate(state)})
        line = await self.guard.observe(state, self.reward_watch.correctness.noted_in(line))
        is_best = state.best_iteration == state.iteration
        if failure := self.guard.failure(state, line):  # without a checkpoint, so that a restart cannot succeed
            await self.checkpointer.saving.finish()
        elif is_best or self.spec.checkpoints_after(state.iteration) or self._ends_early(state, line):
            with reporter.timed("checkpoint"):
                await self.checkpointer.save(state, reporter.with_times(line, state))
        else:
            await self.checkpointer.remember(state, reporter.with_times(line, state))
        reporter.write(reporter.with_times(line, state), [rollout.num_generated for rollout in batch.rollouts])
        if failure:
            raise failure

    async def _next_prompts(self, state: RunState) -> list[Prompt]:
        with self.reporter.timed("plan"):
            return await self.upcoming.draw(state.order)

    def _work_beside_sampling(self, state: RunState, *, iteration: int) -> None:
        """Prepare this iteration's prompts, but not with images, whose processor another thread cannot share."""
        full_collections.allow()
        if iteration <= self.spec.algorithm.max_iterations and not self.spec.has_images:
            self.upcoming.begin(state.order)

    async def _check_reward(self, batch: SampledBatch) -> SampledBatch:
        """End the run if the reward does not work, before a checkpoint contains unusable rollouts."""
        if fault := self.reward_watch.fault(batch):
            await self.reporter.record_samples(batch)
            raise InvalidInputError("", fault)
        if error := await self.reward_watch.refusal(batch):
            raise InvalidInputError.wrapping(error)
        self.reward_watch.correctness.observe(batch.groups)
        if notes := self.reward_watch.remarks(batch):
            self.reporter.warn("; ".join(notes))
        return batch

    async def _start(self, state: RunState) -> None:
        """Give the servers the policy, finish `sft`, and evaluate if the run is new or was stopped doing so."""
        of_data = remarks(self.training, self.evaluator.held_out)
        sft = None if state.iteration or (state.sft and state.sft.is_finished) else self.sft
        of_examples = sft.examples.warnings if sft else ()
        if not (state.iteration or state.sft) and (faults := refusals([*of_data, *of_examples])):
            raise InvalidInputError.wrapping(faults[0])
        self.reporter.restart_stopwatch()
        with self.reporter.timed("sync", shown_as="sync" if state.iteration else "first sync"):
            await self.sync(state, version=VERSION_BEFORE_SFT if sft else None)
        self.reporter.running([*self.warnings, *self.policy_sync.warnings, *of_examples, *of_data])
        if sft is not None:
            await sft.run(state, self.evaluator, self.checkpointer)
            self.policy_sync.forget_served()
            self.reporter.restart_stopwatch()
            with self.reporter.timed("sync"):
                await self.sync(state)
        elif state.sft is not None:
            self.reporter.sft_step(state.sft, seconds=0.0)
        if state.iteration == 0:
            scores = await self.evaluator.run(0) if self.spec.evaluation.before_training else {}
            line = IterationRecord.of(iteration=0, step=0, eval=scores, **({"sft": state.sft} if state.sft else {}))
            if scores:
                state.note_scores(scores, self.spec.evaluation)
            self.reporter.write(self.reporter.with_times(self.reward_watch.correctness.noted_in(line), state), [])
        elif self.evaluator.is_overdue(state) or self.guard.wants_evaluation(state):
            scores = await self.evaluator.run(state.iteration)
            state.note_scores(scores, self.spec.evaluation)
            line = self.reward_watch.correctness.noted_in(
                self.reporter.relevant[-1].model_copy(update={"eval": scores})
            )
            self.reporter.add_scores(await self.guard.observe(state, line))
            await self.checkpointer.prune(state)

    def _ends_early(self, state: RunState, *unwritten: IterationRecord) -> bool:
        return self.guard.verdict(state, *unwritten).ends_run or bool(self.evaluator.early_stop_message(state))

    def _continues(self, state: RunState) -> bool:
        is_last = state.iteration >= self.spec.algorithm.max_iterations
        return not (is_last or self._ends_early(state) or stopping.is_requested())

    async def _train_while_sampling(self, state: RunState, batch: SampledBatch) -> tuple[Trained, SampledBatch | None]:
        """Train and send the new weights, while the servers draw the next rollouts from the policy that they have.

        Everything that sampling needs from the learner and the allocator is read before training begins, and results
        are reported after it has ended. So nothing depends on which of the two finishes first. The next rollouts
        are None if a stop has abandoned them.
        """
        order_before, prompts = dict(state.order.state()), await self._next_prompts(state)
        planning = self.schedule.plan(prompts, iteration=batch.iteration + 1, policy_version=state.iteration)
        plan = await interruptible(planning)
        self._work_beside_sampling(state, iteration=batch.iteration + 2)
        async with beside(self._draw(plan)) as sampling:
            trained = await self._train(batch)
            with self.reporter.timed("sync"), suppress(StoppedError):
                await interruptible(self.policy_sync.send_ahead(version=batch.iteration))
            try:
                with self.reporter.timed("main"):
                    next_batch = await interruptible(sampling, when=self._stop_abandons_samples)
            except StoppedError:
                if not self._may_resample():
                    raise
                state.order = prompt_order(self.spec, self.training.sizes, order_before, self.training.removed)
                return trained, None
        full_collections.defer()
        return trained, await self._check_reward(await self.schedule.finish(next_batch))

    def _may_resample(self) -> bool:
        """Whether a stop may save an iteration although the resumed run will sample from newer weights than this one.

        Only with GPUs, whose samples are not repeatable anyway, and whose time is expensive.
        """
        return self.spec.rollout.resources.num_gpus > 0

    def _stop_abandons_samples(self) -> bool:
        """Whether a stop gives up the samples drawn ahead: they can be drawn again, or the servers are gone."""
        return self._may_resample() or self.schedule.client.waiting is not None
