"""Corrects what transformers does to a model when it is loaded, trained and saved."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, cast

import torch
from transformers import AutoConfig, GenerationConfig, PreTrainedModel
from transformers.modeling_rope_utils import ROPE_INIT_FUNCTIONS
from transformers.utils import GENERATION_CONFIG_NAME

from gvm_api.errors import SpecError
from gvm_api.spec import ModelSpec
from gvm_trainer.engine.model.kernels import hide_kernels_without_gpu
from gvm_trainer.engine.model.language_part import auto_class, copy_processors, freeze_other_parts


def load_pretrained(spec: ModelSpec, folder: str, *, dtype: torch.dtype, device: str | None = None) -> PreTrainedModel:
    """The model in a folder, of which only the language part needs gradients. The device `meta` takes no memory.

    Raises:
        ValueError: the files lack one of its weights, which transformers would fill with random numbers.
    """
    hide_kernels_without_gpu()
    config = AutoConfig.from_pretrained(folder, trust_remote_code=spec.trust_remote_code)
    loader: Any = auto_class(config)  # its hints leave out output_loading_info
    model, loaded = loader.from_pretrained(
        folder,
        trust_remote_code=spec.trust_remote_code,
        dtype=dtype,
        device_map=device,
        output_loading_info=True,
        use_kernels=False,  # newer releases would replace layers with kernels that they download from the hub
    )
    parameters = dict(model.named_parameters(remove_duplicate=False))
    if missing := parameters.keys() & loaded["missing_keys"]:
        unknown = (
            f", and has unknown ones such as {min(loaded['unexpected_keys'])}" if loaded["unexpected_keys"] else ""
        )
        raise SpecError(
            "spec.model.path",
            f"{spec.path!r} lacks {len(missing)} of the {len(parameters)} weights of "
            f"{type(model).__name__}, such as {min(missing)}{unknown}",
            "save the complete model with save_pretrained, without a wrapper such as torch.compile, DDP or PEFT",
        )
    freeze_other_parts(model)
    return cast("PreTrainedModel", model)


@torch.no_grad()
def derive_buffers(model: PreTrainedModel) -> None:
    """Recompute buffers that are not stored in files, such as rotary frequencies, in float32.

    Sharded loading rounds all tensors created on the way to the parameters' type. With frequencies in bfloat16, rotary
    angles are off by radians within a thousand tokens.
    """
    for module in model.modules():
        derived = [module.get_buffer(name) for name in module._non_persistent_buffers_set]
        if derived and not any(True for _ in module.parameters(recurse=False)):
            for buffer in derived:
                buffer.data = buffer.data.float() if buffer.is_floating_point() else buffer.data
            model._init_weights(module)  # type: ignore[no-untyped-call]  # transformers


@torch.no_grad()
def choose_frequencies(model: PreTrainedModel, *, longest: int) -> None:
    """Choose the rotary frequencies of LongRoPE (Phi 3 and 4) for sequences of up to `longest` tokens, as vLLM does.

    transformers chooses them for the longest sequence of each batch, so that the others would change with it.
    """
    for module in model.modules():
        if getattr(module, "rope_type", None) == "longrope":
            frequencies, _ = ROPE_INIT_FUNCTIONS["longrope"](module.config, seq_len=longest)
            for name in ("inv_freq", "original_inv_freq"):
                module.get_buffer(name).copy_(frequencies)


@contextmanager
def keeping_modes(model: torch.nn.Module) -> Iterator[None]:
    """Put each module back into its own mode after the block. In updates, only some are in training mode."""
    modes = [(module, module.training) for module in model.modules()]
    try:
        yield
    finally:
        for module, mode in modes:
            module.training = mode


def switch_off_dropout(model: PreTrainedModel) -> None:
    """Disable dropout, because updates are compared with the servers' probabilities, which have none.

    Layers that recompute their activations only do so in training mode, so their dropout rates are set to 0 instead.
    """
    for module in model.modules():
        module.training = bool(getattr(module, "gradient_checkpointing", False))
        if module.training:
            rates = [name for name, value in vars(module).items() if "dropout" in name and isinstance(value, float)]
            for name in rates:
                setattr(module, name, 0.0)


def save_pretrained(model: PreTrainedModel, directory: Path, state: dict[str, torch.Tensor]) -> None:
    """Write a model. Its defaults for generation are written as they were read, because transformers refuses to save
    some that it loads."""
    generation = model.generation_config
    model.generation_config = GenerationConfig()  # type: ignore[no-untyped-call]  # transformers
    try:
        model.save_pretrained(directory, state_dict=state)
    finally:
        model.generation_config = generation
    generation.to_json_file(directory / GENERATION_CONFIG_NAME)
    copy_processors(model, directory)
