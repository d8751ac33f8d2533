"""The prompts of a run. All rows are checked at the start, but a prompt is only tokenised when it is drawn."""

import bisect
import hashlib
import itertools
import json
import logging
import re
from array import array
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, overload

import numpy as np
from transformers import PreTrainedTokenizerBase

from gvm_api.errors import SpecError, SpecWarning
from gvm_api.run_inputs import EvaluationInput
from gvm_api.spec import DatasetSpec, EvaluationDataset, JobSpec
from gvm_host.model_source import locate
from gvm_trainer.prompt import Prompt
from gvm_trainer.prompts.evaluation_input import evaluation_input
from gvm_trainer.prompts.files.formats import format_of
from gvm_trainer.prompts.job_problems import JobProblems, check_sizes, read_problems
from gvm_trainer.prompts.lengths import Lengths
from gvm_trainer.prompts.problems import Problem, Problems
from gvm_trainer.prompts.rendering import PromptRenderer
from gvm_trainer.prompts.rows import SFT_DATASET

if TYPE_CHECKING:
    from gvm_trainer.images.processor import ImageProcessor

logger = logging.getLogger(__name__)

_BATCH = 256
_MAX_REMEMBERED_TOKENS = 2**21
"""About 100 MB of prompts, which is all of a small data set."""
_SMALLER_IMAGES = "lower spec.dataset.maxImagePixels (for SmolVLM, set do_image_splitting: false in processorKwargs)"


@dataclass(frozen=True, kw_only=True, slots=True)
class PromptSet:
    """The prompts of one data set. `num_dropped` counts those longer than `maxPromptTokens`.

    Example:
        PromptSet(prompts=(Prompt(id="1", text="12+9=", token_ids=(1, 5, 6), answer="21"),), num_dropped=0)
    """

    prompts: Sequence[Prompt]
    num_dropped: int
    num_unanswered: int = 0
    """Rows that are left out because their answer is empty."""
    answers: str = ""
    """Checksum of IDs and answers. Empty: it is calculated from `prompts`."""
    questions: str = ""
    """Checksum of the questions as they are in the rows, because a chat template may add today's date."""
    template_columns: Mapping[str, str] = field(default_factory=dict)
    """See `RunInputs.template_columns`."""
    fingerprints: Sequence[int] = ()
    """`Problem.fingerprint` of each prompt."""
    contents: Sequence[int] = ()
    """`Problems.content` of each prompt."""
    removed: Sequence[int] = ()
    """The indices, among the prompts with which the run began, of those that it continues without. Ascending."""
    is_typed: bool = False
    """Whether the rows come from a folder, the hub or Parquet, in which release 0.2.0 misread some answers."""
    markup: str = ""
    """A special token that rows contain as text, if there is one."""
    adapts_rows: bool = True
    """See `PromptRenderer`. A run keeps the value with which it began."""
    warnings: Sequence[str] = ()
    with_images: Mapping[str, int] = field(default_factory=dict)
    """Index of each prompt that has images, by its ID."""
    record: EvaluationInput | None = None
    """Checksums of an evaluation set's rows and settings. None for the training set."""
    num_in_training: int = 0
    """How many prompts of an evaluation set are also in the training set (see `overlap`)."""

    def restore_images(self, prompt: Prompt) -> Prompt:
        """A prompt from a checkpoint with its images again, which only the data set keeps."""
        at = self.with_images.get(prompt.id)
        return prompt if at is None else replace(prompt, token_ids=self.prompts[at].token_ids)

    @property
    def sizes(self) -> list[int]:
        """Numbers of prompts in the sources, which follow one another in `prompts`."""
        return [len(part) for part in _parts(self.prompts)]

    @property
    def checksum(self) -> str:
        """Depends on IDs, answers, questions and their order. Checkpoints record it, so it must never change."""
        return (self.answers or hashlib.sha256(_ids_and_answers(self.prompts)).hexdigest()) + self.questions

    def continues(self, checksum: str, *, is_earlier_release: bool = False) -> bool:
        """Whether a run that recorded `checksum` had these prompts. Old checkpoints have only its start, or nothing.

        A run of an earlier release also continues if only answers differ that it may have misread.
        """
        if self.checksum.startswith(checksum):
            return True
        is_corrected = is_earlier_release and self.is_typed and checksum.endswith(self.questions)
        if is_corrected:
            logger.warning("the run continues with the same questions, but some answers are now read differently")
        return is_corrected


