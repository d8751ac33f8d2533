"""Reads a model's config.json from its folder, or downloads this single file from the hub."""

import logging
from pathlib import Path
from typing import Any

from gvm_api.limits import parse_json
from gvm_api.spec import ModelSpec
from gvm_host.model_folder import base_of, check_folder, is_hub_id

_FILE = "config.json"
_TIMEOUT_SECONDS = 10.0


def read_configuration(model: ModelSpec) -> dict[str, Any]:
    """The model's configuration.

    Raises:
        ValueError: it is not available; the message names the alternative.
    """
    model = without_adapter(model)
    check_folder(model.path)
    return _read(_fetched(model) if is_hub_id(model.path) else Path(model.path) / _FILE)


def configuration_here(model: ModelSpec) -> dict[str, Any] | None:
    """The same without downloading: None for a hub model that is not in this machine's cache.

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
    return _read(Path(cached)) if isinstance(cached, str) else None


def without_adapter(model: ModelSpec) -> ModelSpec:
    """The model that the adapter in the folder `model.path` belongs to, or the same model if there is none."""
    base = base_of(model.path)
    return model if base is None else model.model_copy(update={"path": base[0], "revision": base[1]})


def _read(file: Path) -> dict[str, Any]:
    try:
        found = parse_json(file.read_text(encoding="utf-8"))
    except (OSError, ValueError) as error:
        raise ValueError(f"spec.model.path: {file} cannot be read ({error}); give the folder of a model") from error
    if not isinstance(found, dict):
        raise ValueError(f"spec.model.path: {file} does not contain an object; give the folder of a model")
    return found


def _fetched(model: ModelSpec) -> Path:
    """The file from the hub, or from its cache."""
    by_hand = f"put the model's {_FILE} into a folder and pass it with --model"
    try:
        from huggingface_hub import hf_hub_download
    except ImportError as error:
        raise ValueError(
            f"spec.model.path: {model.path!r} is on the hub, and huggingface_hub is not installed; run gvm setup, "
            f"or {by_hand}"
        ) from error
    logging.getLogger("huggingface_hub").setLevel(logging.ERROR)  # it logs every attempt
    try:
        return Path(hf_hub_download(model.path, _FILE, revision=model.revision, etag_timeout=_TIMEOUT_SECONDS))
    except (OSError, ValueError) as error:
        reason = (str(error).splitlines() or [type(error).__name__])[0]
        raise ValueError(
            f"spec.model.path: {_FILE} of {model.path!r} cannot be downloaded from the hub ({reason}); {by_hand}"
        ) from error
