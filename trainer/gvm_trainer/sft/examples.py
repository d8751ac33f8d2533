"""Chooses the examples that a job's steps use, and draws their batches.

Only the places of their rows are kept. A batch is tokenised when it is drawn, so memory does not grow with the tokens.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import numpy as np
from transformers import PreTrainedTokenizerBase

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import JobSpec, SftSpec
from gvm_api.wording import counted
from gvm_runs.pins import NEW_RUN, RunPins
from gvm_tasks.datatypes.samples import TokenSequence
from gvm_tasks.environments.hosted import EpisodeTools
from gvm_tasks.prompts.loading import check_conversations
from gvm_tasks.prompts.order import PromptOrder
from gvm_tasks.prompts.prompt_set import PromptSet, by_source, markup_remark
from gvm_tasks.prompts.vocabulary import check_known
from gvm_trainer.sft.rows import FINGERPRINT, Faults, OnProgress, Places, WorkedRows, worked_rows
from gvm_trainer.sft.tokens import Example, ExampleTokenizer
from gvm_trainer.sft.unusable import UnusableError

FILE = "sft_examples.npy"
_ROWS_AT_ONCE = 32
_SHORTEN = "raise it, or shorten them"


@dataclass(frozen=True, kw_only=True, slots=True)
class Examples:
    """The examples that a job's steps use. A part of every checkpoint, see `parts.Part`."""

    rows: WorkedRows
    tokenizer: ExampleTokenizer
    used: Places
    warnings: Sequence[SpecProblem] = ()
    changes: Sequence[SpecProblem] = ()
    """Warnings about what has happened to the files since the run began. They also matter after the last step."""
    num_unchecked: int = 0
    """Further examples that the steps may use. Only `choose_examples` with `max_tokens` leaves any."""
    num_spare: int = 0
    """Further examples that the steps do not need. Their tokens have not been checked."""

    @property
    def sft(self) -> SftSpec:
        """The job's section."""
        return self.rows.sft

    @property
    def fingerprints(self) -> list[int]:
        """`Problem.fingerprint` of each example."""
        fingerprints: list[int] = self.used[:, FINGERPRINT].tolist()
        return fingerprints

    def __iter__(self) -> Iterator[Example]:
        for start in range(0, len(self.used), _ROWS_AT_ONCE):
            yield from self.at(self.used[start : start + _ROWS_AT_ONCE])

    def at(self, places: Places) -> list[Example]:
        """The examples in these places.

        Raises:
            SpecError: the run has resumed with settings that make one of them unusable.
        """
        rows, examples = list(self.rows.at(places)), []
        for row, example in zip(rows, self.tokenizer.tokenise(rows), strict=True):
            if isinstance(example, UnusableError):
                reason = f"{row.where} is an example of this run, but would now be left out {example.fault}"
                raise SpecError("spec.sft", reason, "restore the settings with which the run began")
            examples.append(example)
        return examples

    def batches(self, *, after_step: int = 0) -> Iterator[list[TokenSequence]]:
        """The batch of each remaining step. Raises like `at`."""
        order = PromptOrder(num_prompts=len(self.used), seed=self.tokenizer.spec.algorithm.seed)
        for step in range(self.sft.steps):
            indices = order.draw(self.sft.batch_size)
            if step >= after_step:
                yield [sequence for example in self.at(self.used[indices]) for sequence in example.sequences]

    def save(self, directory: Path) -> None:
        """Record which rows are used."""
        np.save(directory / FILE, self.used)

    def load(self, directory: Path) -> None:
        """Nothing is left to load after `resumed_examples`."""


def read_examples(
    spec: JobSpec,
    training: PromptSet,
    held_out: Mapping[str, PromptSet],
    pins: RunPins = NEW_RUN,
    on_progress: OnProgress = lambda *_: None,
) -> WorkedRows:
    """`worked_rows` for a job whose prompts have been loaded."""
    evaluation = {name: part.problems for name, prompts in held_out.items() for part in by_source(prompts)}
    return worked_rows(spec, [source.problems for source in by_source(training)], evaluation, pins, on_progress)


def example_tokenizer(
    spec: JobSpec, tokenizer: PreTrainedTokenizerBase, training: PromptSet, tools: EpisodeTools | None = None
) -> ExampleTokenizer:
    """Renders examples with the templates of the training prompts, and with the job's `episode_tools`."""
    return ExampleTokenizer(spec, tokenizer, [source.renderer for source in by_source(training)], tools)


