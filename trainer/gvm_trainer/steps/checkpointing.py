"""Collects the state of all parts of a run into a checkpoint, and gives it back to them when the run resumes."""

import asyncio
import logging
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from transformers import PreTrainedTokenizerBase

from gvm_api.errors import InvalidInputError
from gvm_api.iteration import IterationRecord
from gvm_api.spec import JobSpec
from gvm_api.wire import Snapshot
from gvm_host.model_fingerprint import weights_fingerprint
from gvm_runs.directory import RunDirectory
from gvm_runs.disk.checksums import Sums
from gvm_runs.figures.summary import UNMOVED
from gvm_runs.figures.variance import RECENT_ITERATIONS
from gvm_runs.inputs import ModelOrigin, RunInputs
from gvm_runs.models import RunModels
from gvm_runs.pins import RunPins
from gvm_runs.verdicts.good_models import GoodModels
from gvm_tasks.prompts.lazy_prompts import prompts_with_ids
from gvm_tasks.prompts.mixture import prompt_order
from gvm_tasks.prompts.prompt_set import PromptSet, other_prompts
from gvm_tasks.prompts.tokenizer import end_of_turn
from gvm_trainer.allocation.client import AllocatorClient
from gvm_trainer.checkpoints import Checkpoints, LoopState, model_files, write_final
from gvm_trainer.checkpoints.background import BackgroundSave
from gvm_trainer.checkpoints.migrations.checksums import damage
from gvm_trainer.checkpoints.mirror.uploading import Uploader
from gvm_trainer.checkpoints.parts import Part, copy_parts, save_parts
from gvm_trainer.checkpoints.saved_batch import SavedPlan
from gvm_trainer.engine.collective import Collective
from gvm_trainer.engine.state.reference import has_reference
from gvm_trainer.open_iterations import OpenIterations
from gvm_trainer.process import stopping
from gvm_trainer.process.termination import as_invalid_input
from gvm_trainer.records.inputs import training_fingerprints, write_inputs, write_rows
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.records.run_writer import Evaluation, Records, job_to_run
from gvm_trainer.run_state import RunState

logger = logging.getLogger(__name__)


