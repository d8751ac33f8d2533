"""Keeps a model's constants through a sleep in which its weights are dropped.

At level 2, vLLM 0.32 discards all GPU memory that was allocated while it loaded the model. It saves the registered
buffers, and our next sync brings the parameters. Nothing would bring back a plain tensor, such as the ALiBi slopes of
BLOOM's attention. So a worker lists those after loading, and copies them to the host's memory for each such sleep.
"""

from collections.abc import Iterator
from typing import Any
from weakref import WeakSet

import torch
from torch import Tensor, UntypedStorage, nn

_DROPPING_LEVEL = 2
_DEPTH = 4
"""Steps from a module to a tensor. The slopes take two, `attention.impl.alibi_slopes`."""


class Constants:
    """The memory of a model's tensors that are neither parameters nor buffers.

    Create it before the model gets its cache of keys and values, which is meant to be lost.
    """

    def __init__(self, model: nn.Module) -> None:
        device = next(model.parameters()).device
        registered = {tensor.untyped_storage() for tensor in (*model.parameters(), *model.buffers())}
        tensors = (tensor for module in model.modules() for tensor in _tensors_in(vars(module), _DEPTH))
        storages = {tensor.untyped_storage() for tensor in tensors if tensor.device == device}
        self._storages = WeakSet(storages - registered)  # vLLM replaces some of them, and must be able to free those
        self._saved: dict[UntypedStorage, UntypedStorage] = {}

    def save(self) -> None:
        """Copy them to the host's memory, unless they are there already because the server sleeps."""
        for storage in set(self._storages) - self._saved.keys():
            on_host = torch.empty(storage.nbytes(), dtype=torch.uint8, device="cpu").untyped_storage()
            self._saved[storage] = on_host.copy_(storage)

    def restore(self) -> None:
        """Copy back what was saved, to the addresses that CUDA graphs know."""
        while self._saved:
            storage, saved = self._saved.popitem()
            storage.copy_(saved)


def _tensors_in(value: object, depth: int) -> Iterator[Tensor]:
    if isinstance(value, Tensor):
        yield value
    elif depth > 0:
        for part in _parts(value):
            yield from _tensors_in(part, depth - 1)


def _parts(value: object) -> list[object]:
    """What a container or an object of vLLM holds. Modules are searched on their own."""
    if isinstance(value, dict):
        return list(value.values())
    if isinstance(value, list | tuple):
        return list(value)
    if type(value).__module__.startswith("vllm.") and not isinstance(value, nn.Module):
        return list(getattr(value, "__dict__", {}).values())
    return []


def keep_constants(wrapper_class: Any) -> None:
    """Give three methods to vLLM's WorkerWrapperBase, which otherwise passes their calls straight to its worker."""
    for method in (load_model, sleep, wake_up):
        setattr(wrapper_class, method.__name__, method)
    wrapper_class.gvm_constants = None


def load_model(wrapper: Any, **options: Any) -> None:
    """Load the model, and list its constants if the server can sleep."""
    worker = wrapper.worker
    worker.load_model(**options)
    if worker.model_config.enable_sleep_mode:
        wrapper.gvm_constants = Constants(worker.get_model())


def sleep(wrapper: Any, level: int = 1) -> None:
    """Free the GPU."""
    if level == _DROPPING_LEVEL and wrapper.gvm_constants is not None:
        wrapper.gvm_constants.save()
    wrapper.worker.sleep(level)


def wake_up(wrapper: Any, tags: list[str] | None = None) -> None:
    """Take the GPU again, or only the parts of its memory that `tags` names."""
    wrapper.worker.wake_up(tags)
    if (tags is None or "weights" in tags) and wrapper.gvm_constants is not None:
        wrapper.gvm_constants.restore()
