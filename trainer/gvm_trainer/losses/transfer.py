"""Copies a micro-batch's tensors to the device while it is still at work on the one before."""

import torch
from torch import Tensor


def send(tensor: Tensor, device: torch.device | str) -> Tensor:
    """The tensor on a device. A plain copy to a GPU would first wait for all kernels that have been launched."""
    if tensor.is_cpu and torch.device(device).type == "cuda":
        return tensor.pin_memory().to(device, non_blocking=True)
    return tensor.to(device)
