"""The GVMTrainingJob: its metadata, and a spec whose sections must fit together."""

from typing import Annotated, Any, Literal

from pydantic import ConfigDict, Field, field_validator, model_validator

from gvm_api import names
from gvm_api.base import UNSET, Contract, SpecPart, rule
from gvm_api.errors import SpecError
from gvm_api.spec import defaults
from gvm_api.spec.affects import Nothing, Pods, Setup
from gvm_api.spec.allocation import AllocationSpec
from gvm_api.spec.code import CodeSpec
from gvm_api.spec.data import DatasetSpec, EvaluationSpec
from gvm_api.spec.environment import EnvironmentSpec
from gvm_api.spec.metadata import CommonMetadataSpec
from gvm_api.spec.model import ModelSpec
from gvm_api.spec.reward import RewardSpec
from gvm_api.spec.roles import AllocatorSpec, LearnerSpec, RolloutSpec
from gvm_api.spec.rules import ACROSS_SECTIONS
from gvm_api.spec.running import RunPolicySpec, StorageSpec, WeightSyncSpec
from gvm_api.spec.sft import SftSpec
from gvm_api.spec.teacher import TEACHER
from gvm_api.spec.training import AlgorithmSpec

API_VERSION = "gvm.rlhflow.dev/v1alpha1"
KIND = "GVMTrainingJob"

POLICY_PATH, TEACHER_PATH = MODEL_PATHS = ("spec.model.path", f"{TEACHER}.path")
"""The fields that name a model for the learner to load."""
OPERATOR = "gvm.rlhflow.dev/gvm-operator"
"""The controller that runs a job whose `managedBy` is unset."""


