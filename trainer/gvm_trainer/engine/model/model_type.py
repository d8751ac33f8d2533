"""Whether the installed transformers knows a model's type. Its own error advises an upgrade that vLLM may forbid."""

from collections.abc import Mapping
from typing import Any

import transformers

from gvm_api.errors import SpecError
from gvm_api.spec import ModelSpec

NEWER_LIBRARIES = (
    "choose a model of another type, such as Qwen/Qwen3.5-4B. If the type is newer than that release, train on GPUs "
    "with the libraries of requirements/cuda-newest.txt, as docs/models.md describes under 'Newer models'"
)


def check_model_type(model: ModelSpec, config: Mapping[str, Any]) -> None:
    """Check a config.json's model_type.

    Raises:
        ValueError: transformers has no code for it, and may not run the model's own.
    """
    kind = config.get("model_type")
    if not isinstance(kind, str) or kind in transformers.CONFIG_MAPPING:
        return
    fix = NEWER_LIBRARIES
    if "AutoConfig" in (config.get("auto_map") or ()):
        if model.trust_remote_code:
            return
        fix = "set model.trustRemoteCode: true if you trust the code that comes with the model, or choose another model"
    reason = f"{model.path!r} has the model type {kind!r}, which transformers {transformers.__version__} does not know"
    raise SpecError("spec.model.path", reason, fix)
