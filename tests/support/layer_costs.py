"""What a decoder costs on a GPU, counted on torch's meta device: no weights, and the kernels that a GPU would get."""

import weakref
from collections import Counter
from contextlib import ExitStack, contextmanager
from unittest import mock

import torch
from torch.overrides import TorchFunctionMode
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves
from transformers.modeling_layers import GradientCheckpointingLayer

from gvm_trainer.engine.model import packed_attention


class GpuAttention(TorchFunctionMode):
    """With a mask, GPUs take the memory-efficient kernel. The meta device would keep all products instead."""

    def __torch_function__(self, function, types, args=(), kwargs=None):
        if function is not torch.nn.functional.scaled_dot_product_attention:
            return function(*args, **(kwargs or {}))
        query, key, value, mask = (*args, kwargs.get("attn_mask"))[:4]
        if mask is not None and mask.dtype == torch.bool:
            mask = torch.zeros_like(mask, dtype=query.dtype).masked_fill(~mask, -torch.inf)
        bias = None if mask is None else mask.expand(*query.shape[:3], key.shape[2])
        kernel = torch.ops.aten._scaled_dot_product_efficient_attention
        return kernel(query, key, value, bias, True, is_causal=mask is None)[0]


@contextmanager
def as_on_a_gpu():
    def has_flash_attention(query, _value):
        return query.dtype == torch.bfloat16

    with mock.patch.object(packed_attention, "has_flash_attention", has_flash_attention), GpuAttention():
        yield


@contextmanager
def saved_by_layer(model):
    """The bytes that each decoder layer saves for the backward pass, without weights and what all layers share."""
    layers = [module for module in model.get_decoder().modules() if isinstance(module, GradientCheckpointingLayer)]
    known = {tensor.untyped_storage()._cdata: tensor for tensor in (*model.parameters(), *model.buffers())}
    sizes, current = [0] * len(layers), []

    def enter(layer, args, kwargs):
        shared = [x for x in tree_leaves((args[1:], kwargs)) if isinstance(x, torch.Tensor)]
        known.update({tensor.untyped_storage()._cdata: tensor for tensor in shared})
        current[:] = [layers.index(layer)]

    def pack(tensor):
        if current and (storage := tensor.untyped_storage())._cdata not in known:
            known[storage._cdata] = tensor  # kept, lest its address is used again
            sizes[current[0]] += storage.nbytes()
        return tensor

    with ExitStack() as stack, torch.autograd.graph.saved_tensors_hooks(pack, lambda tensor: tensor):
        for layer in layers:
            stack.enter_context(layer.register_forward_pre_hook(enter, with_kwargs=True))
            stack.enter_context(layer.register_forward_hook(lambda *_: current.clear()))
        yield sizes


class Work(TorchDispatchMode):
    """Counts the operations of products and attention kernels, the bytes that all kernels move, and the peak memory."""

    def __init__(self, weights=()):
        super().__init__()
        self.operations = self.moved = self.peak = 0
        self._alive = Counter({weight.untyped_storage()._cdata: 0 for weight in weights})
        self._gradient_sizes = {weight.nbytes for weight in weights}
        self._num_alive = 0

    def __torch_dispatch__(self, function, types, args=(), kwargs=None):
        result = function(*args, **(kwargs or {}))
        name, outputs = function.overloadpacket.__name__, _tensors(result)
        self.operations += _operations(name, args, outputs)
        if not (function.is_view or "empty" in name or name in ("_unsafe_view", "detach")):
            only_writes = name in ("copy_", "fill_", "zero_") or name.endswith("_like")
            touched = _tensors(args)[only_writes:] + outputs
            self.moved += sum(min(tensor.nbytes, tensor.untyped_storage().nbytes()) for tensor in touched)
        for storage in (tensor.untyped_storage() for tensor in outputs):
            if storage._cdata not in self._alive and storage.nbytes() not in self._gradient_sizes:
                self._alive[storage._cdata] = storage.nbytes()
                self._num_alive += storage.nbytes()
                weakref.finalize(storage, self._free, storage._cdata)
        self.peak = max(self.peak, self._num_alive)
        return result

    def _free(self, key):
        self._num_alive -= self._alive.pop(key)


def _tensors(values):
    return [value for value in tree_leaves(values) if isinstance(value, torch.Tensor)]


def _operations(name, args, outputs):
    """Those of a forward pass."""
    if name in ("mm", "bmm", "_grouped_mm", "addmm"):
        return 2 * outputs[0].numel() * args[name == "addmm"].shape[-1]
    if name == "linalg_solve_triangular":
        return outputs[0].numel() * args[0].shape[-1]
    if name == "convolution":
        return 2 * outputs[0].numel() * args[1][0].numel()
    if name == "_scaled_dot_product_efficient_attention":  # a mask spares it nothing
        assert args[3] is not None
        return 4 * args[0].numel() * args[1].shape[2]
    if name == "_varlen_attn":  # one sequence; the kernel skips what lies outside the window
        length, (reach, _) = len(args[0]), next(arg for arg in args if isinstance(arg, list))
        num_pairs = sum(min(position + 1, reach + 1 if reach >= 0 else length) for position in range(length))
        return 4 * args[0][0].numel() * num_pairs
    return 0
