"""Where a job runs: the pods of servers, learner and allocator."""

import math
import re
from typing import Annotated, Any, Literal

from pydantic import AfterValidator, Field, field_validator

from gvm_api.base import UNSET, SpecPart, rule
from gvm_api.errors import SpecError
from gvm_api.spec.affects import Learning, Limits, Nothing, Pods, Setup
from gvm_api.spec.rules.hardware import POD, RESOURCES, ROLLOUT
from gvm_api.spec.values import Name, Positive, first_duplicate, gpus_in

KubernetesObject = dict[str, Any]
"""A fragment of the Kubernetes API, passed on unchanged."""


_QUANTITY = r"\+?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+|[KMGTPE]i|[numkMGTPE])?"
_LONGEST_QUANTITY = 32


def _quantity(value: Any) -> Any:
    if isinstance(value, float) and 0 < value < math.inf:
        raise SpecError(
            "", f"{value} is not a quantity for the API server", f"write {round(value * 1000)}m, or put it in quotes"
        )
    text = str(value) if isinstance(value, int | str) and not isinstance(value, bool) else ""
    if len(text) > _LONGEST_QUANTITY or not re.fullmatch(_QUANTITY, text):
        raise SpecError("", f"{value!r} is not a quantity", "write e.g. 500m, 4 or 16Gi")
    return value


# For the schema only: `_quantity` checks the same and suggests a fix.
_AMOUNT = Field(json_schema_extra={"pattern": f"^{_QUANTITY}$", "maxLength": _LONGEST_QUANTITY})
Quantity = Annotated[str, AfterValidator(_quantity), _AMOUNT]
"""An amount in Kubernetes notation, e.g. 500m, 4 or 16Gi."""

_Whole = Annotated[int, Field(json_schema_extra={"minimum": 0})]
Quantities = Annotated[dict[str, Annotated[str, _AMOUNT] | _Whole], Field(max_length=32)]
"""Amounts by resource name."""


class ResourceClaimSpec(SpecPart):
    """A resource claim from podTemplate.spec.resourceClaims that the main container uses, as in Kubernetes."""

    name: Name
    """Name of the claim in the pod."""

    request: Name | None = None
    """One request of the claim. Unset: everything the claim allocates."""


class ResourcesSpec(SpecPart):
    """Compute resources of the main container, as in Kubernetes."""

    rules = RESOURCES

    requests: Quantities = Field(default={})
    """Resources to reserve when scheduling, e.g. {cpu: 4, memory: 16Gi}."""

    limits: Quantities = Field(default={})
    """Most that the container may use, e.g. {nvidia.com/gpu: 1}. MIG slices such as nvidia.com/mig-3g.40gb count as
    GPUs."""

    claims: Annotated[tuple[ResourceClaimSpec, ...], Field(max_length=32)] = ()
    """Claims for GPUs under dynamic resource allocation; each counts as one GPU. Put claims for other devices into
    podTemplate."""

    @field_validator("requests", "limits", mode="before")
    @classmethod
    def _are_quantities(cls, quantities: Any) -> Any:
        for name, value in quantities.items() if isinstance(quantities, dict) else ():
            try:
                _quantity(value)
            except SpecError as error:
                raise SpecError("", f"{name} {error.reason}", error.fix) from None
        return quantities

    @property
    def num_gpus(self) -> int:
        """GPUs of one pod."""
        return sum(int(value) for value in gpus_in(self.limits).values()) + len(self.claims)

    @property
    def gpu_names(self) -> tuple[str, ...]:
        """Resource names of the GPUs that it limits, e.g. nvidia.com/gpu."""
        return tuple(gpus_in(self.limits))


def _text(entry: KubernetesObject, key: str) -> str:
    """The text that an entry has under a key; empty if there is none."""
    value = entry.get(key)
    return value if isinstance(value, str) else ""


