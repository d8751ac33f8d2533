"""Models that also read images, such as Qwen-VL and Gemma 3. Only their language part is trained.

The learner holds the whole model, so that weights and adapters keep the names that the servers know, and a trained
model has the layout of the published one.
"""

import shutil
from pathlib import Path

from transformers import AutoModelForCausalLM, AutoModelForImageTextToText, PretrainedConfig, PreTrainedModel

WHOLE = ("idefics3", "qwen2_vl", "qwen2_5_vl", "qwen3_vl", "qwen3_5", "qwen3_5_moe", "qwen4", "qwen4_exp", "qwen4_moe")
"""Model types for which AutoModelForCausalLM would load nothing, or only the language part under other names."""

_PROCESSORS = ("preprocessor_config.json", "processor_config.json", "video_preprocessor_config.json")


def auto_class(config: PretrainedConfig) -> type[AutoModelForCausalLM | AutoModelForImageTextToText]:
    """The class that loads all parts of a model."""
    is_whole = config.model_type in WHOLE and not "".join(config.architectures or ()).endswith("ForCausalLM")
    return AutoModelForImageTextToText if is_whole else AutoModelForCausalLM


def is_other_part(model: PreTrainedModel, name: str) -> bool:
    """Whether a module or parameter belongs to a part that never sees text, such as a vision encoder."""
    inner = f"{model.base_model_prefix}."
    language = "text_model" if model.config.model_type == "idefics3" else "language_model"
    return hasattr(model.base_model, language) and name.startswith(inner) and not name.startswith(f"{inner}{language}.")


def freeze_other_parts(model: PreTrainedModel) -> None:
    """Freeze the non-text parts. They get no gradients, but would otherwise have optimiser states and weight decay."""
    for name, parameter in model.named_parameters():
        if is_other_part(model, name):
            parameter.requires_grad_(False)


def copy_processors(model: PreTrainedModel, directory: Path) -> None:
    """Copy the settings for images from the model's folder. vLLM does not start without them."""
    for name in _PROCESSORS:
        if (file := Path(str(model.name_or_path), name)).is_file():
            shutil.copyfile(file, directory / name)