class JobSpec(SpecPart):
    """What to train, and how and where to run it."""

    rules = ACROSS_SECTIONS

    model: ModelSpec
    """The model to train."""

    dataset: DatasetSpec
    """Training prompts and their answers."""

    reward: RewardSpec = RewardSpec()
    """How responses are judged."""

    code: Pods[CodeSpec | None] = None
    """Your own rewards, losses, tools and agents, without building a container image. Unset: modules are imported
    from the learner's working directory and its PYTHONPATH."""

    environment: EnvironmentSpec | None = None
    """Tools or an agent, for episodes of several turns. Unset: the model answers once."""

    sft: SftSpec | None = UNSET
    """Supervised fine-tuning on worked examples before the first iteration. Its result is iteration 0, and the KL
    reference. Unset: none."""

    algorithm: AlgorithmSpec = AlgorithmSpec()
    """The update rule, and how long to train."""

    allocation: AllocationSpec = AllocationSpec()
    """How the sampling budget is divided among the prompts."""

    rollout: RolloutSpec = RolloutSpec()
    """The vLLM servers that sample responses."""

    learner: LearnerSpec = LearnerSpec()
    """The torchrun processes that train the model."""

    allocator: AllocatorSpec = AllocatorSpec()
    """The service that decides how many samples each prompt gets."""

    weight_sync: WeightSyncSpec = WeightSyncSpec()
    """How new weights get from the learner to the servers."""

    evaluation: EvaluationSpec = EvaluationSpec()
    """Held-out accuracy."""

    storage: StorageSpec = StorageSpec()
    """Where checkpoints, samples and metrics are kept."""

    run_policy: Nothing[RunPolicySpec] = RunPolicySpec()
    """Restarts, deadlines, and what happens when the job ends."""

    common_metadata: Pods[CommonMetadataSpec | None] = None
    """Labels and annotations of everything that is created for the job. Unset: only the operator's own."""

    suspend: Nothing[bool] = False
    """Set to true to stop the job and free all its pods. Set back to false to start it, or to resume it from the last
    checkpoint."""

    managed_by: Setup[Annotated[str, Field(max_length=63, pattern=r"^[a-z0-9.-]+/[A-Za-z0-9/._-]+$")] | None] = None
    """The controller that runs this job. Unset: gvm.rlhflow.dev/gvm-operator, the GVM operator, which ignores jobs with
    any other value, such as kueue.x-k8s.io/multikueue. Cannot be changed later."""

    def model_post_init(self, _context: Any, /) -> None:
        """Derive the defaults, before any rule across sections is checked."""
        self.__dict__.update(defaults.with_defaults(self))

    @rule
    def _keeps_its_rules(self) -> None:
        # A section was checked before it had its derived values.
        if conflict := next(defaults.conflicts(self), None):
            raise conflict

    @property
    def batch_size(self) -> float:
        """Samples of an iteration, on average."""
        return self.algorithm.prompts_per_iteration * self.allocation.samples_per_prompt

    @property
    def num_probes(self) -> int:
        """Sequences that a server draws at once for a parity probe: some without images, and as many with them."""
        return self.weight_sync.parity_samples * (1 + self.has_images)

    @property
    def has_images(self) -> bool:
        """Whether prompts may have images, which is the case if any image setting is used."""
        dataset = self.dataset
        columns = [dataset.image_field, *(source.image_field for source in dataset.sources)]
        columns += [data.image_field for data in self.evaluation.datasets]
        return any((*columns, dataset.max_image_pixels, dataset.image_hosts, self.model.processor_kwargs))

    @property
    def longest_sequence(self) -> int:
        """Tokens of the longest sequence for which a server needs room, prompt and response together."""
        training_limit = self.rollout.max_response_tokens
        responses = [training_limit, *(data.max_response_tokens or training_limit for data in self.evaluation.datasets)]
        return self.dataset.max_prompt_tokens + max(responses)

    @property
    def max_checkpoints(self) -> int:
        """Checkpoints that exist at once: the last ones, the best, another good one, one being written, and sft's."""
        return self.storage.keep_last + 3 + (self.sft is not None)

    @property
    def teacher_model(self) -> ModelSpec | None:
        """The teacher, if the learner loads it."""
        teacher = self.algorithm.teacher
        return None if teacher is None or teacher.path is None else teacher.as_model(self.model)

    @property
    def models(self) -> dict[str, ModelSpec]:
        """The models that the learner loads, by the field with their path."""
        return {POLICY_PATH: self.model} | ({TEACHER_PATH: self.teacher_model} if self.teacher_model else {})

    @property
    def saves_reference(self) -> bool:
        """Whether checkpoints contain the KL reference, because it is the result of `sft`."""
        return self.sft is not None and self.algorithm.kl_coefficient > 0

    @property
    def syncs_adapter(self) -> bool:
        """Whether servers get only an adapter. NCCL sends the merged weights instead."""
        return self.model.lora is not None and self.weight_sync.backend != "nccl"

    @property
    def serves_adapter(self) -> bool:
        """Whether servers use an adapter through vLLM's LoRA support, instead of adding it to their weights."""
        return self.model.lora is not None and self.model.lora.serving == "adapter"

    @property
    def merges_on_servers(self) -> bool:
        """Whether servers read the model again at each weight sync, to add an adapter to it."""
        return self.syncs_adapter and not self.serves_adapter

    @property
    def counts_rewards(self) -> bool:
        """Whether training follows the values of rewards, and not only which responses were accepted."""
        return self.algorithm.family != "raft"

    @property
    def replays(self) -> bool:
        """Whether the job trains again on stored responses."""
        return self.num_replayed(num_samples=1) > 0

    def num_replayed(self, *, num_samples: int) -> int:
        """Stored responses for an iteration of `num_samples`: `replay.responsesPerIteration`, or its default."""
        if (chosen := self.algorithm.replay.responses_per_iteration) is not None:
            return chosen
        if not (self.allocation.is_installed or (self.allocation.selects and self.algorithm.family == "raft")):
            return 0
        if self.algorithm.loss == "gspo":  # its narrow bounds would clip nearly every stored response
            return 0
        if self.algorithm.advantage is not None:  # stored responses would bypass it
            return 0
        return min(2 * num_samples, self.algorithm.prompts_per_iteration)

    @property
    def predicts_accept_rates(self) -> bool:
        """Whether the learner predicts acceptance rates from the prompts, for the policy or for a baseline."""
        allocation = self.allocation
        return allocation.uses_predictions and (self.algorithm.fits_baseline or not allocation.is_uniform)

    @property
    def pilot_reuse(self) -> Literal["pooled", "fixed", "discard"]:
        """`allocation.pilotReuse`, with auto resolved to a choice that is unbiased."""
        allocation = self.allocation
        if allocation.parity == "reference":
            return "discard"
        if not allocation.has_two_stages:
            return "pooled"  # without a pilot, this has no effect
        if allocation.pilot_reuse != "auto":
            return allocation.pilot_reuse
        if allocation.grad_norm.source == "lagged":
            return "pooled"
        least = 2 if self.algorithm.family == "rloo" else 1  # each stage has an estimate of its own
        can_weigh = self.algorithm.weights != "token_mean" and allocation.min_samples >= least
        return "fixed" if can_weigh else "discard"


class Metadata(Contract):
    """The part of Kubernetes' object metadata that the job uses. Other fields are accepted and passed on."""

    model_config = ConfigDict(extra="allow")

    name: str = Field(min_length=1)
    """Name of the job. The names of its pods and other objects start with it."""

    namespace: str = "default"
    """Namespace of the job and everything created for it."""

    @property
    def is_generated(self) -> bool:
        """Whether `name` only stands in for the one that the API server will make from `generateName`."""
        return self.name == str((self.model_extra or {}).get("generateName", "")).rstrip("-")

    @model_validator(mode="before")
    @classmethod
    def _named_after_its_prefix(cls, metadata: Any) -> Any:
        prefix = metadata.get("generateName") if isinstance(metadata, dict) and not metadata.get("name") else None
        if not isinstance(prefix, str):
            return metadata
        try:
            names.check_job_name(f"{prefix}xxxxx")
        except ValueError as error:
            raise SpecError("", f"generateName gets five more characters, and {error}") from error
        return metadata | {"name": prefix.rstrip("-")}

    @field_validator("name")
    @classmethod
    def _leaves_room_for_suffixes(cls, name: str) -> str:
        names.check_job_name(name)
        return name


class GVMTrainingJob(Contract):
    """One training run, as submitted with `kubectl apply -f` or `gvm run`."""

    api_version: Literal["gvm.rlhflow.dev/v1alpha1"]
    kind: Literal["GVMTrainingJob"]
    metadata: Metadata
    spec: JobSpec
    status: dict[str, Any] | None = None
    """Written by the operator, ignored on input."""
