"""What `gvm init` can find out about a model without its weights."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from gvm_api.errors import SpecError
from gvm_api.spec import DatasetSpec, ModelSpec
from gvm_checks.model_configuration import DamagedFileError, read_chat_template, read_configuration, without_adapter
from gvm_checks.plan.model_shape import ModelShape, model_shape
from gvm_host.model_verdict import ModelSupport, verdict_on

_THINKING_NAME = re.compile(r"(?<![a-z])(think(ing)?|reasoning|r1|qwq|magistral|gpt-oss)(?![a-z\d])", re.IGNORECASE)
_DIRECT_NAME = re.compile(r"qwen.*-(base|instruct)", re.IGNORECASE)
"""Qwen's other models have the chat template of its thinking ones."""
_THINKING_TEMPLATE = re.compile(r"</?think>|\[THINK\]|enable_thinking")
_SMOLVLM_TILES = 17


@dataclass(frozen=True, kw_only=True, slots=True)
class Model:
    """A model, as far as its configuration and its chat template describe it."""

    path: str
    config: Mapping[str, Any] = field(default_factory=dict)
    problem: str = ""
    """Why `config` is empty."""
    thinks: bool = False

    def shape(self) -> ModelShape:
        """Its sizes. Raises ValueError if they are not known."""
        if self.problem:
            raise ValueError(self.problem)
        return model_shape(self.config)

    def verdict(self) -> ModelSupport:
        """What is known about training it. Raises ValueError if no job can."""
        try:
            return verdict_on(ModelSpec(path=self.path), self.config)
        except SpecError as error:
            raise error.at("--model") from error

    def downloaded_bytes(self, shape: ModelShape) -> int:
        """The bytes of its weights, unless they are on this machine."""
        stored = self.config.get("dtype") or self.config.get("torch_dtype")
        is_local = Path(self.path, "config.json").is_file()
        return 0 if is_local else shape.num_parameters * (2 if stored in ("bfloat16", "float16") else 4)

    @property
    def longest_sequence(self) -> int | None:
        """Number of tokens that it supports. None if unknown."""
        text = self.config.get("text_config") or self.config
        longest = text.get("max_position_embeddings", text.get("n_positions"))
        return longest if isinstance(longest, int) and longest > 1 else None

    @property
    def may_read_images(self) -> bool:
        """Whether the model has a vision encoder. True if unknown."""
        return not self.config or "vision_config" in self.config

    @property
    def tokens_per_image(self) -> int:
        """An upper limit for an image of the default maxImagePixels, including the tokens around it."""
        vision, kind = self.config.get("vision_config") or {}, self.config.get("model_type", "idefics3")
        if kind == "gemma3":
            return int(self.config.get("mm_tokens_per_image", 256)) + 4
        patch = int(vision.get("patch_size", 14))
        if kind == "idefics3":
            side = int(vision.get("image_size", 384) // patch // self.config.get("scale_factor", 3))
            return _SMOLVLM_TILES * (side**2 + 12)
        side = patch * int(vision.get("spatial_merge_size", 2))
        return round(1.1 * DatasetSpec(path=self.path).image_pixels / side**2)  # sides are rounded to whole patches


def read_model(path: str) -> Model:
    """Read a model from a folder or the hub. One that is not found here may still exist where the job will run.

    Raises:
        ValueError: its config.json is damaged.
    """
    config: Mapping[str, Any] = {}
    problem, template, name = "", None, Path(path).name
    try:
        source = without_adapter(ModelSpec(path=path))
        config, name = read_configuration(source), Path(source.path).name
        template = read_chat_template(source)
    except DamagedFileError as error:
        raise error.at("--model") from error
    except ValueError as error:
        problem = error.reason if isinstance(error, SpecError) else str(error)
    is_qwen3 = str(config.get("model_type", name)).lower().startswith("qwen3")
    can_think = is_qwen3 if template is None else _THINKING_TEMPLATE.search(template)
    thinks = _THINKING_NAME.search(name) or (can_think and not _DIRECT_NAME.search(name))
    return Model(path=path, config=config, problem=problem, thinks=bool(thinks))
