"""What to train: `model`."""

from typing import Annotated, Any, Literal

from pydantic import Field

from gvm_api.base import UNSET, SpecPart
from gvm_api.spec.affects import Inputs, Learning
from gvm_api.spec.rules.hardware import JOB_MODEL, LORA
from gvm_api.spec.values import Location, Name, Positive, Template


class LoraSpec(SpecPart):
    """A low-rank adapter (LoRA): small matrices that are trained instead of the model's linear layers.

    If `model.path` is an adapter, its own rank, alpha and layers replace these defaults.
    """

    rules = LORA

    rank: Annotated[int, Field(ge=1, le=4096)] = 16
    """Rank of the adapter's matrices. A higher rank can learn more, but needs more memory."""

    alpha: Positive = 32
    """Scale of the adapter: its output is multiplied by alpha / rank."""

    target_modules: Annotated[tuple[Name, ...], Field(max_length=64)] = ()
    """Names of the linear layers to adapt, e.g. [q_proj, v_proj]. Empty: all except the output layer."""

    serving: Literal["merged", "adapter"] = "merged"
    """How the servers use the adapter. merged: they add it to their weights, for which they read the model again at
    each weight sync; sampling is as fast as without an adapter. adapter: with vLLM's LoRA support, so weight syncs take
    almost no time but sampling is slower. It is meant for large models on GPUs, and not for mixtures of experts."""

    export: Literal["merged", "adapter"] = "merged"
    """Format of checkpoints/final and of the `model` folder in checkpoints. merged: a complete Hugging Face model that
    includes the adapter. adapter: only the adapter, as PEFT writes it."""


class ModelSpec(SpecPart):
    """The model to train. Any causal language model that both transformers and vLLM can load.

    Of a model that also reads images, such as Qwen-VL or Gemma 3, the language part is trained.
    """

    rules = (JOB_MODEL,)

    path: Inputs[Location]
    """Hugging Face hub ID, or a directory that both the servers and the learner can read. If it contains a PEFT
    adapter, training starts from that adapter and the model that it names. In a cluster, job://NAME is the model of
    another job of the namespace: its best if it has one, unless you add /best, /final or /ITERATION."""

    revision: Learning[Name | None] = None
    """Branch, tag or commit of a hub model. Pin a commit to make runs repeatable. Unset: the default branch."""

    dtype: Learning[Literal["float32", "bfloat16", "auto"]] = "auto"
    """Number format for sampling and training. auto: bfloat16 on GPUs, float32 on CPUs."""

    trust_remote_code: Learning[bool] = False
    """Run Python code from the model's repository, in the servers and the learner. Only some models need it. Read that
    code and pin `revision` before turning this on."""

    chat_template: Learning[Template | None] = None
    """Jinja chat template to use instead of the tokenizer's own. Unset: the tokenizer's template."""

    chat_template_kwargs: Learning[dict[str, str | int | float | bool]] = Field(default={}, max_length=32)
    """Variables for the chat template, e.g. {enable_thinking: false} for Qwen3. A column chat_template_kwargs overrides
    them for its row."""

    response_template: Learning[dict[str, Any] | None] = None
    """How tool calls are read from a response, as a `response_template` of transformers. Unset: the tokenizer's own, or
    the one that TRL has for its chat template. Only used with `environment`."""

    processor_kwargs: Learning[dict[str, Any] | None] = UNSET
    """Settings of the image processor in learner and servers, e.g. {do_image_splitting: false} for SmolVLM. Unset: the
    model's own."""

    lora: Learning[LoraSpec | None] = None
    """Train a low-rank adapter (LoRA) instead of all weights; `{}` uses the defaults below. It needs less memory, and
    servers download megabytes instead of gigabytes at each weight sync. It needs a higher learning rate. Unset:
    all weights are trained."""
