"""The prompts of a run. `loading` makes them from its data sets."""

import hashlib
import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import EvaluationDataset, JobSpec
from gvm_runs.inputs import EvaluationInput
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.prompts.lazy_prompts import LazyPrompts, source_parts
from gvm_tasks.prompts.problems import Problem

SMALLER_IMAGES = "lower spec.dataset.maxImagePixels (for SmolVLM, set do_image_splitting: false in processorKwargs)"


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
    former_checksum: str | None = None
    """The checkpoint's checksum of the same rows, if a migration has found that they are now read in another way."""
    markup: str = ""
    """A special token that rows contain as text, if there is one."""
    warnings: Sequence[SpecProblem] = ()
    with_images: Mapping[str, int] = field(default_factory=dict)
    """Index of each prompt that has images, by its ID."""
    settings: EvaluationDataset | None = None
    """An evaluation set as in the job, with what the data has decided. None for the training set."""
    record: EvaluationInput | None = None
    """Checksums of an evaluation set's rows and settings. None for the training set."""
    num_in_training: int = 0
    """How many prompts of an evaluation set are also in the training set (see `loading.overlap`)."""

    def restore_images(self, prompt: Prompt) -> Prompt:
        """A prompt from a checkpoint with its images again, which only the data set keeps."""
        at = self.with_images.get(prompt.id)
        return prompt if at is None else replace(prompt, token_ids=self.prompts[at].token_ids)

    @property
    def sizes(self) -> list[int]:
        """Numbers of prompts in the sources, which follow one another in `prompts`."""
        return [len(part) for part in source_parts(self.prompts)]

    @property
    def left_out(self) -> set[int]:
        """`Problem.gist` of the questions that the training set has, but keeps for evaluation."""
        return {gist for source in by_source(self) for gist in source.problems.skipped}

    @property
    def checksum(self) -> str:
        """Depends on IDs, answers, questions and their order. Checkpoints record it, so it must never change."""
        return (self.answers or hashlib.sha256(ids_and_answers(self.prompts)).hexdigest()) + self.questions

    def continues(self, checksum: str) -> bool:
        """Whether a run that recorded `checksum` had these rows. A checkpoint may have only its start, or nothing."""
        return self.checksum.startswith(checksum) or checksum == self.former_checksum


def decided_sets(held_out: Mapping[str, PromptSet]) -> tuple[EvaluationDataset, ...]:
    """The `evaluation.datasets` with which the job runs."""
    return tuple(prompts.settings for prompts in held_out.values() if prompts.settings)


def other_prompts(spec: JobSpec, change: str = "") -> SpecError:
    """The error for a run whose training set has changed."""
    return SpecError(
        "spec.dataset.path",
        f"the prompts of {spec.dataset.paths!r} are not those with which this run started{change and ': '}{change}",
        "restore them, or start anew with gvm run FILE --new, or as a job with another name",
    )


def markup_remark(subject: str, markup: str) -> tuple[str, str]:
    """What happens to a special token in the rows' texts, and the fix."""
    return (
        f"{subject} contain {markup}, which the model reads as text, not as a special token",
        "if they are chats that were already rendered, store their messages instead, with role and content",
    )


def remarks(training: PromptSet, held_out: Mapping[str, PromptSet]) -> list[SpecProblem]:
    """What the user should know about the data, although the run can use it."""
    warnings = list(training.warnings)
    for name, prompts in {"the training set": training, **held_out}.items():
        if prompts.num_dropped:
            reason = f"{prompts.num_dropped} prompts of {name} exceed dataset.maxPromptTokens and are left out"
            if prompts.num_dropped == 1:
                reason = f"1 prompt of {name} exceeds dataset.maxPromptTokens and is left out"
            fix = f"images count too, so raise it, or {SMALLER_IMAGES}" if prompts.with_images else ""
            warnings.append(SpecProblem("", reason, fix))
        if prompts.markup:
            warnings.append(SpecProblem("", *markup_remark(f"prompts of {name}", prompts.markup)))
    for name, prompts in held_out.items():
        if shared := prompts.num_in_training:
            reason = f"{shared} of {len(prompts.prompts)} prompts of {name} are also in the training set"
            warnings.append(SpecProblem("", reason))
    return warnings


def by_source(prompts: PromptSet) -> list[LazyPrompts]:
    """The prompts of each source of a set that `prompts_of` has made."""
    return [part for part in source_parts(prompts.prompts) if isinstance(part, LazyPrompts)]


def ids_and_answers(prompts: Iterable[Prompt | Problem]) -> bytes:
    """What `PromptSet.answers` is the checksum of."""
    return "".join([json.dumps([prompt.id, prompt.answer]) for prompt in prompts]).encode()
