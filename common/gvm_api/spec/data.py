"""The prompts to train on and to evaluate with: `dataset` and `evaluation`."""

from typing import Annotated, Any, Literal, Self

from pydantic import Field

from gvm_api.base import UNSET, SpecPart, rule
from gvm_api.spec.affects import Inputs, Learning, Scoring, Setup
from gvm_api.spec.reward import Label
from gvm_api.spec.rules.data import DATASET, EVALUATION, EVALUATION_DATASET, STOP, TEMPLATES, unique_names
from gvm_api.spec.values import Fraction, Location, Name, Positive, Template

EvaluationMetric = Literal["accuracy", "reward"]
PartNames = Annotated[tuple[Label, ...], Field(max_length=16)]
_OPEN: Any = Field(default_factory=str, exclude_if=lambda text: not text)
"""Default of a text that the data decides. It is not written out before that."""


class DataSpec(SpecPart):
    """A data set with one prompt per row."""

    path: Inputs[Location]
    """A .jsonl, .json, .parquet, .csv or .tsv file, also compressed (.gz), a directory of such files or one that
    `datasets` saved, or the hub ID of a Hugging Face data set."""

    config: Learning[Name | None] = None
    """Configuration of a hub data set, the `name` argument of `load_dataset`. Unset: the default configuration."""

    split: Learning[Name] = "train"
    """Split of a hub data set or a directory. Single files have only the split `train`."""

    prompt_field: Learning[Name] = "prompt"
    """Column with the question: either text or a list of chat messages, which CSV files contain as JSON."""

    answer_field: Learning[Name] = "answer"
    """Column with the correct answer. `a.b` is the entry b of the objects in column a. `a.items` reads a text such as
    ["4", "four"] as an array, and `a.alternatives` also "4, four". Rows with an empty answer are left out. "": the rows
    have no answers, and the reward needs none."""

    id_field: Learning[Name | None] = None
    """Column with a unique ID for each row. Set it if rows may be added or reordered between runs. Unset: rows are
    numbered."""

    image_field: Learning[Name | None] = UNSET
    """Column with an image or a list of them: paths relative to the data file, bytes as `datasets` saves them, or URLs.
    If the messages contain their images, name their column. "": none. Unset: that of `dataset`, or none."""

    limit: Learning[Annotated[int, Field(ge=1)] | None] = None
    """Number of rows to use, from the first one. Unset: all rows."""

    @property
    def is_single_file(self) -> bool:
        """Whether `path` names one file, which has neither splits nor configurations."""
        return self.path.lower().removesuffix(".gz").endswith((".jsonl", ".json", ".parquet", ".csv", ".tsv"))


class DataSource(SpecPart):
    """One data set of a mixture. Fields that are unset have the value in `dataset`, which describes them."""

    rules = TEMPLATES

    name: Label
    """Name of the source in reports, and the beginning of its prompts' IDs."""

    path: Location
    """A file, a directory or a hub ID."""

    weight: Annotated[float, Field(gt=0)] = 1.0
    """The source's share of each iteration's prompts is its weight divided by all weights, whatever its size. Its share
    of the samples is up to the allocation."""

    rewards: PartNames = ()
    """Names of the `reward.parts` that judge this source. The first decides acceptance. Unset: all parts."""

    config: Name | None = None
    """Configuration of a hub data set."""

    split: Name | None = None
    """Split of a hub data set or a directory."""

    prompt_field: Name | None = None
    """Column with the question."""

    answer_field: Name | None = None
    """Column with the correct answer."""

    id_field: Name | None = None
    """Column with a unique ID for each row."""

    image_field: Name | None = UNSET
    """Column with the images. "": none."""

    limit: Positive | None = None
    """Number of rows to use, from the first one."""

    system_prompt: Template | None = None
    """System message placed before the question."""

    prompt_template: Template | None = None
    """Template of the user message."""