def other_prompts(spec: JobSpec, change: str = "") -> SpecError:
    """The error for a run whose training set has changed."""
    return SpecError(
        "spec.dataset.path",
        f"the prompts of {spec.dataset.paths!r} are not those with which this run started{change and ': '}{change}",
        "restore them, or start anew with gvm run FILE --new, or as a job with another name",
    )


def load_prompts(
    spec: JobSpec, tokenizer: PreTrainedTokenizerBase, *, adapts_rows: bool = True, date: datetime | None = None
) -> tuple[PromptSet, dict[str, PromptSet]]:
    """The training prompts, and the evaluation prompts by name of their set, all rendered in the same way.

    IDs are unique within a set, but not across sets. `adapts_rows` and `date` are as in `PromptRenderer`.

    Raises:
        ValueError: a data set cannot be read or rendered, or is smaller than an iteration. The message names the spec's
            field and the fix.
    """
    return prompts_of(read_problems(spec), tokenizer, adapts_rows=adapts_rows, date=date)


def prompts_of(
    problems: JobProblems, tokenizer: PreTrainedTokenizerBase, *, adapts_rows: bool = True, date: datetime | None = None
) -> tuple[PromptSet, dict[str, PromptSet]]:
    """`load_prompts` for data sets that have been read."""
    spec = problems.spec
    limit = spec.dataset.max_prompt_tokens
    images = _image_processor(spec, tokenizer) if spec.has_images else None

    def renderer_of(dataset: DatasetSpec, problem_set: Problems) -> PromptRenderer:
        dataset_job = spec.model_copy(update={"dataset": dataset})
        return PromptRenderer(
            dataset_job, tokenizer, problem_set.placeholders, adapts_rows=adapts_rows, date=date, images=images
        )

    renderers = list(map(renderer_of, spec.dataset.sets, problems.training))
    if spec.dataset.use_chat_template and not renderers[0].has_chat_template:
        logger.info("%s has no chat template, so prompts are plain text", spec.model.path)
    sources = [
        _prompt_set(source_problems, renderer, limit=limit, source=source_problems.source)
        for source_problems, renderer in zip(problems.training, renderers, strict=True)
    ]
    of_size = check_sizes(problems, [len(each.prompts) for each in sources], [each.num_dropped for each in sources])
    training, evaluation = _join_sources(sources) if spec.dataset.sources else sources[0], {}
    for data in spec.evaluation.datasets:
        if (held_out := problems.evaluation.get(data.name)) is not None:
            at = data.source_in(spec.dataset) if spec.dataset.sources else 0
            renderer = renderer_of(spec.dataset, held_out) if at is None else renderers[at]
            evaluation[data.name] = evaluation_set(spec, data, held_out, renderer, training)
    omitted = (warning for prompt_set in (*sources, *evaluation.values()) for warning in prompt_set.warnings)
    warnings = (
        *of_size,
        *problems.remarks(),
        *dict.fromkeys(omitted),
        *renderers[0].remarks(next(iter(problems.training[0])).variables),
    )
    return replace(training, warnings=warnings), evaluation


def evaluation_set(
    spec: JobSpec, data: EvaluationDataset, problems: Problems, renderer: PromptRenderer, training: PromptSet
) -> PromptSet:
    """The prompts of one evaluation set, with its record."""
    prompts = _prompt_set(problems, renderer, limit=spec.dataset.max_prompt_tokens, source=data.name)
    return replace(prompts, record=evaluation_input(spec, data, problems), num_in_training=overlap(training, prompts))


def _image_processor(spec: JobSpec, tokenizer: PreTrainedTokenizerBase) -> "ImageProcessor":
    from gvm_trainer.images.processor import ImageProcessor  # loads torch, which text-only jobs can be checked without

    is_beside = Path(tokenizer.name_or_path, "config.json").is_file()  # an adapter has none
    folder = tokenizer.name_or_path if is_beside else locate(spec.model, with_weights=False).weights
    return ImageProcessor(spec.model, folder)


