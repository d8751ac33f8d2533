"""Lets vLLM import Qwen3.5 and Gemma 3 without torchvision, which has no CPU build on PyPI.

Their modules import image processors that need it, although a server for text never calls them. transformers has the
same processors for Pillow, and these take their place.
"""

import sys
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from types import ModuleType

_IMPORTED = {
    "qwen2_vl": {"smart_resize": "smart_resize"},
    "gemma3": {"Gemma3ImageProcessor": "Gemma3ImageProcessorPil"},
}
"""What vLLM imports from a model's image processing, and its name in the module for Pillow."""


def use_pillow() -> None:
    """Replace the modules, unless torchvision is installed. Nothing is imported until one is used."""
    if find_spec("torchvision") is not None:
        return
    for model in _IMPORTED:
        module = ModuleType(f"transformers.models.{model}.image_processing_{model}")
        vars(module)["__getattr__"] = partial(_for_pillow, model)
        sys.modules.setdefault(module.__name__, module)


def _for_pillow(model: str, name: str) -> object:
    if name not in _IMPORTED[model]:
        raise AttributeError(f"{name} needs torchvision, which is not installed")
    return getattr(import_module(f"transformers.models.{model}.image_processing_pil_{model}"), _IMPORTED[model][name])
