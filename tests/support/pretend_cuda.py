"""A pretended CUDA device for a CPU build of torch. Call `install()` before DeepSpeed is imported.

Tensors stay in host memory and compute real numbers. A mark on their *storage* says that they are "on the GPU", so
views and `parameter.data = ...` behave as on CUDA. Operations are refused where CUDA would refuse them. "NCCL"
groups are gloo's, and flash attention is a reference kernel under its real operator.

This cannot show kernels, races between streams, real memory, NCCL itself or vLLM's GPU worker. A refusal can also be
this module's own fault, where CUDA accepts more than the CPU.
"""

import contextlib
import os
import threading
import types
import weakref
from collections import Counter
from itertools import pairwise

import torch
import torch.distributed as dist
import torch.utils._device
from torch.utils._python_dispatch import TorchDispatchMode

aten, Base, CPU = torch.ops.aten, torch._C.TensorBase, torch.device("cpu")
STORAGES = weakref.WeakSet()
COUNTS = Counter()
COLLECTIVES = []
"""(operation, shapes) on NCCL groups, in order. All ranks must end with the same list."""
TRAFFIC = Counter()
"""Bytes of the whole tensors of each collective operation, and under "host" those copied to or from the host."""
_nccl, _local = set(), threading.local()
_kernels = torch.library.Library("aten", "IMPL")


def on_gpu(t):
    return not getattr(_local, "inside", False) and getattr(Base.untyped_storage(t), "on_gpu", False)


def gpu_bytes():
    return sum(storage.nbytes() for storage in STORAGES)


def _mark(t):
    if not t.is_meta:
        storage = Base.untyped_storage(t)
        storage.on_gpu = True
        STORAGES.add(storage)
    return t


def _is_cuda(device):
    return device is not None and (isinstance(device, int) or torch.device(device).type == "cuda")


_COPIES = {aten.copy_, aten._foreach_copy_, aten.set_, aten._has_compatible_shallow_copy_type, aten.is_same_size}
_INDEXING = {aten.index, aten.index_put, aten.index_put_, aten._index_put_impl_}


class Mode(TorchDispatchMode):
    def __torch_dispatch__(self, func, _types, args=(), kwargs=None):
        kwargs = dict(kwargs or {})
        tensors = _tensors((*args, *kwargs.values()))
        there = [on_gpu(t) for t in tensors]
        is_there, packet = any(there), func.overloadpacket
        if func.namespace == "c10d":
            group = dist.ProcessGroup.unbox(next(a for a in args if isinstance(a, torch.ScriptObject)))
            if group.group_name in _nccl and packet is not torch.ops.c10d.barrier:
                if not all(there):
                    raise RuntimeError(f"{func}: No backend type associated with device type cpu")
                COLLECTIVES.append((str(packet), [tuple(t.shape) for t in tensors]))
                TRAFFIC[packet.__name__] += max(sum(t.nbytes for t in _tensors(argument)) for argument in args)
        elif packet is aten.copy_ and len(set(there)) == 2:
            TRAFFIC["host"] += tensors[0].nbytes
        elif is_there and packet not in _COPIES:
            checked = tensors
            if packet in _INDEXING:  # indices may be on the CPU, but not the indexed tensor
                checked = [args[0], *(a for a in args[2:] if isinstance(a, torch.Tensor))]
            if torch._C._current_graph_task_id() >= 0:  # autograd makes empty gradients on the real device
                checked = [t for t in checked if t.numel()]
            written = tensors[0] if func._schema.is_mutable else None
            if any(not on_gpu(t) and (t.dim() or t is written) for t in checked):
                raise RuntimeError(f"{func}: Expected all tensors to be on the same device, but found cuda and cpu")
        if kwargs.get("device") is not None and (_is_cuda(kwargs["device"]) or packet is not aten._to_copy):
            is_there = _is_cuda(kwargs["device"]) or (is_there and _likes(packet))
            kwargs["device"] = CPU if _is_cuda(kwargs["device"]) else kwargs["device"]
        if "pin_memory" in kwargs:
            kwargs["pin_memory"] = False
        _local.inside = True
        try:
            if is_there and packet is aten.histc:  # only CUDA counts integers
                result = func(args[0].double(), *args[1:], **kwargs).to(args[0].dtype)
            else:
                result = func(*args, **kwargs)
        finally:
            _local.inside = False
        if is_there and func.namespace != "c10d" and not func._schema.is_mutable and not func.is_view:
            for t in _tensors(result):
                _mark(t)
        return result