def _refuse_duplicates(entries: tuple[KubernetesObject, ...], key: str) -> None:
    if value := first_duplicate([entry[key] for entry in entries]):
        raise SpecError("", f"{key} {value!r} is given twice", "remove one")


class PodSpec(SpecPart):
    """Settings of the pods, the same for every role."""

    rules = POD

    image: Pods[Annotated[str, Field(max_length=1024)] | None] = None
    """Container image. Unset: the operator's default for this role."""

    image_pull_policy: Pods[Literal["Always", "IfNotPresent", "Never"] | None] = None
    """When to pull the container image. Unset: Kubernetes' default."""

    image_pull_secrets: Pods[Annotated[tuple[KubernetesObject, ...], Field(max_length=16)]] = ()
    """Secrets for pulling container images, in addition to the operator's own."""

    resources: Pods[ResourcesSpec] = ResourcesSpec()
    """CPU, memory and GPUs of the main container."""

    env: Pods[Annotated[tuple[KubernetesObject, ...], Field(max_length=256)]] = ()
    """Environment variables, as in Kubernetes (name, and value or valueFrom)."""

    env_from: Pods[Annotated[tuple[KubernetesObject, ...], Field(max_length=64)]] = ()
    """Secrets or ConfigMaps whose keys become environment variables, e.g. a Hugging Face token."""

    node_selector: Pods[dict[str, Annotated[str, Field(max_length=63)]]] = Field(default={}, max_length=64)
    """Labels that a node must have."""

    tolerations: Pods[Annotated[tuple[KubernetesObject, ...], Field(max_length=64)]] = ()
    """Taints to tolerate, e.g. those of GPU or spot nodes."""

    affinity: Pods[KubernetesObject] = Field(default={})
    """Affinity rules, as in Kubernetes."""

    volumes: Pods[Annotated[tuple[KubernetesObject, ...], Field(max_length=64)]] = ()
    """Additional volumes of the pod."""

    volume_mounts: Pods[Annotated[tuple[KubernetesObject, ...], Field(max_length=64)]] = ()
    """Where the main container mounts the additional volumes."""

    security_context: Pods[KubernetesObject] = Field(default={})
    """Security context of the pod, merged over the default, which meets the restricted Pod Security Standard."""

    priority_class_name: Pods[Name | None] = None
    """Priority class of the pods. Unset: the cluster's default."""

    scheduler_name: Pods[Name | None] = None
    """Scheduler for the pods. Unset: the cluster's default."""

    max_unavailable: Pods[Annotated[int, Field(ge=0)] | None] = None
    """Pods that a voluntary disruption, such as draining a node, may stop at the same time. Unset: no
    PodDisruptionBudget is created."""

    pod_template: Pods[KubernetesObject] = Field(default={})
    """Anything else, as a pod template that is merged over the generated one. Containers are matched by name."""

    @field_validator("env")
    @classmethod
    def _has_names(cls, env: tuple[KubernetesObject, ...]) -> tuple[KubernetesObject, ...]:
        for index, entry in enumerate(env):
            name = _text(entry, "name")
            if not name:
                raise SpecError("", f"entry {index} has no name", "write - name: NAME, value: VALUE")
            if not isinstance(entry.get("value", ""), str):
                raise SpecError(
                    "", f"{name} has the value {entry['value']!r}, which is not a string", "write it in quotes"
                )
        _refuse_duplicates(env, "name")
        return env

    @field_validator("image_pull_secrets")
    @classmethod
    def _are_references(cls, secrets: tuple[KubernetesObject, ...]) -> tuple[KubernetesObject, ...]:
        for index, secret in enumerate(secrets):
            if set(secret) != {"name"} or not _text(secret, "name"):
                raise SpecError("", f"entry {index} is not a reference to a Secret", "write - name: SECRET")
        _refuse_duplicates(secrets, "name")
        return secrets

    @field_validator("volumes")
    @classmethod
    def _have_unique_names(cls, volumes: tuple[KubernetesObject, ...]) -> tuple[KubernetesObject, ...]:
        names = [_text(volume, "name") for volume in volumes]
        for index, name in enumerate(names):
            if not name:
                raise SpecError("", f"entry {index} has no name", "write - name: NAME and a volume source")
            if names.count(name) > 1:
                raise SpecError("", f"name {name!r} is already used", "choose another name for the volume")
        return volumes

    @field_validator("volume_mounts")
    @classmethod
    def _are_complete(cls, mounts: tuple[KubernetesObject, ...]) -> tuple[KubernetesObject, ...]:
        for index, mount in enumerate(mounts):
            if not _text(mount, "name") or not _text(mount, "mountPath"):
                raise SpecError("", f"entry {index} is incomplete", "write - name: VOLUME, mountPath: /PATH")
        _refuse_duplicates(mounts, "mountPath")
        return mounts

    @field_validator("pod_template")
    @classmethod
    def _is_a_template(cls, template: KubernetesObject) -> KubernetesObject:
        for key, value in template.items():
            if key not in ("metadata", "spec") or not isinstance(value, dict):
                raise SpecError(
                    "", f"key {key!r} is not part of a pod template", "write metadata: {...} or spec: {...}"
                )
        containers = template.get("spec", {}).get("containers", [])
        if not isinstance(containers, list) or not all(isinstance(c, dict) and "name" in c for c in containers):
            raise SpecError(
                "", "spec.containers: an entry has no name", "give the name of the container to change, e.g. learner"
            )
        return template