def _join_sources(sources: Sequence[PromptSet]) -> PromptSet:
    starts = itertools.accumulate((len(source.prompts) for source in sources), initial=0)
    return PromptSet(
        prompts=_JoinedPrompts([source.prompts for source in sources]),
        num_dropped=sum(source.num_dropped for source in sources),
        num_unanswered=sum(source.num_unanswered for source in sources),
        answers=hashlib.sha256("".join(source.checksum for source in sources).encode()).hexdigest(),
        template_columns={
            column: hashlib.sha256(" ".join(s.template_columns.get(column, "") for s in sources).encode()).hexdigest()
            for source in sources
            for column in source.template_columns
        },
        fingerprints=array("q", itertools.chain.from_iterable(source.fingerprints for source in sources)),
        contents=array("I", itertools.chain.from_iterable(source.contents for source in sources)),
        markup=next((source.markup for source in sources if source.markup), ""),
        adapts_rows=sources[0].adapts_rows,
        with_images={
            name: start + at
            for source, start in zip(sources, starts, strict=False)
            for name, at in source.with_images.items()
        },
    )


def check_tokens(sets: Iterable[PromptSet], tokenizer: PreTrainedTokenizerBase, *, num_vocab: int) -> None:
    """Check that the model has an embedding for every token of the prompts.

    Raises:
        ValueError: it does not, because tokens were only added to the tokenizer.
    """
    unknown = [token_id for token_id in tokenizer.get_vocab().values() if token_id >= num_vocab]
    if not unknown:
        return
    texts = [str(tokenizer.decode([token_id])).strip(" \ufffd") for token_id in unknown]
    pattern = re.compile("|".join(map(re.escape, texts)), re.IGNORECASE)
    for prompts in (part for prompt_set in sets for part in _parts(prompt_set.prompts)):
        for prompt in prompts.candidates_for(pattern) if isinstance(prompts, _LazyPrompts) else prompts:
            check_known(max(prompt.token_ids), tokenizer, num_vocab=num_vocab, place="prompts")


def check_known(token: int, tokenizer: PreTrainedTokenizerBase, *, num_vocab: int, place: str) -> None:
    """Raise ValueError unless the model has an embedding for this token, which the texts in `place` contain."""
    if token >= num_vocab:
        raise SpecError(
            "spec.model.path",
            f"{place} contain the token {tokenizer.convert_ids_to_tokens(token)!r} with the ID {token}, but the model "
            f"only knows {num_vocab} tokens",
            "call model.resize_token_embeddings(len(tokenizer)) and save it, or use a chat template without this token",
        )


def markup_remark(subject: str, markup: str) -> tuple[str, str]:
    """What happens to a special token in the rows' texts, and the fix."""
    return (
        f"{subject} contain {markup}, which the model reads as text, not as a special token",
        "if they are chats that were already rendered, store their messages instead, with role and content",
    )


def remarks(training: PromptSet, held_out: Mapping[str, PromptSet]) -> list[str]:
    """What the user should know about the data, although the run can use it."""
    warnings = list(training.warnings)
    for name, prompts in {"the training set": training, **held_out}.items():
        if prompts.num_dropped == 1:
            warnings.append(f"1 prompt of {name} exceeds dataset.maxPromptTokens and is left out")
        elif prompts.num_dropped:
            warnings.append(f"{prompts.num_dropped} prompts of {name} exceed dataset.maxPromptTokens and are left out")
        if prompts.num_dropped and prompts.with_images:
            warnings[-1] += f"; images count too, so raise it, or {_SMALLER_IMAGES}"
        if prompts.markup:
            warnings.append("; ".join(markup_remark(f"prompts of {name}", prompts.markup)))
    for name, prompts in held_out.items():
        if shared := prompts.num_in_training:
            warnings.append(f"{shared} of {len(prompts.prompts)} prompts of {name} are also in the training set")
    return warnings


def overlap(train: PromptSet, evaluation: PromptSet) -> int:
    """Number of evaluation prompts that are also training prompts."""
    return int(np.isin(evaluation.fingerprints, train.fingerprints).sum())


def rendered_prompt(prompt: Prompt, problem: Problem, renderer: PromptRenderer) -> Prompt:
    """A problem's prompt with its text and tokens."""
    text = renderer.short_text(problem)
    return replace(
        prompt,
        text=renderer.special.unmarked(text),
        token_ids=renderer.prompt_tokens(problem, text),
        messages=renderer.messages(problem) if renderer.is_chat else (),
    )


