"""What a run records about the content of its inputs, so that later commands need not derive it again."""

import hashlib
import json
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, ClassVar, Self

from pydantic import Field, ValidationError

from gvm_api.base import UNSET, Contract
from gvm_api.errors import SpecProblem
from gvm_api.keys import slow_digest
from gvm_api.migrations.pins import current_pins
from gvm_api.spec.job import POLICY_PATH, TEACHER_PATH, JobSpec
from gvm_runs.directory import RunDirectory, replace_file
from gvm_runs.disk.checksums import SUMS, sha256
from gvm_runs.pins import RunPins


class _File(Contract):
    FILE: ClassVar[str]

    @classmethod
    def read(cls, folder: Path) -> Self | None:
        """The record in a folder. None if it has none. Raises ValueError if it is damaged."""
        file = folder / cls.FILE
        try:
            return cls.model_validate_json(file.read_bytes(), extra="ignore") if file.is_file() else None
        except ValidationError as error:
            raise ValueError(f"{file}: is damaged; restore it, or delete it to go on without its checks") from error

    def write(self, folder: Path) -> None:
        """Replace the record in a folder."""
        replace_file(folder / self.FILE, self.model_dump_json(indent=2) + "\n")


class ModelOrigin(_File):
    """Where a model comes from. The learner writes it into every model's folder, so copies keep it."""

    FILE: ClassVar[str] = "gvm_checkpoint.json"

    iteration: int
    base_weights: str
    """`ModelInput.weights` of the model that the run started from, to which an adapter has to be added."""
    training: str
    """`RunInputs.training` of the run."""
    sft: str | None = UNSET
    """`RunInputs.sft` of the run."""
    pins: RunPins | None = UNSET
    """What the run has pinned. None if the record lacks it."""


class SourceJob(_File):
    """The job from which a model was copied, because a path such as job://first named it. It lies in the copy."""

    FILE: ClassVar[str] = "gvm_source.json"

    job: str
    iteration: int
    role: str
    """`ChosenModel.role`."""
    hub_model: str | None = None
    """The hub ID from which that job started, directly or through other jobs."""

    @property
    def model(self) -> str:
        """For example: the best model."""
        return f"the {self.role} model" if self.role else "the model"


def pins_of_checkpoint(loop_state: bytes, origin: bytes | None) -> RunPins:
    """The pins that a checkpoint shows, given its loop.json and the `ModelOrigin` of its model, if it has one.

    Raises:
        ValueError: one of the files is damaged.
    """
    state, model = json.loads(loop_state), json.loads(origin or "{}")
    if not (isinstance(state, dict) and isinstance(model, dict)):
        raise ValueError("a file contains no object")
    pins = RunPins.model_validate(current_pins(model), extra="ignore")
    return pins.model_copy(update={"is_new": False})


def pins_of_run(run: RunDirectory) -> RunPins | None:
    """The pins of the newest checkpoint that has readable ones. None if there is no such checkpoint."""
    for checkpoint in reversed(run.find_checkpoints().values()):
        origin = checkpoint / "model" / ModelOrigin.FILE
        with suppress(OSError, ValueError):  # the checkpoint's checksums show the damage
            loop_state = (checkpoint / "loop.json").read_bytes()
            pins = pins_of_checkpoint(loop_state, origin.read_bytes() if origin.exists() else None)
            return pins.model_copy(update={"tokenizer": next(_intact_tokenizers(run), None)})
    return None


def _intact_tokenizers(run: RunDirectory) -> Iterator[str]:
    """The checkpoints' folders with a tokenizer, newest first. It is read before the checkpoints are verified."""
    for checkpoint in reversed(run.find_checkpoints().values()):
        with suppress(OSError, ValueError):
            lines = (checkpoint / SUMS).read_text().splitlines() if (checkpoint / SUMS).exists() else ()
            sums = {checkpoint / name: sum_ for sum_, _, name in (line.partition("  ") for line in lines)}
            files = (file for file in sums if file.parent.name == "model" and file.suffix != ".safetensors")
            if (checkpoint / "model/tokenizer_config.json").is_file() and all(sha256(f) == sums[f] for f in files):
                yield str(checkpoint / "model")


def pins_of_evaluation(spec: JobSpec, run_dir: Path | None) -> RunPins:
    """`pins_of_model` for the job's model. If the job has the reward of this run, it calls it as the run does."""
    pins = pins_of_model(spec.model.path)
    if run_dir is None or not (run := RunDirectory(run_dir)).job.is_file():
        return pins
    if (of_run := pins_of_run(run)) is not None:  # its fingerprints depend on them
        pins = pins.model_copy(update={"setting_columns": of_run.setting_columns})
    functions = [[part.function for part in each.reward.resolved_parts] for each in (spec, run.read_job().spec)]
    recorded = of_run if functions[0] == functions[1] else None
    of_rewards = {"passes_columns", "keeps_defaults", "has_call_answers"}
    calling = recorded.model_dump(by_alias=False, include=of_rewards) if recorded else {}
    return pins.model_copy(update=calling)


def pins_of_model(path: str) -> RunPins:
    """The pins for evaluating a model. Nothing is trained then, so any rows may be asked."""
    model = Path(path)
    is_result = (model / ModelOrigin.FILE).is_file() or any(
        folder.name == "checkpoints" and RunDirectory(folder.parent).job.is_file()
        for folder in model.absolute().parents[:2]
    )
    return RunPins(left_out=(), is_new=not is_result)


