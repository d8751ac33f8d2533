"""The three roles of a job: servers, learner and allocator."""

import math
from typing import Annotated, Literal

from pydantic import Field, field_validator

from gvm_api.base import UNSET, rule
from gvm_api.errors import SpecError
from gvm_api.spec.affects import Learning, Limits, Nothing, Pods, Setup
from gvm_api.spec.pods import KubernetesObject, PodSpec, Quantity
from gvm_api.spec.rules.hardware import ROLLOUT
from gvm_api.spec.values import Positive, first_duplicate

_TENSOR, _COPIES = "tensor-parallel-size", "data-parallel-size"
ENGINE_CAPACITY_ARGS = ("gpu-memory-utilization", _TENSOR, "max-num-seqs", "max-num-batched-tokens")
"""The engineArgs that only say how a server uses its machine, and do not affect the samples."""
USUAL_CONCURRENCY = 256


class RolloutSpec(PodSpec):
    """The vLLM servers that sample responses."""

    rules = ROLLOUT

    replicas: Nothing[Annotated[int, Field(ge=1, le=1024)]] = 1
    """Number of servers, each with a full copy of the model. Can be changed while the job runs, unless `colocate` is
    set."""

    colocate: Setup[bool] = False
    """Let servers and learner share the same GPUs. If both fit, they stay there. Otherwise they take turns, and each
    moves its memory to the host meanwhile, which takes a few seconds. `gvm plan` says which. In a cluster, the servers
    run in the learner's pod, which gets the CPU and memory of both."""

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

    concurrency: Pods[Positive | None] = UNSET
    """Most responses that one server generates at the same time, for each copy of the model if engineArgs sets
    data-parallel-size. The learner sends fewer if no more of the usual length fit the server's KV cache. Lower it if a
    server runs out of GPU memory. Unset: 256, and up to 1024 on GPUs of 80 GB or more, as the cache allows."""

    request_timeout_seconds: Pods[Annotated[float, Field(gt=0)]] = 600.0
    """Seconds in which a server generates nothing, after which its unfinished samples are requested from another
    server, but at least 0.1 s for each of maxResponseTokens. If no server works, the learner waits for this time plus
    runPolicy.startupDeadlineSeconds."""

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
    def shares_gpus(self) -> bool:
        """Whether the servers use the learner's GPUs."""
        return self.colocate and self.resources.num_gpus > 0

    @property
    def fixed_concurrency(self) -> int | None:
        """`concurrency` or its default. None if each server chooses it for its GPU and its cache."""
        may_choose = self.resources.num_gpus and "max-num-seqs" not in self.engine_args
        return self.concurrency or (None if may_choose else USUAL_CONCURRENCY)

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


MAX_PROCESSES = 64
DecayRate = Annotated[float, Field(ge=0, lt=1)]


class LearnerSpec(PodSpec):
    """The torchrun processes that train the model with DeepSpeed."""

    replicas: Pods[Annotated[int, Field(ge=1, le=1024)]] = 1
    """Number of nodes, with one pod each."""

    processes_per_node: Pods[Annotated[int, Field(ge=1, le=MAX_PROCESSES)]] = 1
    """Processes per pod. Unset: one for each of its GPUs, or 1."""

    zero_stage: Pods[Literal[0, 1, 2, 3]] = 2
    """DeepSpeed ZeRO stage. 0: every GPU holds everything. 1: the optimiser state is split across GPUs. 2: gradients
    too. 3: parameters too. Raise it if memory is short. With bfloat16, 0 and 1 are treated as 2, which accumulates
    gradients in float32."""

    learning_rate: Learning[Annotated[float, Field(gt=0)]] = 1e-6
    """AdamW learning rate after the warm-up. Unset: 1e-6 on GPUs, or 3e-5 with model.lora; on CPUs, 1e-5 and 1e-4.
    More for large updates."""

    stop_on_collapse: Setup[bool] = True
    """End the job if its model collapses. A large fall of the reward counts, unless a held-out score shows that the
    model is fine. Either way, the job's model is the best good one; without one, the job fails."""

    warmup_steps: Learning[Annotated[int, Field(ge=0)]] = 0
    """Optimiser steps over which the learning rate rises linearly. Unset: up to 10 on GPUs, 0 on CPUs."""

    learning_rate_schedule: Learning[Literal["constant", "linear", "cosine"]] = "constant"
    """How the learning rate changes after the warm-up. With linear and cosine it falls to 0 at the end of the run, so
    it rises again if you resume with a higher algorithm.maxIterations."""

    weight_decay: Learning[Annotated[float, Field(ge=0)]] = 0.01
    """AdamW weight decay."""

    adam_betas: Learning[tuple[DecayRate, DecayRate]] = (0.9, 0.999)
    """AdamW decay rates of the first and second moments."""

    adam_epsilon: Learning[Annotated[float, Field(gt=0, le=1e-3)]] = 1e-8
    """AdamW's ε. A weight whose gradient is g makes g / (g + ε) of its step, so with large models, many prompts or long
    responses the usual 1e-8 slows training down. Unset: 1e-15 on GPUs, and 1e-8 on CPUs."""

    max_grad_norm: Learning[Annotated[float, Field(gt=0)]] = 1.0
    """L2 norm to which gradients are clipped."""

    micro_batch_tokens: Pods[Positive] = 16384
    """Tokens that one process handles at a time. Lower it if the learner runs out of GPU memory. Unset: 16384, or the
    longest sequence if that is more."""

    gradient_checkpointing: Pods[bool] = False
    """Recompute activations in the backward pass. Saves GPU memory, costs time. With a zeroStage below 3, layers keep
    their activations as far as the GPU has room. Unset: true on GPUs."""

    compile: Pods[bool | None] = UNSET
    """Fuse the kernels of the model's layers and head with torch.compile. The start takes longer. Needs a zeroStage
    below 3. Default: false."""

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
    """Additional DeepSpeed configuration, merged over the generated one. It cannot have an optimizer or a scheduler;
    use learningRate, learningRateSchedule, warmupSteps, weightDecay and adamBetas instead."""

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
        if name := first_duplicate(names):
            raise SpecError("", f"{name!r} is given twice", "remove one")
        return names


class AllocatorSpec(PodSpec):
    """The service that decides how many samples each prompt gets."""

    request_timeout_seconds: Pods[Annotated[float, Field(gt=0)]] = 60.0
    """Seconds that the learner waits for an answer before it repeats the request."""
