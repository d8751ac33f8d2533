"""Tells a model's directory from a hub ID, and checks what can be checked without loading the model."""

import json
import math
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from gvm_api import env
from gvm_api.errors import SpecError
from gvm_api.job_models import JobModel
from gvm_api.spec import EvaluationSpec, JobSpec
from gvm_host.user_code import is_in_code, mounted_path, relative_to

ADAPTER_CONFIG = "adapter_config.json"
MERGE_BY_HAND = (
    "merge it with AutoPeftModelForCausalLM.from_pretrained(PATH).merge_and_unload().save_pretrained(FOLDER), copy the "
    "tokenizer's files to FOLDER, and give that"
)
VERL_ADAPTER = "lora_adapter"
"""The subfolder in which verl saves an adapter. Its model merger puts the unchanged model around it."""

_NAME_THE_BASE = f"set base_model_name_or_path in its {ADAPTER_CONFIG} to the model's directory or hub ID"
_SHARD = re.compile(r'"([^"/]+\.safetensors)"')
_FORCES_LENGTH = "VLLM_ALLOW_LONG_MAX_MODEL_LEN"
_POSITIONS = ("max_position_embeddings", "n_positions")
_HUB_ID = re.compile(r"(\w[\w.-]*/)?\w[\w.-]*", re.ASCII)


def model_error(reason: str, fix: str) -> SpecError:
    """The error about `model.path`."""
    return SpecError("spec.model.path", reason, fix)


def check_folder(path: str) -> None:
    """Check that a path that can only be a directory exists. `org/name` or a plain name may be a hub ID.

    Raises:
        ValueError: there is no such directory. The message says what to do.
    """
    if is_hub_id(path) or Path(mounted_path(path)).is_dir():
        return
    if is_in_code(path) and env.CODE_DIR in os.environ:
        raise model_error(
            f"{path!r} is below code.path, but the job's code has no such directory",
            "copy it to code.volume with gvm upload",
        )
    if JobModel.named_by(path):
        raise model_error(
            f"{path!r} names the model of a job in a cluster, which this command cannot read",
            "give a copy of that model, as gvm export writes it, or the model that the job started from",
        )
    problem = "is not a directory" if Path(path).exists() else "does not exist"
    raise model_error(
        f"{path!r} {problem} (looked for {Path(path).absolute()})",
        "give a model's directory, as seen from where the job runs, or a hub ID such as org/name",
    )


def is_hub_id(path: str) -> bool:
    """Whether a path looks like a hub ID and is neither a directory nor below `code.path`."""
    return _HUB_ID.fullmatch(path) is not None and not Path(path).is_dir() and not is_in_code(path)


def has_model_in_code(spec: JobSpec) -> bool:
    """Whether `model.path` lies below `code.path`, by the job alone. Below `.`, `org/name` counts as a hub ID."""
    path = spec.model.path
    if spec.code is None or relative_to(path, spec.code.path) is None:
        return False
    return not (os.path.normpath(spec.code.path) == "." and "/" in path and _HUB_ID.fullmatch(path))


def ambiguous_model(spec: JobSpec) -> SpecError | None:
    """The error if servers in a cluster would take the folder of an uploaded model for a hub ID."""
    path, code = spec.model.path, spec.code
    if code is None or not code.volume or spec.rollout.colocate or has_model_in_code(spec):
        return None
    if relative_to(path, code.path) is None or not Path(os.environ.get(env.CODE_DIR, "."), path).is_dir():
        return None
    reason = f"{path!r} is a folder in code.path, but a cluster takes it for a hub ID"
    return model_error(reason, f"write ./{path}")


def is_adapter(folder: str) -> bool:
    """Whether a directory contains an adapter, and not a model. Some trainers save config.json beside an adapter."""
    path = Path(folder)
    if not (path / ADAPTER_CONFIG).is_file():
        return False
    weights = {file.stem for pattern in ("*.safetensors", "*_model*.bin") for file in path.glob(pattern)}
    return weights == {"adapter_model"} or not (path / "config.json").is_file()


def has_tokenizer(folder: str) -> bool:
    """Whether a directory contains a tokenizer's files."""
    return any(word in file.name for file in Path(folder).iterdir() for word in ("token", "vocab", "spiece", "tekken"))


def base_of(folder: str) -> tuple[str, str | None] | None:
    """Directory or hub ID, and revision, of the model that the adapter in a directory belongs to. None for a model.

    Raises:
        ValueError: the adapter cannot be used, or its model does not exist.
    """
    if not is_adapter(folder):
        return None
    config = read_adapter_config(folder)
    base = config["base_model_name_or_path"]
    if not (is_hub_id(base) or Path(mounted_path(base), "config.json").is_file()):
        raise model_error(f"{folder!r} is an adapter for {base!r}, which is not a model", _NAME_THE_BASE)
    return base, config.get("revision")


def read_settings(file: Path) -> dict[str, Any]:
    """The content of one of a model's JSON files. Empty if it has no such file."""
    return dict(json.loads(file.read_bytes())) if file.is_file() else {}