class DatasetSpec(DataSpec):
    """The training prompts, and how a row is turned into a prompt."""

    rules = DATASET

    path: Inputs[Annotated[str, Field(max_length=4096)]] = ""
    """A .jsonl, .json, .parquet, .csv or .tsv file, also compressed (.gz), a directory of such files or one that
    `datasets` saved, or the hub ID of a Hugging Face data set. Required unless there are `sources`."""

    sources: Inputs[Annotated[tuple[DataSource, ...], Field(max_length=32)]] = ()
    """Several data sets in place of `path`, mixed by weight."""

    missing_answers: Learning[Annotated[tuple[Name, ...], Field(max_length=32)] | None] = UNSET
    """Answers, such as `proof`, that mean that a row has none, also in evaluation sets. []: none. Unset: words that
    recur among mathematical answers, and leaving out over 2 % is refused."""

    system_prompt: Learning[Template | None] = None
    """System message placed before the question, except in rows whose chat messages have one of their own. Without a
    chat template it becomes plain text, followed by an empty line. Unset: no system message."""

    prompt_template: Learning[Template] = "{prompt}"
    """Template of the user message, or of the last message if a row contains several. `{prompt}` is replaced by the
    question, `{column}` by the value of any other column. A list of texts gets one line each, which `{column:A}` labels
    with letters, and `{column:0}` and `{column:1}` with numbers. `{column.entry}` is an entry of an object. The line
    with `{column?}` is left out where the cell is empty."""

    use_chat_template: Learning[bool] = True
    """Apply the chat template, if there is one. Set to false for base models that have one but expect plain text."""

    show_tools: Learning[bool | None] = UNSET
    """Whether the chat template gets the functions in a row's column `tools`. Unset: yes."""

    max_prompt_tokens: Learning[Positive] = 1024
    """Longest prompt, in tokens. Longer ones are dropped. Unset: 1024, and losing over 5 % is refused."""

    shuffle: Learning[bool] = True
    """Draw prompts in random order, reshuffled every epoch. The order depends only on algorithm.seed."""

    max_image_pixels: Learning[Positive | None] = UNSET
    """Larger images are scaled down to this many pixels. Unset: 524288. One of more than 64 million is refused."""

    image_hosts: Learning[Annotated[tuple[Name, ...], Field(max_length=32)] | None] = UNSET
    """Hosts from which images may be fetched, e.g. *.example.com. Unset: no URL in the data is fetched."""

    @property
    def image_pixels(self) -> int:
        """`max_image_pixels`, or its default."""
        return self.max_image_pixels or 2**19

    @property
    def sets(self) -> tuple[Self, ...]:
        """Each source as a data set of its own, with what it inherits. Without sources, only this one."""
        source_fields = [
            source.model_dump(by_alias=False, exclude={"name", "weight", "rewards"}, exclude_none=True)
            for source in self.sources
        ]
        return tuple(self.model_copy(update=fields | {"sources": ()}) for fields in source_fields) or (self,)

    @property
    def paths(self) -> str:
        """The paths of all sources, for messages."""
        return ", ".join(data.path for data in self.sets)


