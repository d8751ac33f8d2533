"""Takes the adapter out of a checkpoint whose model is merged: its matrices are the optimiser's master weights."""

import re
from pathlib import Path

from peft import LoraConfig
from safetensors import safe_open
from safetensors.torch import save_file

from gvm_host.adapter_fields import effective_alpha
from gvm_host.model_folder import read_adapter_config

_MATRIX = re.compile(r"model\.(?P<layer>.+)\.(?P<matrix>lora_[AB])\.default\.weight/weight")
"""A key in the files of `engine.state.optimizer_state`."""


def extract_adapter(state: Path, directory: Path, *, alpha: float, starting_adapter: str | None) -> None:
    """Write the adapter in PEFT's format, without the name of its model.

    Args:
        state: the folder state/ of a checkpoint.
        alpha: the job's `model.lora.alpha`.
        starting_adapter: the folder of the adapter that the run started from, whose own alpha counts.

    Raises:
        ValueError: the checkpoint has no adapter.
    """
    tensors, layers, rank = {}, set(), 0
    for file in sorted(state.glob("*.safetensors")):
        with safe_open(file, framework="pt") as saved:
            for match in filter(None, map(_MATRIX.fullmatch, saved.keys())):
                matrix = saved.get_tensor(match[0])
                tensors[f"base_model.model.{match['layer']}.{match['matrix']}.weight"] = matrix
                layers.add(match["layer"])
                rank = len(matrix) if match["matrix"] == "lora_A" else rank
    if not tensors or len(tensors) != 2 * len(layers):
        raise ValueError(f"{state}: does not contain the whole adapter; restore that folder, or use --format merged")
    if starting_adapter is not None:
        alpha = effective_alpha(read_adapter_config(starting_adapter))
    config = LoraConfig(r=rank, target_modules=sorted(layers), task_type="CAUSAL_LM", inference_mode=True)
    config.lora_alpha = alpha  # type: ignore[assignment]  # PEFT only divides it
    config.save_pretrained(str(directory))
    save_file(tensors, directory / "adapter_model.safetensors", metadata={"format": "pt"})
