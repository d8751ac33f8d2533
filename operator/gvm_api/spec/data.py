"""The prompts to train on and to evaluate with: `dataset` and `evaluation`."""

import re
from typing import Annotated

from pydantic import Field, field_validator

from gvm_api.base import SpecPart, rule
from gvm_api.spec.values import Location, Name, Positive, Template, refuse_escapes


class DataSpec(SpecPart):
    """A data set with one prompt per row."""

    path: Location
    """A .jsonl, .json, .parquet, .csv or .tsv file, also compressed (.gz), a directory of such files or one that
    `datasets` saved, or the hub ID of a Hugging Face data set."""

    config: Name | None = None
    """Configuration of a hub data set, the `name` argument of `load_dataset`. Unset: the default configuration."""

    split: Name = "train"
    """Split of a hub data set or a directory. Single files have only the split `train`."""

    prompt_field: Name = "prompt"
    """Column with the question: either text or a list of chat messages, which CSV files contain as JSON."""

    answer_field: Name = "answer"
    """Column with the correct answer, which is passed to the reward. `a.b` is the entry b of the objects in column a,
    such as reward_model.ground_truth. Rows with an empty answer are left out."""

    id_field: Name | None = None
    """Column with a unique ID for each row. Set it if rows may be added or reordered between runs. Unset: rows are
    numbered."""

    limit: Annotated[int, Field(ge=1)] | None = None
    """Number of rows to use, from the first one. Unset: all rows."""


class DatasetSpec(DataSpec):
    """The training prompts, and how a row is turned into a prompt."""

    system_prompt: Template | None = None
    """System message placed before the question, except in rows whose chat messages have one of their own. Without a
    chat template it becomes plain text, followed by an empty line. Unset: no system message."""

    prompt_template: Template = "{prompt}"
    """Template of the user message, or of the last message if a row contains several. `{prompt}` is replaced by the
    question, `{column}` by the value of any other column. A list of texts gets one line each, which `{column:A}` labels
    with letters, and `{column:0}` and `{column:1}` with numbers."""

    use_chat_template: bool = True
    """Apply the chat template, if there is one. Set to false for base models that have one but expect plain text."""

    max_prompt_tokens: Positive = 1024
    """Longest prompt, in tokens. Longer prompts are dropped, and the number dropped is reported. The default is that of
    the paper's code."""

    shuffle: bool = True
    """Draw prompts in random order, reshuffled every epoch. The order depends only on algorithm.seed."""

    @field_validator("prompt_template")
    @classmethod
    def _holds_a_column(cls, template: str) -> str:
        if not re.search(r"\{[^{}]+\}", template):
            raise ValueError("contains no column; write {prompt} where the question should go")
        return template

    @rule
    def _is_not_escaped(self) -> None:
        for name, text in (("systemPrompt", self.system_prompt), ("promptTemplate", self.prompt_template)):
            refuse_escapes(name, text)


class EvaluationDataset(DataSpec):
    """A held-out set. Its prompts are rendered like the training prompts."""

    name: str = Field(min_length=1, max_length=40, pattern=r"^[a-z0-9]([a-z0-9_-]*[a-z0-9])?$")
    """Name of the set in metrics and reports."""

    hold_out: Positive | None = None
    """Number of rows to evaluate on, spread over the data set and the same in every run. No row with one of their
    questions is trained on, so `path` may be that of the training set. Unset: all rows, and training uses all of its
    own."""

    samples: Positive = 1
    """Responses per prompt, by default 1; accuracy is the mean over them (avg@k). Needs a temperature above 0 if more
    than 1."""

    temperature: Annotated[float, Field(ge=0)] = 0.0
    """Sampling temperature. 0, the default, is greedy decoding."""

    top_p: Annotated[float, Field(gt=0, le=1)] = 1.0
    """Nucleus sampling: the smallest set of tokens with this probability. 1 samples from all of them."""

    max_response_tokens: Positive | None = None
    """Longest response, in tokens. Unset: rollout.maxResponseTokens."""

    @rule
    def _greedy_once(self) -> None:
        if self.temperature == 0 and self.samples > 1:
            raise ValueError(
                f"samples {self.samples} at temperature 0 would all be the same; set a temperature above 0, or "
                "samples: 1"
            )


class EvaluationSpec(SpecPart):
    """Held-out accuracy, measured before training, after it, and at regular intervals."""

    every_iterations: Positive = 5
    """Iterations between evaluations."""

    datasets: Annotated[tuple[EvaluationDataset, ...], Field(max_length=32)] = ()
    """Held-out sets. The accuracy on the first one is shown as the job's accuracy and decides which checkpoint is
    best. Split and columns have the same defaults as in spec.dataset."""

    @field_validator("datasets")
    @classmethod
    def _names_differ(cls, datasets: tuple[EvaluationDataset, ...]) -> tuple[EvaluationDataset, ...]:
        names = [d.name for d in datasets]
        twice = sorted({n for n in names if names.count(n) > 1})
        if twice:
            raise ValueError(f"name {twice[0]!r} is used twice; give each set a different name")
        return datasets
