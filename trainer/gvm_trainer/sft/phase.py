"""The supervised steps on rank 0, with their progress and checkpoints.

Their checkpoint is that of iteration 0, which each later one replaces. Its record says how many steps it has.
"""

import asyncio
import math
import time
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass

from gvm_api.errors import InvalidInputError
from gvm_api.iteration import SftRecord
from gvm_host.concurrency import beside
from gvm_tasks.datatypes.samples import TokenSequence
from gvm_trainer.engine.collective import Collective
from gvm_trainer.process import stopping
from gvm_trainer.process.termination import as_invalid_input
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.rollouts.messages import UNSYNCED
from gvm_trainer.run_state import RunState
from gvm_trainer.sft.examples import Examples
from gvm_trainer.steps.checkpointing import Checkpointer
from gvm_trainer.steps.evaluation import Evaluator

VERSION_BEFORE_SFT = UNSYNCED - 1
"""The policy version until the last step. A server that misses the sync after it must not pass for version 0."""
CHECKPOINT_SECONDS = 30.0
"""The shortest time between checkpoints."""
_TRAINING_PER_SAVING = 10
"""After a checkpoint, training goes on for at least this many times as long as it took."""


@dataclass(frozen=True, slots=True)
class SftPhase:
    """Trains on a job's examples."""

    examples: Examples
    collective: Collective
    reporter: Reporter

    async def run(self, state: RunState, evaluator: Evaluator, checkpointer: Checkpointer) -> None:
        """Evaluate the initial model unless the run has resumed, take the remaining steps, and save the result.

        Raises:
            StoppedError: the process was asked to stop, and has saved its last step.
        """
        if state.sft is None:
            scores = await evaluator.run(None) if evaluator.spec.evaluation.before_training else {}
            state.sft = self.new_record().model_copy(update={"eval_before": scores})
        due = time.monotonic() + CHECKPOINT_SECONDS
        with stopping.deferred(checkpointer.announce_stop):
            async for record in self.steps(state.sft):
                state.sft, begun = record, time.monotonic()
                if record.is_finished or stopping.is_requested() or begun >= due:
                    await checkpointer.save_sft(state)
                    now = time.monotonic()
                    due = now + max(CHECKPOINT_SECONDS, _TRAINING_PER_SAVING * (now - begun))
                    if stopping.is_requested():
                        await checkpointer.save_on_stop()
                        raise stopping.StoppedError
                checkpointer.check()

    def new_record(self) -> SftRecord:
        """The record before the first step."""
        return SftRecord(max_steps=self.examples.sft.steps, num_examples=len(self.examples.used))

    async def steps(self, record: SftRecord) -> AsyncIterator[SftRecord]:
        """Take the steps that `record` lacks, and yield it after each.

        Raises:
            InvalidInputError: a loss or a gradient is not finite.
        """
        engine, rate = self.collective.engine, self.examples.sft.learning_rate
        self.reporter.sft_step(record, seconds=0.0)
        batches = self.examples.batches(after_step=record.step)
        batch = await _next_batch(batches)
        while batch:
            begun = time.perf_counter()
            async with beside(_next_batch(batches)) as tokenising:
                loss, grad_norm = await self.collective.call(engine.sft_update, batch, rate)
                batch = await tokenising
            if not math.isfinite(loss + grad_norm):
                raise InvalidInputError(
                    "spec.sft.learningRate",
                    f"at {rate:g}, step {record.step + 1} has loss {loss:g} and gradient norm {grad_norm:g}",
                    "start a new run with a lower one, or with model.dtype float32",
                )
            seconds = time.perf_counter() - begun
            record = record.after_step(loss=loss, seconds=seconds)
            if record.is_finished:
                await self.collective.call(engine.finish_sft)
            self.reporter.sft_step(record, seconds=seconds)
            yield record


async def _next_batch(batches: Iterator[list[TokenSequence]]) -> list[TokenSequence]:
    """Empty after the last one."""
    with as_invalid_input():
        return await asyncio.to_thread(lambda: next(batches, []))