def read_adapter_config(folder: str) -> dict[str, Any]:
    """PEFT's configuration of the adapter in a directory.

    Raises:
        ValueError: it is not a low-rank adapter for a known model. `adapter_fields` checks the rest.
    """
    file = Path(folder, ADAPTER_CONFIG)
    try:
        saved = json.loads(file.read_text(encoding="utf-8-sig"))
    except (OSError, ValueError) as error:
        raise model_error(f"{file} cannot be read ({error})", "save the adapter again") from error
    config: dict[str, Any] = {"r": 8, "lora_alpha": 8}  # PEFT's defaults
    config.update(saved if isinstance(saved, dict) else {})
    base, place = config.get("base_model_name_or_path"), Path(folder).absolute()
    if not base and place.name == VERL_ADAPTER and (place.parent / "config.json").is_file():
        base = config["base_model_name_or_path"] = str(place.parent)
    if not (base and isinstance(base, str)):
        raise model_error(f"{folder!r} is an adapter without its model", _NAME_THE_BASE)
    if (kind := config.get("peft_type")) != "LORA":
        reason = f"the adapter in {folder!r} has peft_type: {kind}, but only plain LoRA is supported"
        raise model_error(reason, MERGE_BY_HAND)
    for name in ("r", "lora_alpha"):
        value = config[name]
        if not (isinstance(value, int | float) and math.isfinite(value)) or (name == "r" and value < 1):
            reason = f"the adapter in {folder!r} has {name}: {value!r}"
            raise model_error(reason, f"set it in {ADAPTER_CONFIG} to the number from its training")
    return config


def check_model_files(folder: str) -> None:
    """Check that a model's directory has weights, all of their shards, and a tokenizer. An adapter needs no tokenizer.

    Raises:
        ValueError: one of them is missing, or is only the pointer that git writes without git-lfs.
    """
    files = {file.name: file for file in Path(folder).iterdir() if file.is_file()}
    weights = [file for file in files.values() if file.suffix in (".safetensors", ".bin")]
    fix = "give the folder to which save_pretrained wrote both the model and its tokenizer"
    if not weights:
        raise model_error(f"{folder!r} has no weights (*.safetensors or *.bin)", fix)
    if not (has_tokenizer(folder) or is_adapter(folder)):
        raise model_error(f"{folder!r} has no tokenizer (such as tokenizer.json)", fix)
    if index := files.get("model.safetensors.index.json"):
        missing = sorted(set(_SHARD.findall(index.read_text(errors="replace"))) - files.keys())
        if missing and "model.safetensors" not in files:
            raise model_error(f"{folder!r} lacks {missing[0]}", "download or copy the model again")
    if all(_is_pointer(file) for file in weights):
        raise model_error(f"{weights[0]} is a Git LFS pointer, not the weights", "run git lfs pull")


def _is_pointer(file: Path) -> bool:
    return file.stat().st_size < 1024 and file.read_bytes().startswith(b"version https://git-lfs")


def check_teacher_config(spec: JobSpec, configuration: Mapping[str, Any]) -> None:
    """Raise ValueError unless the learner can score the job's sequences with the teacher that has this config.json."""
    assert spec.teacher_model is not None
    if configuration.get("quantization_config"):
        raise model_error(f"{spec.teacher_model.path!r} is quantised", "serve it with vLLM, and give its url instead")
    rollout = spec.rollout.model_copy(update={"engine_args": {}})
    as_teacher = {"model": spec.teacher_model, "rollout": rollout, "evaluation": EvaluationSpec()}
    check_positions(spec.model_copy(update=as_teacher), configuration)


def check_positions(spec: JobSpec, configuration: Mapping[str, Any]) -> None:
    """Check that the longest sequence fits the model, whose config.json is given. vLLM only says so in its own log.

    Raises:
        ValueError: it does not fit.
    """
    text = configuration.get("text_config")
    text = text if isinstance(text, dict) else configuration
    name = next((name for name in _POSITIONS if isinstance(text.get(name), int)), None)
    # These may raise the limit, and vLLM knows by how much.
    scaling = (text.get("rope_parameters"), text.get("rope_scaling"))
    is_extended = "factor" in str(scaling) or "model_max_length" in configuration
    if name is None or is_extended or "hf-overrides" in spec.rollout.engine_args or text[name] <= 0:
        return
    supported = f"{spec.model.path!r} supports only {text[name]} ({name} in its config.json)"
    if (max_len := spec.rollout.engine_args.get("max-model-len")) is not None:
        is_forced = spec.rollout.env_from or _FORCES_LENGTH in (*os.environ, *(e["name"] for e in spec.rollout.env))
        if str(max_len).isdecimal() and int(max_len) > text[name] and not is_forced:
            raise SpecError(
                "spec.rollout.engineArgs.max-model-len", f"is {max_len}, but {supported}", "lower or remove it"
            )
        return
    if spec.longest_sequence <= text[name]:
        return
    longest_response = spec.longest_sequence - spec.dataset.max_prompt_tokens
    sets = [data.max_response_tokens for data in spec.evaluation.datasets]
    is_rollout_limit = longest_response == spec.rollout.max_response_tokens
    section = "rollout" if is_rollout_limit else f"evaluation.datasets[{sets.index(longest_response)}]"
    raise SpecError(
        f"spec.{section}.maxResponseTokens",
        f"with dataset.maxPromptTokens {spec.dataset.max_prompt_tokens}, sequences can have {spec.longest_sequence} "
        f"tokens, but {supported}",
        "lower one of them, or if the model's card allows YaRN, add its rope_scaling to a copy of that config.json",
    )