@dataclass(kw_only=True, slots=True)
class Checkpointer:
    """Begins, saves and resumes a run."""

    spec: JobSpec
    job_file: Path
    run_dir: Path
    checkpoints: Checkpoints
    records: Records
    reporter: Reporter
    collective: Collective
    allocator: AllocatorClient
    tokenizer: PreTrainedTokenizerBase
    training: PromptSet
    inputs: RunInputs
    task: str
    """See `IterationRecord.task`."""
    pins: RunPins
    mirror: Uploader | None
    parts: Sequence[Part]
    """All that the run has learned, besides the policy and the allocator's estimates."""
    sft_fingerprints: Sequence[int] = ()
    """See `Examples.fingerprints`."""
    repeats_sft: bool = False
    """Whether the run begins again, although it has a checkpoint from `sft`."""
    saving: BackgroundSave = field(default_factory=BackgroundSave)
    started: float = field(default_factory=time.monotonic)
    """Waiting for the servers counts as time of the run, because the learner holds its GPUs meanwhile."""
    _unsaved: tuple[LoopState, Callable[[Path], None]] | None = None
    """The last finished iteration if it has no checkpoint, and a function that writes the parts as they were then."""

    async def restore(self, reevaluated: Mapping[int, Evaluation]) -> RunState:
        """Put everything into the state of the last checkpoint, or of the beginning if there is none.

        `reevaluated` has new evaluations of the run's models by iteration, which replace those in the records.

        Raises:
            InvalidInputError: the checkpoint cannot be used. The records and the job file are unchanged then.
        """
        checkpoint = None if self.repeats_sft else self.checkpoints.latest()
        if self.repeats_sft:
            self._keep_job(0)
        state = await (self._begin_run() if checkpoint is None else self._resume(checkpoint, reevaluated))
        run, trained = RunDirectory(self.run_dir), [*self.training.fingerprints, *self.sft_fingerprints]
        if checkpoint and self.spec.sft and (recorded := training_fingerprints(run)) is not None:
            trained = sorted({*trained, *recorded.tolist()})  # the checkpoint may name no examples
        await asyncio.to_thread(write_inputs, run, self.inputs, trained)
        await asyncio.to_thread(write_rows, run, self.inputs, self.training)
        self._wake_mirror()
        return state

    async def save(self, state: RunState, line: IterationRecord) -> None:
        """Begin a checkpoint after the iteration whose record is `line`. A stop leaves it to `save_on_stop`."""
        try:
            snapshot = await stopping.interruptible(self.allocator.snapshot())
        except stopping.StoppedError:
            await self.remember(state, line)
        else:
            self.allocator.journal.clear()
            await self._start_save(self._loop_state(state, line, snapshot), partial(save_parts, self.parts))

    async def save_sft(self, state: RunState) -> None:
        """Write the checkpoint of iteration 0. Needs no allocator or servers, because nothing has been sampled."""
        line = IterationRecord(iteration=0, sft=state.sft)
        self.reporter.stage("checkpoint")
        await self._start_save(self._loop_state(state, line), partial(save_parts, self.parts))
        await self.saving.finish()

    async def remember(self, state: RunState, line: IterationRecord) -> None:
        """Copy what planning and sampling will change, so that `save_on_stop` can still save this iteration."""
        last = state.iteration + len(state.open)  # a stop may have abandoned a later plan
        journal = tuple(entry for entry in self.allocator.journal if entry.iteration <= last)
        saved = self._loop_state(state, line).model_copy(update={"allocator_journal": journal})
        self._unsaved = saved, await asyncio.to_thread(copy_parts, self.parts)

    async def save_on_stop(self) -> None:
        """Save the remembered iteration if the weights have not changed since. Needs no allocator or servers."""
        await self.saving.finish()
        if self._unsaved is not None and self._unsaved[0].step == self.collective.engine.num_updates:
            saved, write_parts = self._unsaved
            latest = self.checkpoints.latest()
            earlier = saved if latest is None else await asyncio.to_thread(self.checkpoints.load, latest)
            await self._start_save(saved.model_copy(update={"allocator": earlier.allocator}), write_parts)
            await self.saving.finish()
        self.reporter.stopped(max(RunDirectory(self.run_dir).find_checkpoints(), default=None))
        if self.mirror is not None:
            await self.mirror.flush()
            logger.info("%s", self.mirror.state().message or "the mirror is up to date")

    def announce_stop(self) -> None:
        """Say what will be lost if there is no time for a checkpoint."""
        resumption = RunDirectory(self.run_dir).resumption()
        self.reporter.warn(f"stopping after a checkpoint; if it is killed first, the run will {resumption}")

    async def prune(self, state: RunState) -> None:
        """Delete the checkpoints that are not to be kept, and link the best one."""
        await asyncio.to_thread(self.checkpoints.prune, state.best_iteration)

    def _loop_state(self, state: RunState, line: IterationRecord, allocator: Snapshot | None = None) -> LoopState:
        return LoopState(
            iteration=state.iteration,
            step=self.collective.engine.num_updates,
            samples_total=state.samples_total,
            tokens_total=state.tokens_total,
            elapsed_seconds=state.elapsed_seconds,
            best_iteration=state.best_iteration,
            prompt_order=dict(state.order.state()),
            data_checksum=self.training.checksum,
            metrics_line=line,
            allocator=allocator or Snapshot(allocation=self.spec.allocation, state={}),
            sampled=tuple(state.open.sampled),
            planned=tuple(map(SavedPlan.of, state.open.planned)),
            sampled_task=self.task,
        )

    async def _start_save(self, saved: LoopState, write_parts: Callable[[Path], None]) -> None:
        self._unsaved = None

        async def begin(directory: Path) -> Future[Sums]:
            return await self.collective.in_worker(partial(self._write_state, saved.iteration, write_parts, directory))

        await self.saving.start(self.checkpoints, saved, begin, on_saved=self._wake_mirror)

    def check(self) -> None:
        """Raise any error from the background tasks; see `BackgroundSave.check` and `Uploader.check`."""
        self.saving.check()
        if self.mirror is not None:
            self.mirror.check()

    async def save_final(self, iteration: int) -> None:
        """Write the trained model, and wait until the mirror has everything.

        Raises:
            MirrorError, OutageError: see `Uploader.finish`.
        """
        await self.saving.finish()
        await self.collective.in_worker(partial(write_final, self.run_dir, partial(self._write_model, iteration)))
        final = await asyncio.to_thread(weights_fingerprint, RunDirectory(self.run_dir).final_model)
        if self.collective.engine.num_updates and final == (self.inputs.model.adapter or self.inputs.model.weights):
            self.reporter.unchanged(f"{UNMOVED}: no update has moved its weights; check spec.learner.learningRate")
        if self.mirror is not None:
            self.reporter.stage("uploading")
            await self.mirror.finish()

    def _wake_mirror(self) -> None:
        if self.mirror is not None:
            self.mirror.wake()

    async def _begin_run(self) -> RunState:
        spec = self.spec
        # A run killed before its first checkpoint left results, which will be drawn again.
        await self.allocator.forget()
        await self.allocator.register(spec.allocation, spec.algorithm.family)
        self.records.resume(after_iteration=-1)
        self.records.remove_samples(after_iteration=0)
        return RunState(order=prompt_order(spec, self.training.sizes), started=self.started)

    async def _resume(self, checkpoint: Path, reevaluated: Mapping[int, Evaluation]) -> RunState:
        """Load a checkpoint, roll the allocator and the records back to it, and return the loop's state."""
        logger.info("resuming from checkpoint %s", checkpoint)
        saved = await self._load(checkpoint)
        # Rows that are read differently may give another number of prompts.
        is_other = self.training.former_checksum and saved.prompt_order["num_prompts"] != len(self.training.prompts)
        order = prompt_order(
            self.spec, self.training.sizes, None if is_other else saved.prompt_order, self.training.removed
        )
        # Iterations after the checkpoint are repeated, but the time they took still counts.
        started = self.started - max(saved.elapsed_seconds, self.records.elapsed_seconds())
        if saved.iteration == 0:
            self._keep_job(saved.iteration)
            state = replace(await self._begin_run(), sft=saved.metrics_line.sft, started=started)
            return replace(state, order=order) if self.training.removed else state
        saved_inputs = RunInputs.read(checkpoint) or self.inputs
        if saved_inputs.code_fingerprint and saved_inputs.code != self.inputs.code:
            # The user's code for rewards or the environment has changed. Mark earlier scores as those of the old code.
            self.records.name_code(saved_inputs.code_fingerprint)
        state = RunState(
            order=order,
            iteration=saved.iteration,
            open=await asyncio.to_thread(self._reopened, saved),
            earlier_tasks={batch.iteration: saved.sampled_task for batch in saved.sampled},
            samples_total=saved.samples_total,
            tokens_total=saved.tokens_total,
            best_iteration=saved.best_iteration,
            started=started,
        )
        await self.rank_models(state)  # a lower keepLast has to help before the disk is full again
        self._keep_job(saved.iteration)
        await self.allocator.restore(saved.allocator, saved.allocator_journal)
        await self.allocator.register(self.spec.allocation, self.spec.algorithm.family)
        self.records.rewind_to(saved.metrics_line)
        self.records.remove_samples(after_iteration=saved.iteration)
        if reevaluated:
            await asyncio.to_thread(self.records.replace_evaluations, reevaluated)
            await self.rank_models(state)
        self._show_records(saved.iteration)
        return state

    async def rank_models(self, state: RunState) -> None:
        """Read the scores from the records, choose the best checkpoint, and delete those that are not needed."""
        saved_lines = RunModels(RunDirectory(self.run_dir), self.spec).saved_lines
        lines = [line for line in saved_lines if line.iteration <= state.iteration]
        state.evaluations = [line for line in lines if line.eval]
        state.choose_best(self.checkpoints.iterations(), self.spec.evaluation)
        self.checkpoints.good = GoodModels(self.spec, lines)
        await self.prune(state)

    def _reopened(self, saved: LoopState) -> OpenIterations:
        """The open iterations with their prompts' images and rows, which only the data set keeps."""
        reopened, ids = OpenIterations(), {each for plan in saved.planned for each in plan.ids}
        for batch in saved.sampled:
            groups = [replace(group, prompt=self.training.restore_images(group.prompt)) for group in batch.groups]
            reopened.sampled.append(replace(batch, groups=groups))
        prompts = prompts_with_ids(self.training.prompts, ids) if ids else {}
        if missing := ids - prompts.keys():
            change = f"prompt {min(missing)!r} is gone, although the run has planned to sample it"
            raise InvalidInputError.wrapping(other_prompts(self.spec, change))
        for plan in saved.planned:
            reopened.planned.append(plan.reopened([prompts[each] for each in plan.ids], saved.iteration))
        return reopened

    def _keep_job(self, iteration: int) -> None:
        with as_invalid_input():
            history = self.records.keep_history(job_to_run(self.job_file, self.run_dir))
        self.records.keep_job(self.job_file)
        self.reporter.resumed(iteration, history.switches)

    async def check_prompts(self, checkpoint: Path) -> LoopState:
        """Read the loop's state. Raises InvalidInputError if the run had other prompts."""
        saved = await asyncio.to_thread(self.checkpoints.load, checkpoint)
        # Without a recorded checksum, only the number of prompts can show a change.
        is_shorter = saved.prompt_order["num_prompts"] > len(self.training.prompts) + len(self.training.removed)
        if (is_shorter and not self.training.former_checksum) or not self.training.continues(saved.data_checksum):
            raise InvalidInputError.wrapping(other_prompts(self.spec))
        return saved

    async def _load(self, checkpoint: Path) -> LoopState:
        """Read all of a checkpoint, and write nothing."""
        saved = await self.check_prompts(checkpoint)
        self.reporter.stage("resuming")
        reference = await asyncio.to_thread(self._with_reference, checkpoint)
        await self.collective.call(self.collective.engine.load_state, str(checkpoint), str(reference))
        for part in self.parts:
            await asyncio.to_thread(part.load, checkpoint)
        return saved

    def _with_reference(self, checkpoint: Path) -> Path:
        """The checkpoint that has the KL reference: that of `sft`, if the run has had no KL penalty of late."""
        after_sft = RunDirectory(self.run_dir).checkpoint(0)
        if not self.spec.saves_reference or checkpoint == after_sft or has_reference(checkpoint):
            return checkpoint
        if fault := damage(after_sft) if after_sft.is_dir() else "it is not on the volume":
            reason = f"needs the result of sft as its reference, but {after_sft.name} cannot be used ({fault})"
            raise InvalidInputError("spec.algorithm.klCoefficient", reason, "restore that checkpoint, or set this to 0")
        return after_sft

    def _show_records(self, iteration: int) -> None:
        for line in self.records.newest(RECENT_ITERATIONS):
            self.reporter.show(line)
        if (num_missing := iteration + 1 - self.records.num_iterations()) > 0:
            self.reporter.warn(
                f"metrics.jsonl lacks {num_missing} of {iteration + 1} iterations, so reports show only the rest"
            )

    def _write_state(self, iteration: int, write_parts: Callable[[Path], None], directory: Path) -> Future[Sums]:
        self._write_model(iteration, directory / "model")
        write_parts(directory)
        # Last, so that nothing can fail here while files are being written into the directory.
        written: Future[Sums] = self.collective.gang.call(self.collective.engine, "save_state", str(directory))
        return written

    def _write_model(self, iteration: int, directory: Path) -> None:
        self.collective.gang.call(self.collective.engine, "save_model", str(directory))
        origin = ModelOrigin(
            iteration=iteration,
            base_weights=self.inputs.model.weights,
            training=self.inputs.training,
            sft=self.inputs.sft,
            pins=self.pins.recorded(),
        )
        origin.write(directory)
        self.tokenizer.save_pretrained(directory)
        model_files.complete(directory, turn_end=end_of_turn(self.tokenizer, self.spec.dataset))
        model_files.set_processor(directory, self.spec.model.processor_kwargs or {})