def choose_examples(
    rows: WorkedRows,
    tokenizer: ExampleTokenizer,
    *,
    num_vocab: int | None = None,
    max_tokens: int | None = None,
    on_progress: OnProgress = lambda *_: None,
) -> Examples:
    """Take as many rows as the steps need, and leave out those that the model could not write within the job's limits.

    Args:
        num_vocab: the number of the model's embeddings, if it is known.
        max_tokens: stop after this many tokens, once there are enough examples for a batch.
        on_progress: is called for every few rows.

    Raises:
        ValueError: the template loses a part of a prompt, a token has no embedding, or too few rows are left.
    """
    sft, faults, omissions = rows.sft, Faults(), dict[str, SpecProblem]()
    used: list[int] = []
    num_wanted, num_tried, num_tokens = sft.steps * sft.batch_size, 0, 0
    while num_left := min(num_wanted - len(used), len(rows.places) - num_tried):
        if max_tokens is not None and num_tokens > max_tokens and len(used) >= sft.batch_size:
            break
        on_progress("tokenising the examples", num_tried / (num_tried + num_left))
        batch = list(rows.at(rows.places[num_tried : num_tried + min(num_left, _ROWS_AT_ONCE)]))
        for at, (row, example) in enumerate(zip(batch, tokenizer.tokenise(batch), strict=True), num_tried):
            if isinstance(example, UnusableError):
                faults.leave_out(row.where, example)
                continue
            prompts = tokenizer.renderers[row.source].prompts
            omissions = check_conversations([row.before_last_turn], row.problems, prompts) | omissions
            num_tokens += sum(sum(sequence.part_lengths) for sequence in example.sequences)
            if error := _beyond_limits(example, tokenizer):
                faults.leave_out(row.where, error)
                continue
            for sequence in example.sequences if num_vocab else ():
                largest = max(*sequence.prompt_token_ids, int(sequence.response_token_ids.max()))
                check_known(largest, tokenizer.tokenizer, num_vocab=num_vocab or 0, place=f"examples ({row.where})")
            for remark in example.remarks:
                faults.add(row.where, *remark)
            if markup := prompts.special.first_in(" ".join(row.problem.texts)):
                faults.add(row.where, *markup_remark("whose prompts", markup))
            used.append(at)
        num_tried += len(batch)
    if len(used) < sft.batch_size:
        raise _too_few(sft, len(used), [*rows.causes, *faults.causes()])
    return Examples(
        rows=rows,
        tokenizer=tokenizer,
        used=rows.places[used],
        warnings=[*rows.warnings, *faults.warnings, *omissions.values()],
        num_unchecked=num_left,
        num_spare=len(rows.places) - num_tried - num_left,
    )


def _beyond_limits(example: Example, tokenizer: ExampleTokenizer) -> UnusableError | None:
    """The first prompt and each learned turn have the job's limits, and a conversation has their sum."""
    spec, responses = tokenizer.spec, example.responses
    max_prompt, max_response = spec.dataset.max_prompt_tokens, spec.rollout.max_response_tokens
    if len(example.sequences[0].prompt_token_ids) > max_prompt:
        return UnusableError(f"for exceeding dataset.maxPromptTokens, {max_prompt}", _SHORTEN)
    if max(map(len, responses)) > max_response:
        return UnusableError(f"for exceeding rollout.maxResponseTokens, {max_response} with the end token", _SHORTEN)
    if max(sum(sequence.part_lengths) for sequence in example.sequences) > max_prompt + max_response:
        limits = f"dataset.maxPromptTokens and rollout.maxResponseTokens together, {max_prompt + max_response}"
        return UnusableError(f"for exceeding {limits}", "raise one of them, or shorten the conversations")
    stops = spec.rollout.stop_token_ids
    if stops and any(np.isin(response[:-2], stops).any() for response in responses):
        fix = "remove it there, or from rollout.stopTokenIds"
        return UnusableError("because text follows a token at which sampling ends", fix)
    return None


def _too_few(sft: SftSpec, num_usable: int, causes: Sequence[str]) -> SpecError:
    if not num_usable:
        return SpecError("spec.sft", "no example can be used", "; ".join(causes))
    reason = f"{sft.batch_size} is more than the {counted(num_usable, 'usable example')}"
    return SpecError("spec.sft.batchSize", reason, "; ".join(["lower it, or add examples", *causes]))
