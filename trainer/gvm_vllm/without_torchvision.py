"""Lets vLLM serve models that read images without torchvision, which has no CPU build on PyPI.

Their modules import image processors that need it. transformers has the same processors for Pillow, and these take
their place. Processors of videos, which no job uses, are left out.
"""

import sys
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from types import ModuleType, SimpleNamespace
from typing import Any

_IMPORTED = {
    "qwen2_vl": {"smart_resize": "smart_resize"},
    "gemma3": {"Gemma3ImageProcessor": "Gemma3ImageProcessorPil"},
    "gemma4": {name: name for name in ("Gemma4ImageProcessorKwargs", "get_aspect_ratio_preserving_size")},
}
"""What vLLM imports from a model's image processing, and its name in the module for Pillow."""


def use_pillow() -> None:
    """Replace the modules, unless torchvision is installed."""
    if find_spec("torchvision") is not None:
        return
    for model in _IMPORTED:
        module = ModuleType(f"transformers.models.{model}.image_processing_{model}")
        vars(module)["__getattr__"] = partial(_for_pillow, model)
        sys.modules.setdefault(module.__name__, module)
    _leave_out_videos()


def _leave_out_videos() -> None:
    processing: Any = import_module("transformers.processing_utils")
    mixin = processing.ProcessorMixin
    if hasattr(mixin, "video_processor"):
        return
    all_parts = mixin.get_attributes.__func__
    mixin.get_attributes = classmethod(lambda cls: [name for name in all_parts(cls) if name != "video_processor"])
    # vLLM asks Qwen's processors for these, even if it takes no videos.
    sizes = {"shortest_edge": 2**12, "longest_edge": 2**14}
    mixin.video_processor = SimpleNamespace(size=sizes, temporal_patch_size=2, valid_kwargs=processing.VideosKwargs)


def _for_pillow(model: str, name: str) -> object:
    if name not in _IMPORTED[model]:
        raise AttributeError(f"{name} needs torchvision, which is not installed")
    return getattr(import_module(f"transformers.models.{model}.image_processing_pil_{model}"), _IMPORTED[model][name])
