"""The kernels of fla-core, which transformers uses for linear attention whenever it can import them."""

import sys
from importlib import import_module
from importlib.util import find_spec

import torch
from transformers import PretrainedConfig

from gvm_api.errors import SpecProblem
from gvm_host.linear_attention import KERNELS, has_linear_attention, missing_kernels_warning


def hide_kernels_without_gpu() -> None:
    """Call this before a model's code is imported. transformers 5.19 would give CPU tensors to these GPU kernels."""
    if not torch.cuda.is_available():
        sys.modules.setdefault(KERNELS, None)  # type: ignore[arg-type]  # None makes an import fail


def kernel_warning(config: PretrainedConfig, device: torch.device) -> SpecProblem | None:
    """What it costs if this model trains on a GPU without the kernels. transformers hides why an import has failed."""
    if device.type != "cuda" or not has_linear_attention(config.to_dict()):
        return None
    if find_spec(KERNELS) is None:
        return missing_kernels_warning()
    try:
        import_module(f"{KERNELS}.ops.gated_delta_rule")
    except Exception as error:  # noqa: BLE001 - as in transformers, which then takes its reference code
        return missing_kernels_warning(f"cannot be imported ({type(error).__name__}: {error})")
    return None