class EvaluationDataset(DataSpec):
    """A set whose questions are not trained on. Its prompts are rendered like the training prompts."""

    rules = EVALUATION_DATASET

    path: Inputs[Annotated[str, Field(max_length=4096)]] = _OPEN
    """A file, a directory or a hub ID. Unset: the training data with its columns, from which rows are held out unless
    there is a `split`."""

    split: Learning[Annotated[str, Field(max_length=253)]] = _OPEN
    """Split of a hub data set or a directory. Unset: validation or test; with holdOut on the training data, its
    split."""

    name: Label
    """Name of the set in metrics and reports."""

    source: Label | None = None
    """The entry of `dataset.sources` whose templates and rewards this set has. Unset: the one with the same name, or
    else with the same path, or else those of `dataset`."""

    rewards: PartNames = ()
    """Names of the `reward.parts` for this set, as in a source. The first decides acceptance, and is the only one
    asked unless evaluation.metric is reward. Unset: those of its source, or all, beginning with reward.acceptBy."""

    hold_out: Positive | None = None
    """Number of rows to evaluate on, spread over the data set and the same in every run. Unset: all rows; without
    `path`, a tenth, up to 500 on GPUs and 64 on CPUs."""

    samples: Positive = 1
    """Responses per prompt, by default 1; accuracy is the mean over them (avg@k). Needs a temperature above 0 if more
    than 1."""

    pass_at: Annotated[tuple[Positive, ...], Field(max_length=8)] = ()
    """Values of k, at most `samples`, for which pass@k is reported: the chance that one of k responses is accepted."""

    temperature: Annotated[float, Field(ge=0)] = 0.0
    """Sampling temperature. 0, the default, is greedy decoding."""

    top_p: Annotated[float, Field(gt=0, le=1)] = 1.0
    """Nucleus sampling: the smallest set of tokens with this probability. 1 samples from all of them."""

    top_k: Positive | None = UNSET
    """Sample only from this many of the likeliest tokens. Default: from all."""

    max_response_tokens: Positive | None = None
    """Longest response, in tokens. Unset: rollout.maxResponseTokens."""

    def model_post_init(self, _context: Any, /) -> None:
        """A single file has no split to choose."""
        if not self.split and self.is_single_file:
            self.__dict__["split"] = "train"

    @property
    def is_from_training(self) -> bool:
        """Whether it names no rows of its own, and takes some from the training set."""
        return not (self.path or self.split)

    def located(self, dataset: DatasetSpec) -> Self:
        """If the set has no path: the set with that of its training data, and with the columns that it leaves open."""
        if self.path:
            return self
        names = [name for name in DataSpec.model_fields if name not in ("path", "split", "limit")]
        names = [name for name in names if getattr(self, name) == DataSpec.model_fields[name].default]
        training = dataset.sets[self.source_in(dataset) or 0]
        update = {name: getattr(training, name) for name in ("path", *names)}
        if self.is_from_training:
            update |= {"split": training.split, "limit": min(filter(None, (self.limit, training.limit)), default=None)}
        return self.model_copy(update=update)

    def source_in(self, dataset: DatasetSpec) -> int | None:
        """The index of this set's entry in `dataset.sources`, by name or else by path and config. None without one."""
        if not dataset.sources:
            return None
        by_name = [at for at, source in enumerate(dataset.sources) if source.name == (self.source or self.name)]
        by_path = [
            at for at, source in enumerate(dataset.sets) if (source.path, source.config) == (self.path, self.config)
        ]
        return next(iter(by_name + by_path), None)


class StopSpec(SpecPart):
    """Ends a job before maxIterations, by evaluation.metric on the first set. It succeeds, and names its best
    checkpoint. The evaluation before training does not count."""

    rules = STOP

    at_accuracy: Fraction | None = None
    """Stop at the first evaluation with at least this accuracy, between 0 and 1. Iteration 0 does not count."""

    at_reward: float | None = UNSET
    """Stop at the first evaluation with at least this mean reward."""

    patience: Positive | None = None
    """Stop after this many evaluations in a row without an improvement of evaluation.metric."""


class EvaluationSpec(SpecPart):
    """Held-out accuracy, measured during the run and at its end."""

    rules = EVALUATION

    every_iterations: Setup[Positive | None] = UNSET
    """Iterations between evaluations. Unset: 5, or more to keep them under 10 % of a long run's time."""

    before_training: Setup[bool] = True
    """Whether the initial model is evaluated too, and the result of `sft`."""

    datasets: Scoring[Annotated[tuple[EvaluationDataset, ...], Field(max_length=32)]] = ()
    """Held-out sets. The first gives the job's accuracy, and decides which checkpoint is best. Unset: rows of the
    training set, or of each source. []: no evaluation."""

    metric: Scoring[EvaluationMetric] = "accuracy"
    """Which result on the first set chooses the best checkpoint and counts for `stop`. With reward, evaluation asks all
    of a set's reward.parts. Unset: that of the target in `stop`, or else reward if the job trains on your own."""

    stop: Setup[StopSpec | None] = None
    """When to end the job early. Unset: it runs until algorithm.maxIterations."""

    @rule
    def _names_differ(self) -> None:
        unique_names("datasets", "set").check(self)  # the CRD needs no rule, because names are this list's keys