def _tensors(value):
    """The tensors in an operator's arguments or results. torch's `tree_leaves` takes longer than most operators."""
    if isinstance(value, (list, tuple)):
        return [t for item in value for t in _tensors(item)]
    return [value] if isinstance(value, torch.Tensor) and not value.is_meta else []


def _likes(packet):
    """C++ passes the real device, the CPU, for `x.new_zeros(...)` and `zeros_like(x)`."""
    name = packet.__name__
    return (name.startswith("new_") or name.endswith("_like")) and not getattr(_local, "asked_cpu", False)


class _Moved(torch.autograd.Function):
    @staticmethod
    def forward(ctx, t, there):
        ctx.was = on_gpu(t)
        TRAFFIC["host"] += t.nbytes
        moved = t.clone()
        Base.untyped_storage(moved).on_gpu = False
        STORAGES.discard(Base.untyped_storage(moved))
        return _mark(moved) if there else moved

    @staticmethod
    def backward(ctx, grad):
        return _Moved.apply(grad, ctx.was), None


def _to(self, *args, copy=False, **kwargs):
    if args and isinstance(args[0], torch.Tensor):
        args = (args[0].device, args[0].dtype)
    device, dtype, _, layout = torch._C._nn._parse_to(*args, **kwargs)
    if self.is_meta or (device is not None and device.type == "meta"):
        return Base.to(self, *args, copy=copy, **kwargs)
    moves = device is not None and _is_cuda(device) != on_gpu(self)
    t = Base.to(self, dtype or self.dtype, copy=copy and not moves, memory_format=layout or torch.preserve_format)
    return _Moved.apply(t, _is_cuda(device)) if moves else t


def _numpy(self, *, force=False):
    if on_gpu(self) and not force:
        raise TypeError("can't convert cuda tensor to numpy. Use Tensor.cpu() first")
    return Base.numpy(self, force=force)


def _from_data(make):
    def made(*args, device=None, pin_memory=False, **kwargs):
        if not _is_cuda(device):
            return make(*args, **kwargs, **({} if device is None else {"device": device}))
        t = make(*args, **kwargs)
        return t if on_gpu(t) else _mark(t.detach().clone().requires_grad_(t.requires_grad))

    return made


def _like(make):
    def made(*args, **kwargs):
        _local.asked_cpu = kwargs.get("device") is not None and not _is_cuda(kwargs["device"])
        try:
            return make(*args, **kwargs)
        finally:
            _local.asked_cpu = False

    return made


class _Idle:
    """A stream or an event. Everything has already happened."""

    cuda_stream = 0

    def __init__(self, *args, **kwargs): ...
    def __getattr__(self, name):
        if name.startswith("__"):
            raise AttributeError(name)
        return lambda *_, **__: {"query": True, "elapsed_time": 1.0, "record_event": _Idle()}.get(name)


def _attention(q, k, v, starts, key_starts, scale, left):
    """What the flash kernel computes, and its conditions."""
    assert {q.dtype, k.dtype, v.dtype} in ({torch.bfloat16}, {torch.float16}), "flash attention: dtype"
    assert (starts.dtype, {x.stride(-1) for x in (q, k, v)}) == (torch.int32, {1}), "flash attention: layout"
    parts = []
    for (a, b), (c, d) in zip(pairwise(starts.tolist()), pairwise(key_starts.tolist()), strict=True):
        ahead = (d - c) - (b - a)  # the last query is aligned with the last key
        seen = torch.ones(b - a, d - c, dtype=torch.bool, device=q.device).tril(ahead)
        seen = seen if left < 0 else seen.triu(ahead - left)
        qkv = (x.transpose(0, 1).float() for x in (q[a:b], k[c:d], v[c:d]))
        with torch.nn.attention.sdpa_kernel(torch.nn.attention.SDPBackend.MATH):
            attended = torch.nn.functional.scaled_dot_product_attention(*qkv, seen, scale=scale, enable_gqa=True)
        parts.append(attended.transpose(0, 1))
    return torch.cat(parts).to(q.dtype)


def _flash(q, k, v, starts, key_starts, _mq, _mk, _p, _causal, _debug, *, scale=None, window_size_left=-1, **_):
    COUNTS["flash attention"] += 1
    out = _attention(q, k, v, starts, key_starts, scale, window_size_left)
    return out, torch.zeros(q.shape[1], len(q)), torch.zeros(2), torch.zeros(0), torch.zeros(0)