class _LazyPrompts(Sequence[Prompt]):
    """The prompts of the rows with these numbers, rendered when they are asked for."""

    def __init__(self, problems: Problems, numbers: Sequence[int], renderer: PromptRenderer, *, source: str) -> None:
        self.problems, self.numbers, self.renderer, self._source = problems, numbers, renderer, source
        self._remembered: dict[int, Prompt] = {}
        self._num_tokens = 0

    def __len__(self) -> int:
        return len(self.numbers)

    @overload
    def __getitem__(self, index: int) -> Prompt: ...
    @overload
    def __getitem__(self, index: slice) -> tuple[Prompt, ...]: ...
    def __getitem__(self, index: int | slice) -> Prompt | tuple[Prompt, ...]:
        if isinstance(index, slice):
            return tuple(map(self._prompt, self.numbers[index]))
        return self._prompt(self.numbers[index])

    def problem_at(self, index: int) -> Problem:
        """What the prompt at this index is rendered from."""
        return self._problem(self.numbers[index])

    def candidates_for(self, pattern: re.Pattern[str]) -> Iterator[Prompt]:
        """The first prompt for each sequence of roles, for the templates' tokens, and those whose rows match."""
        seen = set()
        for problem in map(self._problem, self.numbers):
            roles = () if isinstance(problem.question, str) else tuple(message["role"] for message in problem.question)
            if roles not in seen or any(map(pattern.search, problem.texts)):
                seen.add(roles)
                yield self._prompt(problem.number)

    def _problem(self, number: int) -> Problem:
        problem = self.problems.at(number)
        assert problem is not None, "rows without an answer were left out"
        return problem

    def _prompt(self, number: int) -> Prompt:
        if number in self._remembered:
            return self._remembered[number]
        problem = self._problem(number)
        prompt = rendered_prompt(self.problems.prompt(problem, source=self._source), problem, self.renderer)
        if self._num_tokens < _MAX_REMEMBERED_TOKENS:
            self._remembered[number] = prompt
            self._num_tokens += len(prompt.token_ids) + len(repr(prompt.row)) // 32 + 16
            self._num_tokens += (
                sum(len(image.source) for image in prompt.images if isinstance(image.source, bytes)) // 32
            )
        return prompt


class _JoinedPrompts(Sequence[Prompt]):
    """The prompts of one source after those of another."""

    def __init__(self, parts: Sequence[Sequence[Prompt]]) -> None:
        self.parts = parts
        self._starts = [0, *itertools.accumulate(map(len, parts))]

    def __len__(self) -> int:
        return self._starts[-1]

    @overload
    def __getitem__(self, index: int) -> Prompt: ...
    @overload
    def __getitem__(self, index: slice) -> tuple[Prompt, ...]: ...
    def __getitem__(self, index: int | slice) -> Prompt | tuple[Prompt, ...]:
        place = range(len(self))[index]
        if isinstance(place, range):
            return tuple(self[position] for position in place)
        at = bisect.bisect(self._starts, place) - 1
        return self.parts[at][place - self._starts[at]]


def by_source(prompts: PromptSet) -> list[_LazyPrompts]:
    """The prompts of each source of a set that `prompts_of` has made."""
    return [part for part in _parts(prompts.prompts) if isinstance(part, _LazyPrompts)]


def _parts(prompts: Sequence[Prompt]) -> Sequence[Sequence[Prompt]]:
    return prompts.parts if isinstance(prompts, _JoinedPrompts) else [prompts]


