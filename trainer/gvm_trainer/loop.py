"""The training loop on rank 0, from the last checkpoint or the beginning to maxIterations.

An iteration is *planned* (its prompts and their numbers of samples are chosen), *sampled* (its responses are drawn and
judged), *trained* (the servers get the new weights) and *recorded*. Until it is trained, it is *open*.

`maxStaleness` k allows k + 1 open iterations, so the servers draw later ones while the learner trains the oldest:

    servers   sample 1 | sample 2        | load 1 | sample 3        | load 2 | sample 4
    learner            | train 1, send 1 |        | train 2, send 2 |        | train 3, send 3

It also says whether a sync waits for responses. Up to 1 it does, as above. The weights that draw a sample then do not
depend on which side finishes first, so a run can be repeated exactly. Above 1, the servers load in mid-response, and
none waits for the longest. Iterations are still trained whole and in order, but timing decides which weights draw a
token.

A checkpoint contains the open iterations. A resumed run trains on the sampled ones, and draws the planned ones again.

A request to stop abandons sampling, a sync, an evaluation and an iteration's first update, but lets its later updates
finish. So the weights are those of a whole iteration, and are saved.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import ExitStack, aclosing, closing, suppress
from dataclasses import dataclass

from gvm_api.errors import InvalidInputError, SpecProblem, refusals
from gvm_api.iteration import EvaluationScore, IterationRecord, Synced
from gvm_api.spec import JobSpec
from gvm_api.wire import MOST_OPEN_ITERATIONS
from gvm_host.concurrency import beside
from gvm_runs.figures.cadence import Cadence
from gvm_tasks.datatypes.samples import Group, SampledBatch, SamplingPlan
from gvm_tasks.prompts.prompt_set import PromptSet, remarks
from gvm_tasks.prompts.upcoming import UpcomingPrompts
from gvm_tasks.rewards.watch import RewardWatch
from gvm_trainer.method.schedules.base import Schedule
from gvm_trainer.process import full_collections, stopping
from gvm_trainer.process.stopping import StoppedError, interruptible
from gvm_trainer.records.iteration_metrics import Trained
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.run_state import RunState
from gvm_trainer.sft.phase import VERSION_BEFORE_SFT, SftPhase
from gvm_trainer.steps.checkpointing import Checkpointer
from gvm_trainer.steps.collapse_guard import CollapseGuard
from gvm_trainer.steps.evaluation import Evaluator
from gvm_trainer.steps.reevaluation import Reevaluation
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
    warnings: Sequence[SpecProblem | str] = ()
    """Warnings about the inputs. They are issued when training starts, as the status shows only the latest message."""

    async def run(self) -> None:
        """Train until maxIterations or an early stop, and write the model.

        Raises:
            StoppedError: the process was asked to stop, and has saved what it could.
            InvalidInputError: the reward does not work, or the run cannot learn.
        """
        reevaluation = Reevaluation(
            evaluator=self.evaluator, checkpointer=self.checkpointer, policy_sync=self.policy_sync
        )
        reevaluated = await reevaluation.run()
        state = await self.checkpointer.restore(reevaluated)
        self.reward_watch.correctness.recall(self.reporter.relevant)
        if reevaluated:
            await self._judge_again(state, self.reporter.relevant[-1])
        await self._start(state)
        with stopping.deferred(self.checkpointer.announce_stop):
            with suppress(StoppedError), closing(self.upcoming), ExitStack() as at_end:
                at_end.callback(full_collections.allow)
                async with aclosing(state.open):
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
        """Take the next iteration through all its states."""
        self.reporter.restart_stopwatch()
        batch = await interruptible(self._plan_and_sample(state))
        trained = await self._train(batch)
        if state.open.planned and self.spec.algorithm.sync_waits_for_responses:
            await self._sample_before_sync(state)
        state.count(state.open.sampled.popleft())
        synced = await self._sync_unless_stopped(state, batch)
        scores = await self._evaluate(state) if self.evaluator.is_due(state) else None
        await self._record(state, batch, trained, synced, scores)

    async def _plan_and_sample(self, state: RunState) -> SampledBatch:
        """Open as many iterations as the staleness allows, and return the oldest once it is sampled."""
        algorithm = self.spec.algorithm
        num_open = min(1 + algorithm.max_staleness, MOST_OPEN_ITERATIONS, algorithm.max_iterations - state.iteration)
        state.open.draw(self._draw)  # those of a checkpoint
        while len(state.open) < num_open:
            if state.open.planned and algorithm.sync_waits_for_responses:  # the next plan can learn from its results
                await self._sample(state)
            await self._plan(state)
        if not state.open.sampled:
            await self._sample(state)
        return state.open.sampled[0]

    async def _plan(self, state: RunState) -> None:
        """Open one more iteration."""
        iteration = state.iteration + len(state.open) + 1
        with self.reporter.timed("plan"):
            prompts = await self.upcoming.draw(state.order)
        plan = await self.schedule.plan(
            prompts, iteration=iteration, policy_version=state.iteration, num_pending=state.open.num_pending
        )
        state.open.planned.append(plan)
        state.open.draw(self._draw)
        full_collections.allow()
        # Another thread cannot share the processor of images.
        if iteration < self.spec.algorithm.max_iterations and not self.spec.has_images:
            self.upcoming.begin(state.order)

    async def _draw(self, plan: SamplingPlan) -> SampledBatch:
        with self.reporter.stopwatch.alongside("main"):
            return await self.schedule.sample(plan)

    async def _sample(self, state: RunState, *, stop_abandons: Callable[[], bool] = lambda: True) -> None:
        """Wait for the oldest planned iteration, and count its results."""
        with self.reporter.timed("main"):
            batch = await interruptible(state.open.take_drawn(), when=stop_abandons)
        full_collections.defer()
        state.open.sampled.append(await self._check_reward(await self.schedule.finish(batch)))

    async def _sample_before_sync(self, state: RunState) -> None:
        """Send the new weights while the servers finish the planned iteration with those that they have.

        If a stop abandoned it, the resumed run would draw it from newer weights than this one. Only GPUs do that: their
        samples are not repeatable anyway, and their time is expensive. CPUs finish it, or else save nothing new.
        """
        with self.reporter.timed("sync"), suppress(StoppedError):
            await interruptible(self.policy_sync.send_ahead(version=state.iteration + 1))
        try:
            await self._sample(state, stop_abandons=lambda: self._may_draw_again or bool(self.schedule.client.waiting))
        except StoppedError:
            if not self._may_draw_again:
                raise

    @property
    def _may_draw_again(self) -> bool:
        return self.spec.rollout.resources.num_gpus > 0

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
        task = state.earlier_tasks.pop(state.iteration, self.checkpointer.task)
        line = line.model_copy(update={"rejections": rejections, "task": task})
        if not scores and (self.evaluator.has_other_set(state) or self.guard.wants_evaluation(state, line)):
            line = line.model_copy(update={"eval": await self._evaluate(state)})
        pacing = [*reporter.pacing, reporter.with_times(line, state)]
        cadence = Cadence.measured(self.spec, pacing, writing_seconds=self.checkpointer.saving.seconds)
        is_saved = state.best_iteration == state.iteration or cadence.checkpoints_after(state.iteration)
        line = await self.guard.observe(state, self.reward_watch.correctness.noted_in(line), is_saved=is_saved)
        if failure := self.guard.failure(state, line):  # without a checkpoint, so that a restart cannot succeed
            await self.checkpointer.saving.finish()
        elif is_saved or self._ends_early(state, line):
            with reporter.timed("checkpoint"):
                await self.checkpointer.save(state, reporter.with_times(line, state))
        else:
            await self.checkpointer.remember(state, reporter.with_times(line, state))
        reporter.write(reporter.with_times(line, state), [rollout.num_generated for rollout in batch.rollouts])
        if failure:
            raise failure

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
            await self._judge_again(state, self.reporter.relevant[-1].model_copy(update={"eval": scores}))

    async def _judge_again(self, state: RunState, line: IterationRecord) -> None:
        """Replace the newest record of a resumed run by this one, with the verdict that follows from new scores."""
        line = await self.guard.observe(state, self.reward_watch.correctness.noted_in(line))
        self.reporter.add_scores(line)
        await self.checkpointer.prune(state)

    def _ends_early(self, state: RunState, *unwritten: IterationRecord) -> bool:
        return self.guard.verdict(state, *unwritten).ends_run or bool(self.evaluator.early_stop_message(state))

    def _continues(self, state: RunState) -> bool:
        is_last = state.iteration >= self.spec.algorithm.max_iterations
        return not (is_last or self._ends_early(state) or stopping.is_requested())
