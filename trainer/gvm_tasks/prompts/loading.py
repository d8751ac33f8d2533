"""Checks all rows of a job's data sets, and makes their prompt sets."""

import hashlib
import itertools
import json
import logging
from array import array
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np
from transformers import PreTrainedTokenizerBase

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.paths import is_stated
from gvm_api.spec import DatasetSpec, EvaluationDataset, JobSpec
from gvm_host.model_source import locate
from gvm_runs.pins import NEW_RUN, RunPins
from gvm_tasks.prompts.evaluation_sets import evaluation_input
from gvm_tasks.prompts.job_problems import JobProblems, check_sizes, read_problems
from gvm_tasks.prompts.lazy_prompts import JoinedPrompts, LazyPrompts
from gvm_tasks.prompts.lengths import Lengths, check_any_fits, check_default_limit
from gvm_tasks.prompts.problems import Problem, Problems
from gvm_tasks.prompts.prompt_set import PromptSet, ids_and_answers
from gvm_tasks.prompts.rendering import PromptRenderer

if TYPE_CHECKING:
    from gvm_tasks.images.processor import ImageProcessor

logger = logging.getLogger(__name__)

_BATCH = 256


def load_prompts(
    spec: JobSpec, tokenizer: PreTrainedTokenizerBase, pins: RunPins = NEW_RUN
) -> tuple[PromptSet, dict[str, PromptSet]]:
    """The training prompts, and the evaluation prompts by name of their set, all rendered in the same way.

    IDs are unique within a set, but not across sets.

    Raises:
        ValueError: a data set cannot be read or rendered, or is smaller than an iteration. The message names the spec's
            field and the fix.
    """
    return prompts_of(read_problems(spec, pins), tokenizer)


def prompts_of(problems: JobProblems, tokenizer: PreTrainedTokenizerBase) -> tuple[PromptSet, dict[str, PromptSet]]:
    """`load_prompts` for data sets that have been read."""
    spec, date = problems.spec, problems.pins.template_date
    limit = spec.dataset.max_prompt_tokens
    images = _image_processor(spec, tokenizer) if spec.has_images else None

    def renderer_of(dataset: DatasetSpec, problem_set: Problems) -> PromptRenderer:
        dataset_job = spec.model_copy(update={"dataset": dataset})
        return PromptRenderer(dataset_job, tokenizer, problem_set.placeholders, date=date, images=images)

    renderers = list(map(renderer_of, spec.dataset.sets, problems.training, strict=True))
    if spec.dataset.use_chat_template and not renderers[0].has_chat_template:
        logger.info("%s has no chat template, so prompts are plain text", spec.model.path)
    sources = [
        _prompt_set(source_problems, renderer, limit=limit, source=source_problems.source)
        for source_problems, renderer in zip(problems.training, renderers, strict=True)
    ]
    training, evaluation = _join_sources(sources) if spec.dataset.sources else sources[0], {}
    for data in problems.sets:
        if (held_out := problems.evaluation.get(data.name)) is not None:
            at = data.source_in(spec.dataset) if spec.dataset.sources else 0
            renderer = renderer_of(spec.dataset, held_out) if at is None else renderers[at]
            evaluation[data.name] = evaluation_set(spec, data, held_out, renderer, training)
    if problems.pins.is_new and not is_stated(spec, "dataset.maxPromptTokens"):
        # A few held-out rows may be long by chance.
        apart = [
            name
            for name, each in problems.evaluation.items()
            if all(each.rows is not source.rows for source in problems.training)
        ]
        check_default_limit(limit, [*sources, *map(evaluation.__getitem__, apart)])
    if not is_stated(spec, "evaluation.datasets") and spec.evaluation.stop is None:
        evaluation = {name: prompts for name, prompts in evaluation.items() if prompts.prompts}
    for prompts in (*sources, *evaluation.values()):
        check_any_fits(limit, prompts)
    of_size = check_sizes(problems, [len(each.prompts) for each in sources], [each.num_dropped for each in sources])
    for fact in problems.facts():
        logger.info("%s", fact)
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
    return replace(
        prompts,
        settings=data,
        record=evaluation_input(spec, data, problems),
        num_in_training=overlap(training, prompts),
    )