def _prompt_set(problems: Problems, renderer: PromptRenderer, *, limit: int, source: str) -> PromptSet:
    # A BOS that is left out still counts, so that runs which began with two of them keep their set of prompts.
    lengths = Lengths(renderer, limit - renderer.num_repeated)
    numbers, fingerprints, contents = array("q"), array("q"), array("I")
    answers, questions = hashlib.sha256(), hashlib.sha256(b"[")
    num_dropped, markup, is_adaptable = 0, "", False
    warnings: dict[str, str] = {}
    with_images: dict[str, int] = {}
    template_columns: dict[str, hashlib._Hash] = defaultdict(hashlib.sha256)
    for batch in _checked_batches(problems, renderer):
        warnings = check_conversations(batch, problems, renderer) | warnings
        is_adaptable = is_adaptable or any(map(renderer.is_adaptable, batch))
        kept = list(itertools.compress(batch, lengths.fit(batch)))
        num_dropped += len(batch) - len(kept)
        # Hashes, batch by batch, the JSON of a list with one entry for each prompt.
        entries = [[problem.question, *problem.values, *(image.digest for image in problem.images)] for problem in kept]
        listed = json.dumps(entries, ensure_ascii=False)[1:-1]
        with_images |= {problem.id: at for at, problem in enumerate(kept, len(numbers)) if problem.images}
        questions.update(f", {listed}".encode() if numbers and kept else listed.encode())
        answers.update(_ids_and_answers(kept))
        for problem in kept:
            for column, cell in renderer.template_cells(problem).items():
                template_columns[column].update(json.dumps(cell, default=str).encode() if cell else b"-")
        markup = markup or renderer.special.first_in(listed)
        numbers.extend(problem.number for problem in kept)
        fingerprints.extend(problem.fingerprint for problem in kept)
        contents.extend(map(problems.content, kept))
    questions.update(b"]")
    if is_adaptable and not renderer.adapts_rows:
        warnings[""] = SpecWarning(
            f"{problems.field_name}.path",
            "the run keeps the prompts of the release with which it began",
            "a new run also gives the chat template the column tools, and adapts developer messages and earlier calls "
            "to it",
        )
    if num_dropped and not numbers:
        raise SpecError(
            "spec.dataset.maxPromptTokens",
            f"{limit} is less than the shortest prompt of {problems.rows.source}",
            f"raise it to {lengths.shortest + renderer.num_repeated} or more"
            + ("" if problems.images is None else f", or {_SMALLER_IMAGES}"),
        )
    return PromptSet(
        prompts=_LazyPrompts(problems, numbers, renderer, source=source),
        num_dropped=num_dropped,
        num_unanswered=problems.num_unanswered,
        answers=answers.hexdigest(),
        questions=questions.hexdigest(),
        template_columns={column: digest.hexdigest() for column, digest in template_columns.items()},
        fingerprints=fingerprints,
        contents=contents,
        is_typed=format_of(Path(problems.data.path)) in (None, ".parquet"),
        markup=markup,
        adapts_rows=renderer.adapts_rows,
        warnings=tuple(warnings.values()),
        with_images=with_images,
    )


def _checked_batches(problems: Problems, renderer: PromptRenderer) -> Iterator[list[Problem]]:
    remaining, is_first = iter(problems), True
    while batch := list(itertools.islice(remaining, _BATCH)):
        if not renderer.is_chat:
            problems.require_text(batch)
        if is_first:
            renderer.check_chat_template(batch[0])
            is_first = False
        yield batch


def check_conversations(batch: Sequence[Problem], problems: Problems, renderer: PromptRenderer) -> dict[str, str]:
    """Raise ValueError if the chat template loses a part of a row.

    If the omission may be deliberate, or the run began before it was refused, returns warnings keyed by their fix.
    """
    warnings: dict[str, str] = {}
    has_prompts = problems.field_name != SFT_DATASET  # the releases in that warning had no sft
    for problem in batch:
        if isinstance(problem.question, str) and not problem.tools and not problem.images:
            continue
        try:
            if problem.images:
                renderer.text(problem)
            omissions = renderer.omissions(problem)
        except ValueError as error:
            fault, row = SpecError.wrapping(error), problems.rows.where(problem.number)
            raise SpecError(fault.field, f"{fault.reason} ({row})", fault.fix) from error
        if "showTools" not in warnings and has_prompts and renderer.shows_tools_by_default(problem):
            warnings["showTools"] = SpecWarning(
                "spec.dataset.showTools",
                "the chat template gets the column tools, which releases up to 0.4.0 ignored",
                "set it to true to confirm that, or to false for the earlier prompts",
            )
        for omission in omissions:
            warning = SpecWarning(
                f"{problems.field_name}.path",
                f"{problems.rows.where(problem.number)}: the chat template leaves out {omission.what}",
                f"{omission.fix}, or set another spec.model.chatTemplate",
            )
            if renderer.adapts_rows and not omission.may_be_meant:
                raise warning.error
            warnings.setdefault(omission.fix, warning)
    return warnings


def _ids_and_answers(prompts: Iterable[Prompt | Problem]) -> bytes:
    return "".join([json.dumps([prompt.id, prompt.answer]) for prompt in prompts]).encode()
