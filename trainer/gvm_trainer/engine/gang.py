"""The torchrun group: rank 0 leads, and the others make the same collective calls in the same order."""

import faulthandler
import io
import os
import pickle
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from datetime import timedelta
from typing import Any

import numpy as np
import torch
import torch.distributed as dist
from deepspeed.utils import groups as deepspeed_groups
from safetensors.torch import load, save
from torch import Tensor

from gvm_trainer.process.stopping import StoppedError

Tensors = dict[str, Tensor]
"""Tensors on the CPU, by name."""

_STACKS_AT = 0.9
"""Share of the collective timeout after which a rank that is still at work writes its stacks into the log."""


class HungError(RuntimeError):
    """A rank did not do its part of a call in time."""


class Gang:
    """This process among all ranks.

    The default group transfers tensors (NCCL on GPUs, gloo on CPUs). `control` uses gloo and transfers samples and
    results. A third one transfers the leader's calls, for which the others may wait as long as sampling takes.
    The thread `background` writes checkpoints, and has a group of its own.
    """

    def __init__(self, *, collective_timeout_seconds: float) -> None:
        self.device = _device()
        backend = "nccl" if self.device.type == "cuda" else "gloo"
        self._timeout_seconds = collective_timeout_seconds
        timeout = timedelta(seconds=collective_timeout_seconds)
        # No device_id: DeepSpeed hangs on groups that were bound to a device eagerly.
        dist.init_process_group(backend, timeout=timeout)
        self.rank, self.size = dist.get_rank(), dist.get_world_size()
        self.control = dist.new_group(backend="gloo", timeout=timeout)
        self._calls = dist.new_group(backend="gloo", timeout=timedelta(days=7))
        self.background = ThreadPoolExecutor(max_workers=1, thread_name_prefix="checkpoint")
        self.background_group = dist.new_group(backend="gloo", timeout=timeout)
        # DeepSpeed would create this group with torch's own timeout: 10 minutes for NCCL.
        deepspeed_groups._WORLD_GROUP = dist.new_group(timeout=timeout)

    @property
    def is_leader(self) -> bool:
        """Whether this is rank 0, which drives the loop."""
        return self.rank == 0

    def call(self, target: object, method: str, *args: Any) -> Any:
        """Leader: call `target.method(*args)` on every rank, and return the leader's result.

        Raises:
            HungError: another rank did not do its part in time.
        """
        self.broadcast_call(method, *args)
        with self._dump_stacks_if_hung(method):
            return getattr(target, method)(*args)

    def broadcast_call(self, method: str, *args: Any) -> None:
        """Leader: call a method on the other ranks only.

        They receive text and numbers, and None in place of every other argument. The method sends them their share.
        """
        assert self.is_leader, "followers answer calls, they make none"
        self._broadcast((method, [arg if isinstance(arg, str | int | float) else None for arg in args]))

    def follow(self, target: object) -> None:
        """Other ranks: execute the leader's calls until it dismisses them."""
        while (call := self._broadcast(None)) is not None:
            method, args = call
            with self._dump_stacks_if_hung(method), suppress(StoppedError):  # the leader's next call saves the run
                getattr(target, method)(*args)

    def dismiss(self) -> None:
        """Leader: let the other ranks end."""
        self._broadcast(None)

    def scatter[T](self, parts: Sequence[T] | None) -> T:
        """Send each rank its part, and return this rank's own. Only the leader passes the parts, ordered by rank."""
        if parts is None:
            received: T = pickle.loads(self._receive(0))
            return received
        for rank, part in enumerate(parts[1:], start=1):
            self._send(_pickle(part), rank)
        return parts[0]

    def gather(self, rows: Tensors) -> Tensors:
        """Leader: the rows of all ranks, ordered by rank. The other ranks send theirs and get them back."""
        if not self.is_leader:
            self._send(bytearray(save(rows)), 0)
            return rows
        parts = [rows, *(load(bytes(self._receive(rank))) for rank in range(1, self.size))]
        return {name: torch.cat([part[name] for part in parts]) for name in rows}

    def all_gather[T](self, value: T, group: dist.ProcessGroup | None = None) -> list[T]:
        """The values of all ranks, on every rank."""
        values = [value] * self.size
        dist.all_gather_object(values, value, group=group or self.control)
        return values

    def first_fault(self, fault: str | None) -> str | None:
        """The fault of the first rank that has one, on every rank."""
        return next(filter(None, self.all_gather(fault)), None)

    def from_leader[T](self, value: T) -> T:
        """The leader's value, on every rank."""
        box = [value]
        dist.broadcast_object_list(box, src=0, group=self.control)
        return box[0]

    def decide(self, decision: bool) -> bool:
        """The leader's decision, on every rank."""
        flag = torch.tensor(int(decision))
        dist.broadcast(flag, src=0, group=self.control)
        return bool(flag)

    def wait(self) -> None:
        """Wait for all ranks."""
        dist.barrier(group=self.control)

    def wait_for_startup(self) -> None:
        """Wait for all ranks for as long as rank 0 reads data. The job's startup deadline limits that."""
        dist.barrier(group=self._calls)

    def close(self) -> None:
        """Leave the groups."""
        self.background.shutdown()
        deepspeed_groups._WORLD_GROUP = None
        dist.destroy_process_group()

    @contextmanager
    def _dump_stacks_if_hung(self, method: str) -> Iterator[None]:
        """Makes a rank that hangs write its stacks, shortly before the others give up on it."""
        faulthandler.dump_traceback_later(_STACKS_AT * self._timeout_seconds)
        try:
            yield
        except RuntimeError as error:
            if "timed out" not in str(error).lower():
                raise
            raise HungError(
                f"rank {self.rank} waited {self._timeout_seconds:g} s for another rank in {method}; the log above "
                "shows where each rank was. If they are just slow, raise learner.collectiveTimeoutSeconds"
            ) from error
        finally:
            faulthandler.cancel_dump_traceback_later()

    def _send(self, content: bytearray | memoryview, rank: int) -> None:
        data = torch.frombuffer(content, dtype=torch.uint8)
        dist.send(torch.tensor([len(data)]), rank, group=self.control)
        dist.send(data, rank, group=self.control)

    def _receive(self, rank: int) -> memoryview:
        size = torch.empty(1, dtype=torch.int64)
        dist.recv(size, rank, group=self.control)
        data = torch.empty(int(size), dtype=torch.uint8)
        dist.recv(data, rank, group=self.control)
        return data.numpy().data

    def _broadcast(self, value: Any) -> Any:
        box = [value]
        if self.size > 1:
            dist.broadcast_object_list(box, src=0, group=self._calls)
        return box[0]


class _Pickler(pickle.Pickler):
    def reducer_override(self, value: Any) -> Any:
        """An array that repeats one number, such as a sample's advantages, stays one number."""
        if isinstance(value, np.ndarray) and value.strides == (0,) and value.size > 1:
            return np.broadcast_to, (value[:1].copy(), value.shape)
        return NotImplemented


def _pickle(value: object) -> memoryview:
    file = io.BytesIO()
    _Pickler(file, pickle.HIGHEST_PROTOCOL).dump(value)
    return file.getbuffer()


def _device() -> torch.device:
    if not torch.cuda.is_available():
        return torch.device("cpu")
    device = torch.device("cuda", int(os.environ["LOCAL_RANK"]))
    torch.cuda.set_device(device)
    return device