def _image_processor(spec: JobSpec, tokenizer: PreTrainedTokenizerBase) -> ImageProcessor:
    from gvm_tasks.images.processor import ImageProcessor  # loads torch, which text-only jobs can be checked without

    is_beside = Path(tokenizer.name_or_path, "config.json").is_file()  # an adapter has none
    folder = tokenizer.name_or_path if is_beside else locate(spec.model, with_weights=False).weights
    return ImageProcessor(spec.model, folder)


def _join_sources(sources: Sequence[PromptSet]) -> PromptSet:
    starts = itertools.accumulate((len(source.prompts) for source in sources), initial=0)
    return PromptSet(
        prompts=JoinedPrompts([source.prompts for source in sources]),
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
        with_images={
            name: start + at
            for source, start in zip(sources, starts, strict=False)
            for name, at in source.with_images.items()
        },
    )


def overlap(train: PromptSet, evaluation: PromptSet) -> int:
    """Number of evaluation prompts that are also training prompts."""
    return int(np.isin(evaluation.fingerprints, train.fingerprints).sum())


def _prompt_set(problems: Problems, renderer: PromptRenderer, *, limit: int, source: str) -> PromptSet:
    # A BOS that is left out still counts, because the set of prompts must stay the same for a run that resumes.
    lengths = Lengths(renderer, limit - renderer.num_repeated)
    numbers, fingerprints, contents = array("q"), array("q"), array("I")
    answers, questions = hashlib.sha256(), hashlib.sha256(b"[")
    num_dropped, markup = 0, ""
    warnings: dict[str, SpecProblem] = {}
    with_images: dict[str, int] = {}
    template_columns: dict[str, hashlib._Hash] = defaultdict(hashlib.sha256)
    for number, batch in enumerate(itertools.batched(problems, _BATCH, strict=False)):
        if not renderer.is_chat:
            problems.require_text(batch)
        if number == 0:
            renderer.check_chat_template(batch[0])
        warnings = check_conversations(batch, problems, renderer) | warnings
        kept = list(itertools.compress(batch, lengths.fit(batch)))
        num_dropped += len(batch) - len(kept)
        # Hashes, batch by batch, the JSON of a list with one entry for each prompt.
        entries = [[problem.question, *problem.values, *(image.digest for image in problem.images)] for problem in kept]
        listed = json.dumps(entries, ensure_ascii=False)[1:-1]
        with_images |= {problem.id: at for at, problem in enumerate(kept, len(numbers)) if problem.images}
        questions.update(f", {listed}".encode() if numbers and kept else listed.encode())
        answers.update(ids_and_answers(kept))
        for problem in kept:
            for column, cell in renderer.template_cells(problem).items():
                template_columns[column].update(json.dumps(cell, default=str).encode() if cell else b"-")
        markup = markup or renderer.special.first_in(listed)
        numbers.extend(problem.number for problem in kept)
        fingerprints.extend(problem.fingerprint for problem in kept)
        contents.extend(map(problems.content, kept))
    questions.update(b"]")
    return PromptSet(
        prompts=LazyPrompts(problems, numbers, renderer, source=source),
        num_dropped=num_dropped,
        num_unanswered=problems.num_unanswered,
        answers=answers.hexdigest(),
        questions=questions.hexdigest(),
        template_columns={column: digest.hexdigest() for column, digest in template_columns.items()},
        fingerprints=fingerprints,
        contents=contents,
        markup=markup,
        warnings=tuple(warnings.values()),
        with_images=with_images,
    )


def check_conversations(
    batch: Sequence[Problem], problems: Problems, renderer: PromptRenderer
) -> dict[str, SpecProblem]:
    """Raise ValueError if the chat template loses a part of a row.

    If the omission may be deliberate, returns warnings keyed by their fix.
    """
    warnings: dict[str, SpecProblem] = {}
    for problem in batch:
        if not (problem.messages or problem.tools or problem.images):
            continue
        try:
            if problem.images:
                renderer.text(problem)
            omissions = renderer.omissions(problem)
        except ValueError as error:
            fault, row = SpecError.wrapping(error), problems.rows.where(problem.number)
            raise SpecError(fault.field, f"{fault.reason} ({row})", fault.fix) from error
        for omission in omissions:
            warning = SpecProblem(
                f"{problems.field_name}.path",
                f"{problems.rows.where(problem.number)}: the chat template leaves out {omission.what}",
                f"{omission.fix}, or set another spec.model.chatTemplate",
            )
            if not omission.may_be_meant:
                raise SpecError.wrapping(warning)
            warnings.setdefault(omission.fix, warning)
    return warnings
