"""Whether a model can be trained, by its config.json. `gvm init`, `validate`, `doctor` and the learner all ask here.

`architectures.json` is written by `python -m tools.architectures`, which tries a tiny model of each type.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from gvm_api import resolved
from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import JobSpec, ModelSpec
from gvm_host.model_folder import ADAPTER_CONFIG, base_of, model_error

TABLE = Path(__file__).with_name("architectures.json")
OTHER_CODE = frozenset({"hf-overrides", "model-impl"})
"""The arguments of vLLM that can make it run other code for a model."""

_FIELD = "spec.model.path"
_QUANTISED = re.compile(r"-(unsloth-)?(FP8|AWQ|GPTQ|NVFP4|MXFP4|bnb-\dbit|int[48]|quantized)[^/]*$", re.IGNORECASE)
"""How the names of quantised models differ from those of their originals."""
_NOT_CAUSAL = re.compile(
    r"For(MaskedLM|PreTraining|SequenceClassification|TokenClassification|QuestionAnswering)$|(?<!Head)(?<!Heads)Model$"
)
"""Architectures without a head that predicts the next token. With one they end in ForCausalLM or LMHeadModel."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ModelSupport:
    """A row of the table. Each way of training has the reason why it fails, which is empty if it works."""

    model_type: str
    architecture: str = ""
    """The class that was tried."""
    untried: str = ""
    """Why nothing is known."""
    all_weights: str = ""
    nccl: str = ""
    """NCCL sends all weights, even if an adapter is trained, and vLLM loads them one at a time."""
    adapter: str = ""

    @property
    def is_refused(self) -> bool:
        """Whether no job can train it."""
        return bool(self.all_weights and self.adapter)

    @property
    def needs_adapter(self) -> bool:
        """Whether only an adapter can be trained."""
        return bool(self.all_weights) and not self.adapter

    @property
    def remarks(self) -> list[SpecProblem]:
        """The warning about a type that was not tried."""
        reason = f"training {self.model_type} models like this has not been tried, because {self.untried}"
        return [SpecProblem(_FIELD, reason, "run gvm doctor before a long job")] if self.untried else []


def verdict_on(model: ModelSpec, config: Mapping[str, Any], job: JobSpec | None = None) -> ModelSupport:
    """What is known about the model with this config.json.

    Raises:
        ValueError: no job can train it, or `job` cannot. The message names field, cause and fix.
    """
    if lacks_head(config):
        raise not_causal(model, architecture_of(config))
    _check_unquantised(model, config)
    kind = str(config.get("model_type"))
    verdict = verdicts().get(
        kind, ModelSupport(model_type=kind, untried="the table in docs/models.md does not have them")
    )
    if kind in ("qwen4_exp", "qwen4_moe"):  # see `tools.architectures.syncs`
        verdict = ModelSupport(model_type=kind, untried="only updates and weight syncs can be checked without a GPU")
    if model.trust_remote_code and config.get("auto_map"):
        verdict = ModelSupport(model_type=kind, untried="this one comes with its own code")
    elif job is not None and (difference := _difference_from_trial(job, verdict)):
        verdict = ModelSupport(model_type=kind, untried=difference)
    if verdict.is_refused:
        reason = f"{kind} models cannot be trained, because {verdict.all_weights}"
        raise model_error(reason, "choose one of the types that docs/models.md lists")
    if job is not None:
        _check_way(job, verdict)
        _check_cpu_kernels(job, config)
    return verdict


@cache
def verdicts() -> dict[str, ModelSupport]:
    """The table, by model type."""
    return {kind: ModelSupport(model_type=kind, **row) for kind, row in json.loads(TABLE.read_bytes()).items()}


def not_causal(model: ModelSpec, kind: str) -> SpecError:
    """The error for a model that vLLM may serve, but not sample from, such as a reward or an embedding model."""
    reason = f"{model.path!r} is not a causal language model but of the type {kind}"
    return model_error(reason, "give one that continues a text, such as Qwen/Qwen2.5-0.5B-Instruct")


