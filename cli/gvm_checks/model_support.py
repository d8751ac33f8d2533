"""Whether a job can train its model, by `gvm_host.model_verdict` and the libraries on this machine."""

import ast
import re
import sys
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from importlib.metadata import entry_points
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Literal

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import JobSpec, ModelSpec
from gvm_checks.dry_run.findings import not_installed_warning
from gvm_checks.local_gpus import detect_gpus
from gvm_checks.model_configuration import meta_model, without_adapter
from gvm_host.linear_attention import KERNELS, has_linear_attention, missing_kernels_warning
from gvm_host.model_folder import base_of, check_positions
from gvm_host.model_verdict import OTHER_CODE, architecture_of, verdict_on, verdicts

_REGISTRIES = ("_TEXT_GENERATION_MODELS", "_MULTIMODAL_MODELS", "_TRANSFORMERS_SUPPORTED_MODELS")
"""vLLM's tables of the architectures that it samples from."""
_WITHOUT_ATTENTION = {"linear_attention", "mamba", "conv", "recurrent", "mlp", "moe"}
"""Entries of a configuration's `layer_types`."""


def check_job_model(spec: JobSpec, config: Mapping[str, Any], *, runs_here: bool) -> Iterator[SpecProblem]:
    """What `gvm validate` checks with a model's config.json.

    Raises:
        ValueError: the job cannot train the model.
    """
    model = spec.model
    check_positions(spec, config)
    try:
        yield from check_learner_knows(model, config)
    except SpecError as error:
        yield unless_other_image(error, spec, ["learner", "rollout"], runs_here=runs_here)
        return
    verdict = verdict_on(model, config, spec)
    runs_own_code = model.trust_remote_code and config.get("auto_map")  # which checks must not run
    needs_sizes = spec.rollout.tensor_parallel_size > 1 or spec.serves_adapter
    if not runs_own_code and (needs_sizes or not _is_as_tried(config)):
        yield from _check_with_transformers(spec)
    if not runs_own_code:
        yield from _check_adapter_targets(model, config)
    try:
        doubts = [] if OTHER_CODE & spec.rollout.engine_args.keys() else list(check_servers_know(model, config))
    except SpecError as error:
        doubts = [unless_other_image(error, spec, ["rollout"], runs_here=runs_here)]
    yield from doubts or verdict.remarks


def _check_with_transformers(spec: JobSpec) -> Iterator[SpecProblem]:
    try:
        from gvm_trainer.engine.model.model_check import check_model  # importing torch takes seconds
    except ModuleNotFoundError as error:
        yield not_installed_warning("the model's architecture was", error.name)
    else:
        check_model(spec)


def _check_adapter_targets(model: ModelSpec, config: Mapping[str, Any]) -> Iterator[SpecProblem]:
    """Ask the learner's own code, on a model without weights. A starting adapter has its own check."""
    if model.lora is None or not model.lora.target_modules or base_of(model.path):
        return
    try:
        from gvm_trainer.engine.model.adapter import adapted_layers  # importing torch takes seconds

        built = meta_model(config)
    except ModuleNotFoundError as error:
        yield not_installed_warning("model.lora.targetModules were", error.name)
    except ValueError as error:
        yield SpecProblem("spec.model.lora.targetModules", f"were not checked, because {error}", "try gvm doctor")
    else:
        adapted_layers(built, model.lora)


def _is_as_tried(config: Mapping[str, Any]) -> bool:
    """Whether the table has its type with this class, so that transformers need not be asked about it."""
    verdict = verdicts().get(str(config.get("model_type")))
    return verdict is not None and not verdict.untried and verdict.architecture == architecture_of(config)


def check_learner_knows(model: ModelSpec, config: Mapping[str, Any]) -> Iterator[SpecProblem]:
    """Warn if the model's type cannot be checked.

    Raises:
        ValueError: transformers does not know it.
    """
    # The check of the architecture refuses a configuration without a type.
    if "model_type" not in config or str(config["model_type"]) in verdicts():
        return
    try:
        from gvm_trainer.engine.model.model_type import check_model_type  # importing transformers takes seconds
    except ModuleNotFoundError as error:
        yield not_installed_warning(f"the model type {config['model_type']!r} was", error.name)
    else:
        check_model_type(model, config)


