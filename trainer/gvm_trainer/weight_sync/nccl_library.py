"""The part of NCCL's C library needed for a broadcast to vLLM's workers.

torch.distributed does not work here, because all processes of its groups must call it, and the learner does not use
vLLM. So this module uses the library that torch has loaded, and sends a group's unique ID to the workers in the format
that they expect.
"""

import ctypes
from typing import Any

import torch
from torch import Tensor

UNIQUE_ID_BYTES = 128

_LIBRARY = "libnccl.so.2"
_SUM = 0
_DTYPES = {torch.int64: 4, torch.float16: 6, torch.float32: 7, torch.float64: 8, torch.bfloat16: 9}


class NcclError(RuntimeError):
    """A call to the library failed."""


class _UniqueId(ctypes.Structure):
    _fields_ = [("internal", ctypes.c_char * UNIQUE_ID_BYTES)]  # required by ctypes


class NcclLibrary:
    """The functions of nccl.h used here, with their types.

    Raises:
        NcclError: the library does not exist.
    """

    def __init__(self, path: str = _LIBRARY) -> None:
        try:
            self._library: Any = ctypes.CDLL(path)
        except OSError as error:
            raise NcclError(f"{path} cannot be loaded: {error}") from error
        pointer, number, size = ctypes.c_void_p, ctypes.c_int, ctypes.c_size_t
        self._declare("ncclGetVersion", ctypes.POINTER(number))
        self._declare("ncclGetUniqueId", ctypes.POINTER(_UniqueId))
        self._declare("ncclCommInitRank", ctypes.POINTER(pointer), number, _UniqueId, number)
        self._declare("ncclAllReduce", pointer, pointer, size, number, number, pointer, pointer)
        self._declare("ncclBroadcast", pointer, pointer, size, number, number, pointer, pointer)
        self._declare("ncclCommAbort", pointer)
        self._library.ncclGetErrorString.argtypes = [number]
        self._library.ncclGetErrorString.restype = ctypes.c_char_p

    def _declare(self, name: str, *types: Any) -> None:
        function = getattr(self._library, name)
        function.argtypes, function.restype = types, ctypes.c_int

    def call(self, name: str, *args: Any) -> None:
        """Call a function.

        Raises:
            NcclError: it failed. The message contains NCCL's own.
        """
        if result := getattr(self._library, name)(*args):
            raise NcclError(f"{name}: {self._library.ncclGetErrorString(result).decode()}")

    def version(self) -> int:
        """The library's version: 22907 for 2.29.7."""
        version = ctypes.c_int()
        self.call("ncclGetVersion", ctypes.byref(version))
        return version.value

    def unique_id(self) -> bytes:
        """An ID for a new group. Its creator must be a member."""
        unique_id = _UniqueId()
        self.call("ncclGetUniqueId", ctypes.byref(unique_id))
        return bytes(memoryview(unique_id))


class Communicator:
    """This process as rank 0 of a group with vLLM's workers, on the current CUDA device and stream."""

    def __init__(self, library: NcclLibrary, unique_id: bytes, *, num_ranks: int) -> None:
        """Join the group, and return once all ranks have joined."""
        self._library, self._handle = library, ctypes.c_void_p()
        group = _UniqueId.from_buffer_copy(unique_id)
        library.call("ncclCommInitRank", ctypes.byref(self._handle), num_ranks, group, 0)

    def greet(self, one: Tensor, stream: int) -> None:
        """Sum a float32 over all ranks, which is the first thing that vLLM's workers do in a group."""
        total = torch.empty_like(one)
        self._library.call(
            "ncclAllReduce", one.data_ptr(), total.data_ptr(), 1, _DTYPES[one.dtype], _SUM, self._handle, stream
        )

    def broadcast(self, tensor: Tensor, stream: int) -> None:
        """Start sending a contiguous tensor to all ranks. It must stay valid until the stream has passed this point."""
        address = tensor.data_ptr()
        self._library.call(
            "ncclBroadcast", address, address, tensor.numel(), _DTYPES[tensor.dtype], 0, self._handle, stream
        )

    def abort(self) -> None:
        """Leave the group, and interrupt its operations."""
        handle, self._handle = self._handle, ctypes.c_void_p()
        if handle:
            self._library.call("ncclCommAbort", handle)
