"""What rank 0 reads and opens before the loop. Each step reports its progress and failures to the allocator."""

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from functools import cached_property, partial
from pathlib import Path

from transformers import PreTrainedTokenizerBase

from gvm_api import env
from gvm_api.cost import Prices
from gvm_api.errors import InvalidInputError, SpecProblem, joined
from gvm_api.finding import Finding
from gvm_api.iteration import IterationRecord
from gvm_api.load import recorded_manifest
from gvm_api.migrations.continuing import successions
from gvm_api.model_size import language_config
from gvm_api.spec import GVMTrainingJob, JobSpec
from gvm_api.status import LearnerCondition
from gvm_api.trial import TRIAL
from gvm_host import hub
from gvm_host.model_source import locate
from gvm_runs.continuation import check_continuation
from gvm_runs.directory import RunDirectory
from gvm_runs.inputs import RunInputs
from gvm_runs.pins import RunPins
from gvm_runs.rewind import run_arguments
from gvm_runs.verdicts.early_stop import default_model
from gvm_runs.verdicts.judgement import findings
from gvm_tasks.environments.base import Environment
from gvm_tasks.environments.choice import episode_tools, open_environment
from gvm_tasks.prompts.prompt_set import PromptSet, by_source
from gvm_tasks.prompts.row_record import RowRecord
from gvm_tasks.rewards import Verifier
from gvm_tasks.rewards.response_text import ResponseText
from gvm_tasks.workers.services import Services
from gvm_tasks.workers.setup import when_available
from gvm_trainer.allocation.known_rates import KnownRates
from gvm_trainer.allocation.stored_rates import rates_of_run
from gvm_trainer.checkpoints import Checkpoints
from gvm_trainer.checkpoints.migrations.examples import SFT_AGAIN, names_examples
from gvm_trainer.checkpoints.mirror.uploading import Uploader
from gvm_trainer.checkpoints.prices import run_prices
from gvm_trainer.engine.collective import Collective
from gvm_trainer.peers import Peers
from gvm_trainer.process.termination import as_invalid_input
from gvm_trainer.records.inputs import complete_inputs, describe_inputs, with_recorded_overlap
from gvm_trainer.records.prometheus import LearnerMetrics
from gvm_trainer.records.reporter import Reporter
from gvm_trainer.records.resumed_prompts import resumed_prompts
from gvm_trainer.records.run_writer import Records
from gvm_trainer.records.startup import Startup
from gvm_trainer.records.trackers import open_trackers
from gvm_trainer.records.utilisation import Utilisation
from gvm_trainer.sft.end_token import end_token_warnings
from gvm_trainer.sft.examples import Examples, choose_examples, example_tokenizer, read_examples
from gvm_trainer.sft.resuming import resumed_examples
from gvm_trainer.sft.rows import WorkedRows
from gvm_trainer.sft.tokens import ExampleTokenizer
from gvm_trainer.steps.starting_point import go_back, prepare, uploader_of

logger = logging.getLogger(__name__)


@dataclass(frozen=True, kw_only=True, slots=True)
class RunData:
    """What a run trains and evaluates on, besides its training prompts."""

    inputs: RunInputs
    held_out: dict[str, PromptSet]
    examples: Examples | None
    warning: str
    """From restoring the run directory. Empty if there is nothing to say."""