def check_servers_know(model: ModelSpec, config: Mapping[str, Any]) -> Iterator[SpecProblem]:
    """Warn if vLLM has no code of its own for the model, or cannot be asked. Call `check_learner_knows` first.

    Raises:
        ValueError: vLLM cannot run transformers' code for it either.
    """
    kind, architectures = config.get("model_type"), config.get("architectures")
    if config.get("auto_map") or not (kind and architectures and isinstance(architectures, list)):
        return
    if (vllm := find_spec("vllm")) is None or vllm.origin is None:
        if str(kind) not in verdicts():
            yield not_installed_warning(f"the servers' support for {kind!r} models was", "vllm")
        return
    folder, architecture = Path(vllm.origin).parent, str(architectures[0])
    if _served_architectures(folder).intersection(map(str, architectures)):
        return
    import transformers

    from gvm_trainer.engine.model.model_type import NEWER_LIBRARIES

    reason = f"{model.path!r} has the model type {kind!r} ({architecture}), which vLLM {_release(folder)} does not know"
    code = getattr(transformers, architecture, None)
    if code is not None and _runs_in_vllm(code, model):
        yield SpecProblem("spec.model.path", f"{reason}, so it will run transformers' code", "try that with gvm doctor")
    elif _has_other_plugins():
        yield SpecProblem("spec.model.path", f"{reason}, unless one of its plugins does", "try it with gvm doctor")
    else:
        raise SpecError("spec.model.path", reason, NEWER_LIBRARIES)


def unless_other_image(
    error: SpecError, spec: JobSpec, roles: Sequence[Literal["learner", "rollout"]], *, runs_here: bool
) -> SpecProblem:
    """Raise the error of these checks, unless the roles that need newer libraries have their own container images."""
    images = {"learner": spec.learner.image, "rollout": spec.rollout.image}
    if runs_here or not any(images.values()):
        raise error
    if not spec.rollout.colocate and (unchanged := [role for role in roles if not images[role]]):
        raise SpecError(error.field, f"{error.reason}, and {unchanged[0]}.image names no newer image", error.fix)
    return SpecProblem(error.field, f"{error.reason} here", "try the job's container images with gvm doctor --cluster")


def kernel_warnings(spec: JobSpec, config: Mapping[str, Any]) -> Iterator[SpecProblem]:
    """The warning if the learner would train linear attention on this machine's GPUs without its kernels."""
    needs_kernels = spec.learner.resources.num_gpus > 0 and has_linear_attention(config)
    if needs_kernels and find_spec(KERNELS) is None and detect_gpus().devices:
        yield missing_kernels_warning()


def _runs_in_vllm(code: Any, model: ModelSpec) -> bool:
    """Whether vLLM can run this model class of transformers. It has to replace the attention of every layer."""
    if not hasattr(sys.modules[code.__module__], "ALL_ATTENTION_FUNCTIONS"):
        return False
    from gvm_trainer.engine.model.model_check import read_config  # importing torch takes seconds

    base = without_adapter(model)
    text = read_config(model, base.path, revision=base.revision).get_text_config()
    layer_types = getattr(text, "layer_types", None) or getattr(text, "layers_block_type", None) or ()
    is_compatible = code.is_backend_compatible() or code._can_set_attn_implementation()
    return bool(is_compatible) and _WITHOUT_ATTENTION.isdisjoint(layer_types)


def _has_other_plugins() -> bool:
    plugins = entry_points(group="vllm.general_plugins")
    return any(not plugin.module.startswith(("vllm.", "gvm_vllm.")) for plugin in plugins)


@cache
def _served_architectures(folder: Path) -> set[str]:
    """Read from vLLM's source, because importing it takes many seconds, and its build for GPUs looks for one."""
    architectures: set[str] = set()
    for node in ast.parse((folder / "model_executor/models/registry.py").read_bytes()).body:
        match node:
            case ast.Assign([ast.Name(name)], ast.Dict(keys)) if name in _REGISTRIES:
                architectures.update(str(key.value) for key in keys if isinstance(key, ast.Constant))
    return architectures


def _release(folder: Path) -> str:
    """vLLM's version. Its builds for CPUs and GPUs are packages with different names."""
    return next(iter(re.findall(r"version = ['\"]([\d.]+\d)", (folder / "_version.py").read_text("utf-8"))), "")
