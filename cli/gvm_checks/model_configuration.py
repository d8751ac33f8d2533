"""Reads a model's config.json and chat template from its folder, or downloads only these files from the hub."""

import codecs
import json
import logging
import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from gvm_api.errors import SpecError
from gvm_api.limits import parse_json
from gvm_api.spec import ModelSpec
from gvm_host.model_folder import base_of, check_folder, is_hub_id

_FILE = "config.json"
_TIMEOUT_SECONDS = 10.0


class DamagedFileError(SpecError):
    """A model's file exists, but no machine could load it."""


def read_configuration(model: ModelSpec, *, option: str = "--model") -> dict[str, Any]:
    """The model's configuration. `option` is the one with which the user can give another folder.

    Raises:
        ValueError: it is not available; the message names the alternative.
    """
    model = without_adapter(model)
    check_folder(model.path)
    return _read_json_object(
        _fetch_from_hub(model, option=option) if is_hub_id(model.path) else Path(model.path) / _FILE
    )


def configuration_here(model: ModelSpec) -> dict[str, Any] | None:
    """The model's configuration, without downloading: None for a hub model that is not in this machine's cache.

    Raises:
        ValueError: the file cannot be read.
    """
    model = without_adapter(model)
    if not is_hub_id(model.path):
        return read_configuration(model)
    try:
        from huggingface_hub import try_to_load_from_cache
    except ImportError:
        return None
    cached = try_to_load_from_cache(model.path, _FILE, revision=model.revision)
    return _read_json_object(Path(cached)) if isinstance(cached, str) else None


def cache_configuration(model: ModelSpec) -> None:
    """Download a hub model's configuration for `configuration_here`, if it is not here yet and the hub has it."""
    if os.environ.get("HF_HUB_OFFLINE", "0").lower() in ("", "0", "false"):
        with suppress(ValueError):  # the cluster may reach a hub, or have a token, that this machine lacks
            if configuration_here(model) is None:
                read_configuration(model)


def read_chat_template(model: ModelSpec) -> str | None:
    """The text of the model's chat templates. None if it has none, or they are not available."""
    for name in ("chat_template.jinja", "chat_template.json", "tokenizer_config.json"):
        with suppress(OSError, ValueError):  # the next file may have them
            file = _fetch_from_hub(model, name) if is_hub_id(model.path) else Path(model.path, name)
            is_json = file.suffix == ".json"
            if template := _read_json_object(file).get("chat_template") if is_json else file.read_text("utf-8"):
                return str(template)
    return None


def without_adapter(model: ModelSpec) -> ModelSpec:
    """The model that the adapter in the folder `model.path` belongs to, or the same model if there is none."""
    base = base_of(model.path)
    return model if base is None else model.model_copy(update={"path": base[0], "revision": base[1]})


def meta_model(config: Mapping[str, Any]) -> Any:
    """The model that a config.json describes, on the meta device, which takes no memory. Its own code is never run.

    Raises:
        ValueError: transformers cannot build it.
    """
    # Imported here, because the command line works without the learner's packages.
    import torch
    from transformers import CONFIG_MAPPING

    from gvm_trainer.engine.model.language_part import auto_class

    kind = config.get("model_type")
    if not isinstance(kind, str) or kind not in CONFIG_MAPPING:
        raise ValueError(f"model_type {kind!r} is not known to transformers")
    try:
        parsed = CONFIG_MAPPING[kind].from_dict(json.loads(json.dumps(config), object_hook=_decode_float))
        with torch.device("meta"):
            return auto_class(parsed).from_config(parsed, trust_remote_code=False)  # type: ignore[no-untyped-call]  # partly untyped
    except Exception as error:  # each architecture validates its configuration in its own way
        cause = " ".join(str(error).split())[:150]
        raise ValueError(f"transformers cannot build a causal model of model_type {kind!r}: {cause}") from error


def _decode_float(entries: dict[str, Any]) -> Any:
    """An object of a config.json, in which transformers writes infinity as {"__float__": "Infinity"}."""
    return float(entries["__float__"]) if entries.keys() == {"__float__"} else entries


def _read_json_object(file: Path) -> dict[str, Any]:
    field, fix = "spec.model.path", "give the folder of a model"
    try:
        data = file.read_bytes()
    except OSError as error:
        raise SpecError(field, f"{file} cannot be read ({error})", fix) from error
    if data.startswith((codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        reason = f"{file} begins with a byte order mark, which transformers and vLLM cannot read"
        raise DamagedFileError(field, reason, "save it as UTF-8 without BOM")
    try:
        content = parse_json(data.decode())
    except ValueError as error:
        raise DamagedFileError(field, f"{file} cannot be read ({error})", fix) from error
    if not isinstance(content, dict):
        raise DamagedFileError(field, f"{file} does not contain an object", fix)
    return content


def _fetch_from_hub(model: ModelSpec, name: str = _FILE, *, option: str = "--model") -> Path:
    """The file from the hub, or from its cache."""
    by_hand = f"put the model's {_FILE} into a folder and pass it with {option}"
    try:
        from huggingface_hub import hf_hub_download
    except ImportError as error:
        reason = f"{model.path!r} is on the hub, and huggingface_hub is not installed"
        raise SpecError("spec.model.path", reason, f"run gvm setup, or {by_hand}") from error
    logging.getLogger("huggingface_hub").setLevel(logging.ERROR)  # it logs every attempt
    try:
        return Path(hf_hub_download(model.path, name, revision=model.revision, etag_timeout=_TIMEOUT_SECONDS))
    except (OSError, ValueError) as error:
        reason = (str(error).splitlines() or [type(error).__name__])[0]
        raise SpecError(
            "spec.model.path", f"{_FILE} of {model.path!r} cannot be downloaded from the hub ({reason})", by_hand
        ) from error