@dataclass(kw_only=True)
class LeaderSetup:
    """The steps in the order of their use. Whatever they open lasts as long as the stack."""

    job: GVMTrainingJob
    spec: JobSpec
    """The job's spec, fitted to the size of its data."""
    settings: env.LearnerEnv
    pins: RunPins
    tokenizer: PreTrainedTokenizerBase
    training: PromptSet
    collective: Collective
    peers: Peers
    records: Records
    stack: AsyncExitStack

    def __post_init__(self) -> None:
        storage, run_dir = self.spec.storage, self.settings.run_dir
        self.checkpoints = Checkpoints(run_dir, keep_last=storage.keep_last, keep_best=storage.keep_best)
        self._startup = Startup(self.job, self.settings.learner_id)
        self._troubles: dict[LearnerCondition, str] = {}

    @cached_property
    def services(self) -> Services | None:
        """The outage handling of the run's judges and tools. None under `gvm doctor`, which fails at once."""
        if os.environ.get(TRIAL) == "doctor":
            return None
        return Services(
            self.settings.run_dir,
            deadline_seconds=self.spec.run_policy.outage_seconds,
            troubles=self._troubles,
        )

    @property
    def repeats_sft(self) -> bool:
        """Whether the run was stopped during `sft`, with examples that cannot be found again."""
        checkpoint = self.checkpoints.latest()
        return checkpoint is not None and not self._has_finished_sft() and not names_examples(checkpoint)

    async def prepare_run(self, held_out: dict[str, PromptSet]) -> RunData:
        """Read the examples of `sft`, and check that the run directory can begin or continue with these inputs."""
        spec, run_dir, examples = self.spec, self.settings.run_dir, None
        async with self._startup.reporting(self.peers.allocator):
            had_checkpoint = self.checkpoints.latest() is not None
            rows, data = await self._check_inputs(held_out)
            restored = None if had_checkpoint else self.checkpoints.latest()
            if restored is not None and _has_other_prompts(restored, data.inputs):  # it has come from the mirror
                rows, data = await self._check_inputs(held_out)
        if rows is not None:
            describe = partial(episode_tools, spec, self.tokenizer)
            tools = await self._when_available(describe, "the environment", "EnvironmentWorking")
            async with self._startup.reporting(self.peers.allocator):
                with as_invalid_input():
                    encoder = example_tokenizer(spec, self.tokenizer, self.training, tools)
                    examples = await asyncio.to_thread(self._examples, rows, encoder)
        if not RunDirectory(run_dir).find_checkpoints():  # a resumed run records its job once it has loaded one
            self.records.keep_history(self.job)
            self.records.keep_job(self.settings.job_file)
        elif examples and self.checkpoints.latest() is not None and not self.repeats_sft:
            data = replace(data, held_out=with_recorded_overlap(data.held_out, run_dir))
        return replace(data, examples=examples)

    async def _check_inputs(self, held_out: dict[str, PromptSet]) -> tuple[WorkedRows | None, RunData]:
        spec, run, refusal = self.spec, RunDirectory(self.settings.run_dir), None
        try:
            self.training, held_out = await asyncio.to_thread(
                resumed_prompts, self.job.spec, run, self.training, held_out, self.tokenizer, self.pins
            )
        except ValueError as error:
            refusal = error
        with as_invalid_input():
            rows = await self._worked_rows(held_out)
            checksum = rows.checksum if rows else None
            inputs = await asyncio.to_thread(describe_inputs, spec, run.path, self.training, held_out, sft=checksum)
        warning = await prepare(self.job, run.path, self.checkpoints, self._startup, inputs)
        if refusal is not None:  # only now, because a changed field is the better reason
            raise InvalidInputError.wrapping(refusal)
        return rows, RunData(inputs=inputs, held_out=held_out, examples=None, warning=warning)

    async def open_reward(self) -> Verifier:
        """Start the reward's workers, and wait for any service that they need."""

        async def start() -> Verifier:
            return self.stack.enter_context(Verifier(self.spec.reward, self.spec, self.services, pins=self.pins))

        return await self._when_available(start, "the reward", "RewardJudging")

    async def open_reporter(self, metrics: LearnerMetrics) -> tuple[Reporter, Prices, Uploader | None]:
        """Open the trackers and the mirror. Returns the reporter with the run's prices and its mirror."""
        spec, run_dir, engine = self.spec, self.settings.run_dir, self.collective.engine
        with as_invalid_input():
            trackers = open_trackers(
                self.job,
                run_dir,
                first_iteration=self.checkpoints.next_iteration,
                on_trouble=partial(self._troubles.__setitem__, "Tracking"),
            )
        self.stack.callback(trackers.close)
        mirror = uploader_of(spec, run_dir, self.checkpoints, self._troubles)
        if mirror is not None:
            await self.stack.enter_async_context(mirror.in_background())
        config = language_config(engine.policy.model.config)
        prices = run_prices(spec, config, self.checkpoints, shares_prefixes=engine.shares_prefixes)
        reporter = Reporter(
            max_iterations=spec.algorithm.max_iterations,
            metric=spec.evaluation.metric,
            learner_id=self.settings.learner_id,
            allocator=self.peers.allocator,
            client=self.peers.client,
            records=self.records,
            metrics=metrics,
            trackers=trackers,
            prices=prices,
            utilisation=await Utilisation.of(self.collective, spec),
            mirror=lambda: None if mirror is None else mirror.state(),
            models=self._models,
            troubles=self._troubles,
            judge=self._findings,
        )
        return reporter, prices, mirror

    async def open_environment(
        self, text: ResponseText, reward: Verifier, reporter: Reporter
    ) -> tuple[Environment, str]:
        """Start the environment's workers. Returns it with the checksum of the user's code."""
        start = partial(
            open_environment,
            self.stack,
            self.spec,
            self.tokenizer,
            text,
            reward,
            self.services,
            warn=reporter.warn,
            date=self.pins.template_date,
        )
        return await self._when_available(start, "the environment", "EnvironmentWorking")

    async def complete_inputs(
        self, data: RunData, reward: Verifier, environment_checksum: str
    ) -> tuple[RunInputs, list[SpecProblem]]:
        """The inputs with the user's code, which is only known once it has been loaded, and warnings about them."""
        with as_invalid_input():
            prompt_sets = (self.training, *data.held_out.values())
            reward.check_sets(source.problems for prompts in prompt_sets for source in by_source(prompts))
            inputs, warnings = await asyncio.to_thread(
                complete_inputs,
                self.spec,
                data.inputs,
                self.checkpoints.latest(),
                self.training,
                data.held_out,
                code=reward.checksum + environment_checksum,
                columns=reward.columns,
                rows=RowRecord.read(RunDirectory(self.settings.run_dir).training_rows, self.training.checksum),
            )
            if inputs.code and self.checkpoints.until is None:
                await asyncio.to_thread(check_continuation, self.job, RunDirectory(self.settings.run_dir), inputs)
        if data.examples and (checkpoint := self.checkpoints.latest()) and not names_examples(checkpoint):
            inputs = inputs.model_copy(update={"sft": data.examples.rows.checksum})  # edits are noticed from now on
        # The record is replaced once the checkpoint has loaded, so later starts find nothing to say.
        return inputs, [*successions(recorded_manifest(RunDirectory(self.settings.run_dir).job), self.job), *warnings]

    async def known_rates(self, reporter: Reporter) -> KnownRates | None:
        """The job's `allocation.knownRates`, or those with which the run began."""
        with as_invalid_input():
            sets = [source.problems for source in by_source(self.training)]
            rates = await asyncio.to_thread(rates_of_run, self.spec, self.checkpoints.latest(), sets)
        if rates is not None:
            logger.info("%s", rates.summary)
            if rates.warnings:
                reporter.warn(joined(rates.warnings))
        return rates

    async def go_back(self) -> None:
        """Go back if `gvm resume` has asked for that. This is the last step, so that a refusal has moved nothing."""
        async with self._startup.reporting(self.peers.allocator):
            await go_back(self.job, self.settings.run_dir, self.checkpoints, self._startup)

    def _models(self) -> dict[str, object]:
        good, remaining = self.checkpoints.good, self.checkpoints.remaining
        model = None if good is None else default_model(good, remaining)
        has_none = good is not None and bool(good.why_none_is_good(remaining))
        return {"best_iteration": self.checkpoints.linked, "model": model, "has_no_good_model": has_none or None}

    def _findings(self, lines: Sequence[IterationRecord]) -> list[Finding]:
        arguments = run_arguments(self.job, RunDirectory(self.settings.run_dir))
        return [finding.for_run(arguments) for finding in findings(self.spec, lines)]

    async def _when_available[T](self, start: Callable[[], Awaitable[T]], what: str, condition: LearnerCondition) -> T:
        outage = self._startup.outage(what, has_worked=self.records.metrics.exists(), condition=condition)
        with as_invalid_input():
            async with self._startup.reporting(self.peers.allocator):
                return await when_available(start, outage)

    async def _worked_rows(self, held_out: dict[str, PromptSet]) -> WorkedRows | None:
        if not self.spec.sft:
            return None
        outage = self._startup.outage(hub.HUB, has_worked=self.checkpoints.latest() is not None)
        read = partial(read_examples, self.spec, self.training, held_out, self.pins, self._startup.stage)
        return await asyncio.to_thread(hub.patiently, read, outage)

    def _examples(self, rows: WorkedRows, tokenizer: ExampleTokenizer) -> Examples:
        """The examples with which the run began. Only a run without a record of them tokenises any."""
        checkpoint = self.checkpoints.latest()
        if checkpoint is not None and names_examples(checkpoint):
            return resumed_examples(rows, tokenizer, checkpoint, is_finished=self._has_finished_sft())
        if self._has_finished_sft():  # training_prompts.bin has all that is still needed
            return Examples(rows=rows, tokenizer=tokenizer, used=rows.places[:0])
        num_vocab = self.collective.engine.policy.model.config.get_text_config().vocab_size
        examples = choose_examples(rows, tokenizer, num_vocab=num_vocab, on_progress=self._startup.stage)
        warnings = end_token_warnings(tokenizer, locate(tokenizer.spec.model).weights)
        return replace(
            examples, warnings=[*warnings, *examples.warnings], changes=[SFT_AGAIN] if self.repeats_sft else []
        )

    def _has_finished_sft(self) -> bool:
        if (checkpoint := self.checkpoints.latest()) is None:
            return False
        line = self.checkpoints.load(checkpoint).metrics_line
        return line.iteration > 0 or line.sft is None or line.sft.is_finished


def _has_other_prompts(checkpoint: Path, inputs: RunInputs) -> bool:
    recorded = RunInputs.read(checkpoint) or inputs
    if any(data.settings != recorded.evaluation.get(name, data).settings for name, data in inputs.evaluation.items()):
        return True  # `resumed_prompts` may find that only their checksums differ
    return (recorded.training, recorded.template_columns) != (inputs.training, inputs.template_columns)