def lacks_head(config: Mapping[str, Any]) -> bool:
    """Whether the name of its architecture shows that a model does not predict the next token."""
    is_custom = "AutoModelForCausalLM" in (config.get("auto_map") or ())
    return not is_custom and _NOT_CAUSAL.search(architecture_of(config)) is not None


def architecture_of(config: Mapping[str, Any]) -> str:
    """The class that a config.json names. Empty if it names none."""
    names = config.get("architectures")
    return str(names[0]) if names and isinstance(names, list) else ""


def _difference_from_trial(job: JobSpec, verdict: ModelSupport) -> str:
    """Why a failure in the table need not apply to this job. Empty if it does, or if there is none."""
    if (verdict.all_weights or verdict.nccl) and OTHER_CODE & job.rollout.engine_args.keys():
        return "rollout.engineArgs may choose other code of vLLM for this one"
    lora = job.model.lora
    if verdict.adapter and lora is not None and (lora.target_modules or job.serves_adapter or base_of(job.model.path)):
        return "a merged adapter for all layers fails, and this job has another one"
    return ""


def _check_unquantised(model: ModelSpec, config: Mapping[str, Any]) -> None:
    path, text = model.path, config.get("text_config")
    quantised = config.get("quantization_config") or (isinstance(text, dict) and text.get("quantization_config"))
    if not quantised:
        return
    if base := base_of(path):
        original = _QUANTISED.sub("", base[0])
        raise model_error(
            f"the adapter in {path!r} belongs to {base[0]!r}, which is quantised, and such weights cannot be used",
            f"set base_model_name_or_path in its {ADAPTER_CONFIG} to that model in bfloat16"
            + (f", probably {original}" if original != base[0] else ""),
        )
    original, method = _QUANTISED.sub("", path), isinstance(quantised, dict) and quantised.get("quant_method")
    raise model_error(
        f"{path!r} is quantised ({method or 'quantization_config'}), and such weights cannot be trained",
        "give the model in bfloat16" + (f", probably {original}" if original != path else ""),
    )


def _check_way(job: JobSpec, verdict: ModelSupport) -> None:
    """Check that the job trains and sends the model in a way that works."""
    models = f"{verdict.model_type} models"
    if job.model.lora is not None and verdict.adapter and job.syncs_adapter:
        reason = f"{models} cannot be trained with an adapter, because {verdict.adapter}"
        raise SpecError("spec.model.lora", reason, "remove it, to train all weights")
    if not job.syncs_adapter and verdict.all_weights:
        reason = f"the weights of {models} cannot be sent to the servers, because {verdict.all_weights}"
        raise model_error(reason, "set model.lora to train an adapter, with weightSync.backend http or filesystem")
    if job.weight_sync.backend == "nccl" and verdict.nccl:
        reason = f"the weights of {models} cannot be sent one at a time, because {verdict.nccl}"
        raise SpecError("spec.weightSync.backend", reason, "set http or filesystem")


def _check_cpu_kernels(job: JobSpec, config: Mapping[str, Any]) -> None:
    if job.rollout.resources.num_gpus:
        return
    has_experts = "moe" in (config.get("layers_block_type") or ()) or "E" in str(config.get("hybrid_override_pattern"))
    if config.get("model_type") == "nemotron_h" and has_experts:
        raise model_error(
            f"{job.model.path!r} is a Nemotron-H with experts, for which vLLM has no kernel on CPUs",
            "give the servers a GPU, or choose a model without experts",
        )
    if str(config.get("model_type")).startswith("qwen4"):
        reason = f"{job.model.path!r} is a Qwen4, for which vLLM has no kernels on CPUs"
        raise model_error(reason, "give the servers a GPU, or choose another model")
    if needs_bfloat16_on_cpus(config) and resolved.dtype(job.model, on_gpu=False) != "bfloat16":
        raise SpecError(
            "spec.model.dtype",
            f"is {job.model.dtype}, but on CPUs vLLM runs the linear attention of {config['model_type']} models only "
            "in bfloat16",
            "set dtype: bfloat16",
        )


def needs_bfloat16_on_cpus(config: Mapping[str, Any]) -> bool:
    """Whether vLLM's build for CPUs lacks one of the model's kernels for float32."""
    return str(config.get("model_type")).startswith(("qwen3_5", "qwen3_next"))