_TENSOR, _COPIES = "tensor-parallel-size", "data-parallel-size"
ENGINE_CAPACITY_ARGS = ("gpu-memory-utilization", _TENSOR, "max-num-seqs", "max-num-batched-tokens")
"""The engineArgs that only say how a server uses its machine, and do not affect the samples."""


class RolloutSpec(PodSpec):
    """The vLLM servers that sample responses."""

    rules = ROLLOUT

    replicas: Nothing[Annotated[int, Field(ge=1, le=1024)]] = 1
    """Number of servers, each with a full copy of the model. Can be changed while the job runs, unless `colocate` is
    set."""

    colocate: Setup[bool] = False
    """Let servers and learner take turns on the same GPUs: the servers sleep while the learner trains, and the learner
    moves its memory to the host while they sample. The job needs half the GPUs, but each switch takes a few seconds,
    and the host needs memory for a copy of the model per server. In a cluster, the servers run in the learner's
    pod, which gets the CPU and memory of both. Servers on CPUs do not sleep."""

    max_response_tokens: Learning[Positive] = 3072
    """Longest response, in tokens. Longer ones are cut off there and judged as they are. The default is that of the
    paper's code."""

    temperature: Learning[Annotated[float, Field(ge=0.01, le=2)]] = 1.0
    """Sampling temperature of training samples. The learner computes its probabilities at the same temperature, so
    training improves the policy as it is sampled at this temperature."""

    top_p: Learning[float] = 1.0
    """Nucleus sampling of training samples. Must be 1, because any other value samples from a different distribution
    than the one being trained."""

    stop: Learning[
        Annotated[tuple[Annotated[str, Field(min_length=1, max_length=256)], ...], Field(max_length=16)]
    ] = ()
    """Texts that end a response in training and evaluation, e.g. ["</answer>"]. The response keeps the text, up to the
    end of the token that completes it. Built-in rewards ignore it, unless the answer needs it."""

    stop_token_ids: Learning[Annotated[tuple[Annotated[int, Field(ge=0)], ...], Field(max_length=16)]] = ()
    """Tokens that end a response as the model's EOS does: they are trained on, but the reward does not see them."""

    concurrency: Pods[Positive] = 256
    """Most responses that one server generates at the same time (vLLM's max-num-seqs), for each copy of the model if
    engineArgs sets data-parallel-size. The learner sends fewer if no more of the usual length fit the server's KV
    cache. Raise it for small models on large GPUs, and lower it if a server runs out of GPU memory."""

    request_timeout_seconds: Pods[Annotated[float, Field(gt=0)]] = 600.0
    """Seconds in which a server generates nothing, after which its unfinished samples are requested from another
    server, but at least 0.1 s for each of maxResponseTokens. Also how long to wait while no server answers at all.
    Raise it for models that take longer to load."""

    request_retries: Pods[Annotated[int, Field(ge=0)]] = 3
    """How many times a request is retried after a server accepted it and then failed."""

    shared_memory: Pods[Quantity] = "8Gi"
    """Size of /dev/shm, through which the processes of one server communicate."""

    engine_args: Limits[dict[str, str | int | float | bool]] = Field(default={}, max_length=128)
    """Additional options for vLLM by their command-line names, e.g. {gpu-memory-utilization: 0.85}. false is passed as
    --no-NAME."""

    @field_validator("engine_args")
    @classmethod
    def _has_no_reserved_options(cls, args: dict[str, str | int | float | bool]) -> dict[str, str | int | float | bool]:
        reserved = {"model", "served-model-name", "port", "host", "weight-transfer-config", "dtype", "revision", "seed"}
        for name in args:
            if name.startswith("-") or "_" in name:
                raise SpecError("", f"key {name!r}: write the name as on vLLM's command line, without leading dashes")
            if name in reserved:
                raise SpecError("", f"key {name!r} is set by the operator", "remove it")
        return args

    @rule
    def _splits_over_its_gpus(self) -> None:
        num_gpus, split = self.resources.num_gpus, self._split()
        if num_gpus and math.prod(split.values()) > num_gpus:
            asked = " × ".join(f"{name} {size}" for name, size in split.items())
            raise SpecError(
                "engineArgs",
                f"{asked} needs {math.prod(split.values())} GPUs, but resources.limits gives each server {num_gpus}",
                "lower these sizes, or raise the limit of nvidia.com/gpu",
            )

    @property
    def sleeps(self) -> bool:
        """Whether the servers free their GPUs while the learner trains."""
        return self.colocate and self.resources.num_gpus > 0

    @property
    def tensor_parallel_size(self) -> int:
        """GPUs over which a server splits each layer: as given in engineArgs, or all that its other sizes leave."""
        split = self._split()
        rest = self.resources.num_gpus // math.prod(size for name, size in split.items() if name != _TENSOR)
        return max(1, rest) if _TENSOR not in self.engine_args else split[_TENSOR]

    @property
    def data_parallel_size(self) -> int:
        """Copies of the model in one server."""
        return self._split()[_COPIES]

    def _split(self) -> dict[str, int]:
        """How engineArgs distribute a server over its GPUs. Missing sizes are 1.

        Raises:
            ValueError: a size is not a positive integer.
        """
        sizes = {}
        for name in (_TENSOR, "pipeline-parallel-size", _COPIES):
            size = str(self.engine_args.get(name, 1))
            if not size.isdecimal() or int(size) < 1:
                raise SpecError(f"engineArgs.{name}", f"{size} is not a number of GPUs", "give 1 or more")
            sizes[name] = int(size)
        return sizes


