"""Completes the folder of a trained model, so that other programs read it as this one does."""

import json
from collections.abc import Callable
from copy import deepcopy
from pathlib import Path
from typing import Any

from huggingface_hub.errors import StrictDataclassError
from transformers import CONFIG_MAPPING

Settings = dict[str, Any]


def complete(directory: Path, *, turn_end: int | None) -> None:
    """Adapt the files that transformers and safetensors wrote into `directory`.

    - Its weights can be read by whoever may read the other files, and not only by their owner.
    - transformers 4, which many servers still use, finds the settings where it expects them. Without its own names it
      would use a wrong base frequency for positions, without an error.
    - A response ends where it did during training.

    `turn_end` is the token that ended responses besides the model's own EOS, see `tokenizer.end_of_turn`.
    """
    mode = (directory / "tokenizer_config.json").stat().st_mode
    for weights in directory.glob("*.safetensors"):
        weights.chmod(mode)
    _edit_json(directory / "config.json", _with_old_names)
    _edit_json(directory / "tokenizer_config.json", _with_old_tokenizer_names)
    if turn_end is not None:
        _edit_json(directory / "generation_config.json", lambda settings: _with_end_token(settings, turn_end))


def set_processor(directory: Path, kwargs: Settings) -> None:
    """Write `model.processorKwargs` into the processor's files, so that images are read as they were in training."""
    image_kwargs = {name: value for name, value in kwargs.items() if name != "image_seq_len"}

    def with_kwargs(settings: Settings) -> Settings:
        nested = (
            {"image_processor": settings["image_processor"] | image_kwargs} if "image_processor" in settings else {}
        )
        return settings | nested | {name: kwargs[name] for name in kwargs.keys() - image_kwargs.keys()}

    if kwargs:
        _edit_json(directory / "preprocessor_config.json", lambda settings: settings | image_kwargs)
        _edit_json(directory / "processor_config.json", with_kwargs)


def _edit_json(file: Path, change: Callable[[Settings], Settings]) -> None:
    if file.exists():  # an adapter has only some of them
        settings = change(json.loads(file.read_text(encoding="utf-8")))
        file.write_text(json.dumps(settings, indent=2, ensure_ascii=False) + "\n", encoding="utf-8")


def _with_old_names(settings: Settings) -> Settings:
    """transformers 5 prefers `rope_scaling` to its own name, so old names are only added if they change nothing."""
    if (expected := _rope_parameters(settings)) is None:  # a model with code of its own
        return settings
    text = settings.get("text_config", settings)
    old = _old_names(text)
    candidates = [names | text for names in (old, old | {"rope_scaling": text.get("rope_parameters")})]
    if text is not settings:
        candidates = [_old_names(settings) | settings | {"text_config": candidate} for candidate in candidates]
    return next((candidate for candidate in candidates if _rope_parameters(candidate) == expected), settings)


def _rope_parameters(settings: Settings) -> Settings | None:
    """The parameters of rotary positions as transformers reads them. None if it cannot."""
    try:
        config = CONFIG_MAPPING[settings["model_type"]].from_dict(deepcopy(settings))
    except AttributeError, KeyError, TypeError, ValueError, StrictDataclassError:  # architectures differ in this
        return None
    rope = getattr(config.get_text_config(), "rope_parameters", None) or {}
    return {name: value for name, value in rope.items() if name != "type"}  # the old name of rope_type


def _old_names(settings: Settings) -> Settings:
    old = {"torch_dtype": settings["dtype"]} if "dtype" in settings else {}
    rope: Settings = settings.get("rope_parameters") or {}
    full: Settings = rope.get("full_attention") or rope
    sliding: Settings | None = rope.get("sliding_attention")
    if "rope_theta" in full:
        old |= {"rope_theta": full["rope_theta"], "rope_scaling": _scaling(full)}
    if sliding:  # Gemma 3
        old["rope_local_base_freq"] = sliding["rope_theta"]
    if settings.get("model_type") == "gpt_neox" and "partial_rotary_factor" in rope:
        old |= {"rotary_emb_base": rope["rope_theta"], "rotary_pct": rope["partial_rotary_factor"]}
    return old


def _scaling(rope: Settings) -> Settings | None:
    kind = rope.get("rope_type", "default")
    if kind == "default" and "mrope_section" not in rope:
        return None
    if kind == "longrope":  # exactly these, or Phi-3 is refused
        return {"type": kind, "short_factor": rope["short_factor"], "long_factor": rope["long_factor"]}
    return {name: value for name, value in rope.items() if name not in ("rope_theta", "partial_rotary_factor")}


def _with_old_tokenizer_names(settings: Settings) -> Settings:
    settings = dict(settings)
    if isinstance(settings.get("extra_special_tokens"), list):
        settings["additional_special_tokens"] = settings.pop("extra_special_tokens")
    if named := settings.get("model_specific_special_tokens"):  # such as Gemma's image_token
        settings.setdefault("extra_special_tokens", named)
    if settings.get("tokenizer_class") == "TokenizersBackend":
        settings["tokenizer_class"] = "PreTrainedTokenizerFast"
    return settings


def _with_end_token(settings: Settings, turn_end: int) -> Settings:
    ends = settings.get("eos_token_id")
    ends = ends if isinstance(ends, list) else [] if ends is None else [ends]
    return settings | {"eos_token_id": ends if turn_end in ends else [*ends, turn_end]}