def _flash_backward(grad, q, k, v, _out, _lse, starts, key_starts, *_rest, scale=None, window_size_left=-1, **_):
    COUNTS["flash attention, backward"] += 1
    COUNTS["flash attention with longer keys, backward"] += len(k) > len(q)
    gradients = []

    def run():  # in a thread, because autograd is switched off below the dispatcher
        leaves = [x.detach().requires_grad_() for x in (q, k, v)]
        _local.inside = True
        gradients.extend(
            torch.autograd.grad(_attention(*leaves, starts, key_starts, scale, window_size_left), leaves, grad)
        )

    thread = threading.Thread()
    thread.run = run  # not as its target, which would run in the mode
    thread.start()
    thread.join()
    return tuple(gradients)


def _as_gloo(create):
    def created(*args, backend=None, **kwargs):
        if args and isinstance(args[0], str):
            backend, args = args[0], args[1:]
        group = create(*args, backend="gloo", **kwargs) or dist.group.WORLD
        if backend != "gloo" and isinstance(group, dist.ProcessGroup):
            _nccl.add(group.group_name)
        return group

    return created


def install():
    """Pretend for the rest of this process."""
    index = int(os.environ.get("LOCAL_RANK", "0"))
    device, T, nothing = torch.device("cuda", index), torch.Tensor, lambda *_, **__: None
    torch.utils._device._device_constructors()  # remembers the real ones, for `with torch.device("meta")`
    torch.compile = lambda f=None, **_: f or (lambda g: g)  # DeepSpeed decorates some helpers when it is imported
    from torch import _dynamo  # noqa: F401  (it looks at torch.cuda when it is imported)

    torch._C._ensureCUDADeviceGuardSet()
    T.device = property(lambda t: device if not t.is_meta and on_gpu(t) else Base.device.__get__(t))
    T.is_cuda = property(lambda t: not t.is_meta and on_gpu(t))
    T.is_cpu = property(lambda t: not t.is_meta and not on_gpu(t))
    T.to, T.numpy, T.record_stream = _to, _numpy, nothing
    T.cpu, T.cuda = (lambda t: _to(t, CPU)), (lambda t, *_, **__: _to(t, device))
    T.pin_memory, T.is_pinned = (lambda t, *_, **__: t.clone()), (lambda *_: False)
    torch.tensor, torch.as_tensor = _from_data(torch.tensor), _from_data(torch.as_tensor)
    for name in ("empty_like", "zeros_like", "ones_like", "full_like"):
        setattr(torch, name, _like(getattr(torch, name)))
    for name in ("new_empty", "new_zeros", "new_ones", "new_full"):
        setattr(T, name, _like(getattr(Base, name)))
    generator = torch.Generator
    torch.Generator = type("Generator", (generator,), {"__new__": lambda *_, **__: generator()})
    answers = {
        "is_available": True, "device_count": int(os.environ.get("LOCAL_WORLD_SIZE", "1")), "current_device": index,
        "get_device_capability": (9, 0), "is_bf16_supported": True, "is_current_stream_capturing": False,
        "get_device_properties": types.SimpleNamespace(total_memory=80 << 30, major=9, minor=0, name="H100"),
        "current_stream": _Idle(), "default_stream": _Idle(), "memory_stats": {}, "memory_allocated": 0,
        "max_memory_allocated": 0, "memory_reserved": 0, "max_memory_reserved": 0, "get_device_name": "H100",
        "get_rng_state": torch.zeros(16, dtype=torch.uint8), "mem_get_info": (80 << 30, 80 << 30),
        "get_per_process_memory_fraction": 1.0,
    }  # fmt: skip
    for name, answer in answers.items():
        setattr(torch.cuda, name, lambda *_, answer=answer, **__: answer)
    for name in ("_lazy_init", "init", "set_device", "synchronize", "empty_cache", "set_rng_state", "manual_seed",
                 "manual_seed_all", "reset_peak_memory_stats"):  # fmt: skip
        setattr(torch.cuda, name, lambda *_, **__: None)
    torch.cuda.nvtx.range_push = torch.cuda.nvtx.range_pop = nothing
    torch.cuda.Stream = torch.cuda.Event = _Idle
    torch.cuda.stream = lambda _: contextlib.nullcontext()
    _kernels.impl("_flash_attention_forward", _flash, "CPU")
    _kernels.impl("_flash_attention_backward", _flash_backward, "CPU")
    dist.init_process_group, dist.new_group = _as_gloo(dist.init_process_group), _as_gloo(dist.new_group)
    dist.get_backend = lambda group=None: "nccl" if (group or dist.group.WORLD).group_name in _nccl else "gloo"
    run = threading.Thread.run

    def run_in_mode(thread):
        with Mode():
            run(thread)

    threading.Thread.run = run_in_mode
    Mode().__enter__()