DecayRate = Annotated[float, Field(ge=0, lt=1)]


class LearnerSpec(PodSpec):
    """The torchrun processes that train the model with DeepSpeed."""

    replicas: Pods[Annotated[int, Field(ge=1, le=1024)]] = 1
    """Number of nodes, with one pod each."""

    processes_per_node: Pods[Annotated[int, Field(ge=1, le=64)]] = 1
    """Processes per pod: one for each of its GPUs."""

    zero_stage: Pods[Literal[0, 1, 2, 3]] = 2
    """DeepSpeed ZeRO stage. 0: every GPU holds everything. 1: the optimiser state is split across GPUs. 2: gradients
    too. 3: parameters too. Raise it if memory is short. With bfloat16, 0 and 1 are treated as 2, which accumulates
    gradients in float32."""

    learning_rate: Learning[Annotated[float, Field(gt=0)]] = 1e-6
    """AdamW learning rate after the warm-up. The default suits all weights; an adapter needs about 3e-5."""

    stop_on_collapse: Setup[bool | None] = UNSET
    """End the job if its reward or held-out score collapses, and always keep a checkpoint to go back to. The job then
    succeeds, and its model is the last good one. Unset: it only warns."""

    warmup_steps: Learning[Annotated[int, Field(ge=0)]] = 0
    """Optimiser steps over which the learning rate rises linearly."""

    learning_rate_schedule: Learning[Literal["constant", "linear", "cosine"]] = "constant"
    """How the learning rate changes after the warm-up. With linear and cosine it falls to 0 at the end of the run, so
    it rises again if you resume with a higher algorithm.maxIterations."""

    weight_decay: Learning[Annotated[float, Field(ge=0)]] = 0.01
    """AdamW weight decay."""

    adam_betas: Learning[tuple[DecayRate, DecayRate]] = (0.9, 0.999)
    """AdamW decay rates of the first and second moments."""

    adam_epsilon: Learning[Annotated[float, Field(gt=0, le=1e-3)]] = 1e-8
    """AdamW's ε. A weight whose gradient is g makes g / (g + ε) of its step, so with large models, many prompts or long
    responses the default slows training down. Use 1e-15 there."""

    max_grad_norm: Learning[Annotated[float, Field(gt=0)]] = 1.0
    """L2 norm to which gradients are clipped."""

    micro_batch_tokens: Pods[Positive] = 16384
    """Tokens that one process handles at a time. Lower it if the learner runs out of GPU memory."""

    gradient_checkpointing: Pods[bool] = False
    """Recompute activations in the backward pass. Saves GPU memory, costs time."""

    offload_activations: Pods[bool | None] = UNSET
    """Keep each layer's input in host memory until the backward pass. Allows longer sequences, costs time. Needs
    gradientCheckpointing. Default: false."""

    reduce_once_per_update: Pods[bool | None] = UNSET
    """Sum the gradients over the GPUs once per update, instead of during every backward pass. Saves traffic, but each
    GPU keeps all gradients, at 4 bytes per trained parameter. Not with zeroStage 3. Default: false."""

    offload: Pods[Literal["none", "optimizer", "all"]] = "none"
    """What to keep in host memory instead of GPU memory. optimizer: the optimiser state. all: the parameters too; needs
    zeroStage 3."""

    deepspeed: Learning[KubernetesObject] = Field(default={})
    """Additional DeepSpeed configuration, merged over the generated one. An optimizer or a scheduler in it is
    ignored; use learningRate, learningRateSchedule, warmupSteps, weightDecay and adamBetas instead."""

    shared_memory: Pods[Quantity] = "8Gi"
    """Size of /dev/shm, which NCCL and data loaders use."""

    collective_timeout_seconds: Pods[Annotated[float, Field(gt=0)]] = 1800.0
    """Seconds after which a hanging collective operation fails the learner, which then restarts from the last
    checkpoint."""

    report_to: Pods[Annotated[tuple[Literal["tensorboard", "wandb", "mlflow"], ...], Field(max_length=3)]] = ()
    """Where else to send each iteration's metrics. tensorboard: event files in the run directory. wandb: Weights &
    Biases; pass WANDB_API_KEY through envFrom. mlflow: set MLFLOW_TRACKING_URI in env."""

    @field_validator("report_to")
    @classmethod
    def _are_unique(cls, names: tuple[str, ...]) -> tuple[str, ...]:
        if len(set(names)) < len(names):
            raise SpecError("", f"{max(names, key=names.count)!r} is given twice", "remove one")
        return names


class AllocatorSpec(PodSpec):
    """The service that decides how many samples each prompt gets."""

    request_timeout_seconds: Pods[Annotated[float, Field(gt=0)]] = 60.0
    """Seconds that the learner waits for an answer before it repeats the request."""
