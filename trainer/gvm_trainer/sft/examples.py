"""Turns worked rows into the tokens that the policy should sample after their prompts."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
from transformers import PreTrainedTokenizerBase

from gvm_api.errors import SpecError
from gvm_api.figures.wording import counted
from gvm_api.spec import JobSpec, SftSpec
from gvm_trainer.prompts.order import PromptOrder
from gvm_trainer.prompts.prompt_set import PromptSet, by_source, check_conversations
from gvm_trainer.prompts.rendering import PromptRenderer
from gvm_trainer.prompts.tokenizer import response_ending
from gvm_trainer.rewards import thinking
from gvm_trainer.samples import TokenIds, TokenSequence
from gvm_trainer.sft.rows import WorkedRow, rows_warning, worked_rows

_TAGS = (*thinking.TAGS, *thinking.TAGS.values())


class Example(NamedTuple):
    """A row as the model reads and writes it. The response includes the end token."""

    row: WorkedRow
    prompt_ids: TokenIds
    response_ids: TokenIds

    @property
    def sequence(self) -> TokenSequence:
        """The example for the engine."""
        return TokenSequence(prompt_token_ids=tuple(self.prompt_ids.tolist()), response_token_ids=self.response_ids)


@dataclass(frozen=True, kw_only=True, slots=True)
class Examples:
    """The examples that a job's steps use."""

    sft: SftSpec
    used: Sequence[Example]
    seed: int
    checksum: str
    """See `WorkedRows.checksum`."""
    warnings: Sequence[str]

    @property
    def fingerprints(self) -> list[int]:
        """`Problem.fingerprint` of each example."""
        return [example.row.problem.fingerprint for example in self.used]

    def batches(self, *, after_step: int = 0) -> Iterator[list[TokenSequence]]:
        """The batch of each remaining step."""
        order = PromptOrder(num_prompts=len(self.used), seed=self.seed)
        for step in range(self.sft.steps):
            indices = order.draw(self.sft.batch_size)
            if step >= after_step:
                yield [self.used[index].sequence for index in indices]


def load_examples(
    spec: JobSpec, tokenizer: PreTrainedTokenizerBase, training: PromptSet, held_out: Mapping[str, PromptSet]
) -> Examples:
    """Tokenise as many rows as the steps need, and leave out those that exceed the job's lengths.

    Raises:
        ValueError: a row cannot be read or rendered, or too few are left for a batch.
    """
    sources = by_source(training)
    evaluation = [part.problems for prompts in held_out.values() for part in by_source(prompts)]
    rows = worked_rows(spec, [source.problems for source in sources], evaluation)
    if not (ending := response_ending(tokenizer, spec.dataset)):
        raise SpecError("spec.sft", f"{spec.model.path!r} has no end token", "set eos_token in tokenizer_config.json")
    end_texts = [str(tokenizer.decode([token])) for token in reversed(ending)]
    sft, used, omissions = rows.sft, list[Example](), dict[str, str]()
    faults: dict[tuple[str, str], list[str]] = defaultdict(list)
    for row in rows:
        renderer = sources[row.source].renderer
        if not renderer.is_chat:
            row.problems.require_text([row.problem])
        omissions = check_conversations([row.problem], row.problems, renderer) | omissions
        for end_text in end_texts:
            if row.response.rstrip().endswith(end_text):
                row = row._replace(response=row.response.rstrip().removesuffix(end_text))
        example = _tokenise(row, renderer, ending)
        if limit := _exceeded_limit(spec, example):
            faults[f"left out for exceeding {limit}", "raise it, or shorten them"].append(row.where)
            continue
        for fault in _oddities(spec, example, renderer):
            faults[fault].append(row.where)
        used.append(example)
        if len(used) == sft.steps * sft.batch_size:
            break
    warnings = [*rows.warnings, *(text for fault, where in faults.items() for text in rows_warning(where, *fault))]
    if len(used) < sft.batch_size:
        reason = f"{sft.batch_size} is more than the {counted(len(used), 'usable example')}"
        raise SpecError("spec.sft.batchSize", reason, "; ".join(["lower it, or add examples"] * bool(used) + warnings))
    warnings += omissions.values()
    return Examples(sft=sft, used=used, seed=spec.algorithm.seed, checksum=rows.checksum, warnings=warnings)


def _tokenise(row: WorkedRow, renderer: PromptRenderer, ending: list[int]) -> Example:
    prompt = renderer.text(row.problem)
    response = _continuation(row, renderer, prompt)
    for tag in _TAGS:  # a model writes these itself, even if they are special tokens
        response = response.replace(renderer.special.marked(tag), tag)
    # On its own, a response might get a leading space. After the prompt, it might merge with the prompt's last token.
    for context in (prompt, "\n", ""):
        before, whole = renderer.special.token_ids([context, context + response])
        if whole[: len(before)] == before:
            break
    (prompt_ids,) = renderer.token_ids([prompt])
    return Example(row, np.array(prompt_ids, np.int32), np.array([*whole[len(before) :], *ending], np.int32))


def _continuation(row: WorkedRow, renderer: PromptRenderer, prompt: str) -> str:
    """The marked text after the prompt: the response, with what the chat template puts before an assistant's text."""
    question, marked = row.problem.question, renderer.special.marked
    if (tag := thinking.opened_by(prompt)) and row.response.lstrip().startswith(tag):
        return marked(row.response.lstrip().removeprefix(tag).removeprefix(prompt.rpartition(tag)[2]))
    messages = [{"role": "user", "content": question}] if isinstance(question, str) else question
    has_thoughts = any(tag in row.response for tag in _TAGS)  # which templates drop or rewrite
    if renderer.is_chat and messages[-1]["role"] != "assistant" and not has_thoughts:
        answered = row.problem._replace(question=[*messages, {"role": "assistant", "content": row.response}])
        with suppress(SpecError):  # the template would change the response, so it is learned as it is written
            whole = renderer.text(answered)
            if whole.startswith(prompt) and marked(row.response).strip() in whole[len(prompt) :]:
                return whole[len(prompt) :]
    return marked(row.response)


def _exceeded_limit(spec: JobSpec, example: Example) -> str:
    if len(example.prompt_ids) > (limit := spec.dataset.max_prompt_tokens):
        return f"dataset.maxPromptTokens, {limit}"
    if len(example.response_ids) > (limit := spec.rollout.max_response_tokens):
        return f"rollout.maxResponseTokens, {limit} with the end token"
    return ""


def _oddities(spec: JobSpec, example: Example, renderer: PromptRenderer) -> Iterator[tuple[str, str]]:
    """Why the servers would not sample this response as it was meant, each with a fix."""
    text = example.row.response
    if stop := next((stop for stop in spec.rollout.stop if text.partition(stop)[2].strip()), None):
        yield f"with text after {stop!r}, where sampling ends", "remove it there, or from rollout.stop"
    if np.isin(example.response_ids[:-2], spec.rollout.stop_token_ids).any():
        yield "with text after a token at which sampling ends", "remove it there, or from rollout.stopTokenIds"
    for tag in _TAGS:
        text = text.replace(tag, " ")
    if markup := renderer.special.first_in(text):
        yield f"with {markup}, which is learned as text, not as a special token", "remove it"