class PromptFrame(Contract):
    """What the chat template gets with every question."""

    system: list[dict[str, Any]] = Field(default_factory=list)
    """The first messages, from the job or the rows."""
    history: list[dict[str, Any]] = Field(default_factory=list)
    """The messages between those and the question."""
    prefill: list[dict[str, Any]] = Field(default_factory=list)
    tools: list[dict[str, Any]] = Field(default_factory=list)
    variables: dict[str, Any] = Field(default_factory=dict)
    varying: list[str] = Field(default_factory=list)
    """The fields above that differ between rows, and are left empty."""


class ModelInput(Contract):
    """A policy or a teacher."""

    path: str
    """The model's path as written in the job."""
    base: str
    """Directory or hub ID of the weights: `path`, or what the adapter there names."""
    is_on_hub: bool
    """Whether `base` is a hub ID."""
    is_pinned: bool
    """Whether `path` is a hub ID, of which checkpoints record the commit."""
    weights: str
    """Fingerprint of the weights in `base`."""
    adapter: str | None = None
    """Fingerprint of the adapter in `path`."""
    files: dict[str, str] = Field(default_factory=dict)
    """Checksums of the configuration and the tokenizer, by file name."""
    num_parameters: int | None = UNSET
    """Number of parameters in `base`. None if its weights are not safetensors, or if the record lacks it."""

    def has_weights_of(self, other: ModelInput) -> bool:
        """Whether both have the same weights and adapter, regardless of their paths."""
        return (self.weights, self.adapter) == (other.weights, other.adapter)


class EvaluationInput(Contract):
    """An evaluation set."""

    rows: str
    """Checksum of its rows."""
    settings: str
    """Checksum of the settings in job.yaml by which they are rendered, sampled and judged."""
    held_out: dict[int, int] = Field(default_factory=dict)
    """With holdOut: the fingerprint of each chosen prompt, by row number."""

    @property
    def fingerprint(self) -> str:
        """The fingerprint that this set's scores record."""
        return f"{self.rows[:12]}-{self.settings[:12]}"

    def hardened(self) -> EvaluationInput:
        """The record for settings with hidden text, which anybody could otherwise guess from their checksum."""
        return self.model_copy(update={"settings": slow_digest(self.settings, "evaluation")})

    def has_settings_of(self, before: EvaluationInput) -> bool:
        """Whether the settings are those of an earlier record, which need not be `hardened`."""
        return self.settings == before.settings or self.settings == before.hardened().settings

    def changes_from(self, before: EvaluationInput) -> str:
        """What differs, for messages: rows, settings, both, or nothing."""
        is_same = {"rows": self.rows == before.rows, "settings": self.has_settings_of(before)}
        return " and ".join(name for name in is_same if not is_same[name])


class RunInputs(_File):
    """The record in a run directory. Each checkpoint has a copy."""

    FILE: ClassVar[str] = "inputs.json"

    working_directory: str
    """Where the job's relative paths begin."""
    run_directory: str
    """The run directory relative to `working_directory`, which locates the latter after both have moved."""
    model: ModelInput
    replaced_model: ModelInput | None = None
    """The model that the run started from, if it has since been resumed while `model` had other weights."""
    teacher: ModelInput | None = None
    """The teacher. None if there is none, or if it runs on a server."""
    training: str
    """Checksum of the training prompts."""
    template_columns: dict[str, str] = Field(default_factory=dict)
    """Checksums of the tools and variables that their rows give the chat template. Empty if not recorded."""
    left_out: list[int] = Field(default_factory=list)
    """Hashes of the training set's questions that the run keeps for evaluation. Empty if not recorded."""
    sft: str | None = UNSET
    """Checksum of the questions and responses for `sft`, as they were when the run began."""
    frame: PromptFrame | None = UNSET
    """None for plain text, images and episodes, and if the record lacks it."""
    placeholders: list[str] | None = UNSET
    """The names in the first source's prompt template that stand for columns. None if not recorded."""
    evaluation: dict[str, EvaluationInput] = Field(default_factory=dict)
    """The evaluation sets by name."""
    code: str = ""
    """Checksum of the user's modules for rewards and the environment."""
    columns: dict[str, str] = Field(default_factory=dict)
    """Checksums of the training set's columns that this code reads, by name. Empty if not recorded."""

    @property
    def code_fingerprint(self) -> str | None:
        """The short form of `code` that scores record."""
        return hashlib.sha256(self.code.encode()).hexdigest()[:12] if self.code else None

    @property
    def models(self) -> dict[str, ModelInput]:
        """The models by the field with their path, as in `JobSpec.models`."""
        return {POLICY_PATH: self.model} | ({TEACHER_PATH: self.teacher} if self.teacher else {})

    def with_models(self, models: Mapping[str, ModelInput]) -> Self:
        """A copy in which these entries of `models` are replaced."""
        names = {POLICY_PATH: "model", TEACHER_PATH: "teacher"}
        return self.model_copy(update={names[field]: model for field, model in models.items()})

    @property
    def initial_model(self) -> ModelInput:
        """The model that the run started from."""
        return self.replaced_model or self.model

    def code_warnings(self, before: RunInputs) -> list[SpecProblem]:
        """A warning if the user's code is not the one that judged the earlier scores."""
        if not before.code or before.code == self.code:
            return []
        change = "the code of the reward or the environment has changed"
        return [SpecProblem("", f"{change}, so new scores are not comparable with earlier ones")]
