"""A server's workers as vLLM lays them out on several GPUs, built one after the other in this process.

Loading weights needs no communication, and hardly any kernels. Those that it does set up or call have stand-ins.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import Mock, patch

import torch
from torch import Tensor
from vllm.distributed import get_dp_group, get_ep_group, get_tp_group
from vllm.model_executor.layers.fused_moe import unquantized_fused_moe_method as moe
from vllm.model_executor.layers.quantization.online import fp8
from vllm.model_executor.model_loader.reload import meta
from vllm.platforms import current_platform

from tools.architectures.served_model import IS_NEWER, ServedModel, join_groups


@dataclass(frozen=True, kw_only=True, slots=True)
class Layout:
    """A server's tensor and data parallelism, and whether it quantises weights while it loads them."""

    tp: int = 1
    dp: int = 1
    fp8: bool = False

    def worker(self, folder: Path, copy: int, rank: int) -> ServedModel:
        """One worker's share of the model in a folder."""
        with self.as_worker(copy, rank):
            return ServedModel(
                folder,
                quantization="fp8" if self.fp8 else None,
                tensor_parallel_size=self.tp,
                data_parallel_size=self.dp,
                data_parallel_rank=copy,
            )

    @contextmanager
    def as_worker(self, copy: int, rank: int) -> Iterator[None]:
        """Make vLLM take this process for that worker."""
        with ExitStack() as stack:
            for stand_in in _stand_ins():
                stack.enter_context(stand_in)
            join_groups()
            for group, place, size in (
                (get_tp_group(), rank, self.tp),
                (get_dp_group(), copy, self.dp),
                (get_ep_group(), copy * self.tp + rank, self.dp * self.tp),
            ):
                stack.enter_context(patch.multiple(group, rank=place, rank_in_group=place, world_size=size))
            yield


def _stand_ins() -> Iterator[Any]:
    kernel = moe.UnquantizedMoeBackend.TRITON, Mock(is_monolithic=lambda: False)
    yield patch.object(moe, "select_unquantized_moe_backend", return_value=kernel)
    yield patch.object(moe.UnquantizedFusedMoEMethod, "_init_moe_kernel", _without_kernel)
    yield patch.object(fp8._Fp8OnlineMoEBase, "_setup_kernel")
    yield patch.object(torch.ops._C, "static_scaled_fp8_quant", _quantise, create=True)
    yield patch.object(torch, "empty", partial(_unpinned, torch.empty))  # for Qwen4's table of n-grams
    if IS_NEWER:
        yield patch.object(current_platform, "get_accelerator_view_from_cpu_tensor", lambda tensor: tensor.data)
        yield patch.object(type(current_platform), "check_and_update_config")  # it sets up the kernels for CPUs
    else:  # a GPU's new memory is not zero, and only later releases clear it
        materialise = meta.materialize_meta_tensor
        yield patch.object(meta, "materialize_meta_tensor", lambda tensor: _dirtied(materialise(tensor)))


def _unpinned(empty: Callable[..., Tensor], *sizes: Any, **options: Any) -> Tensor:
    return empty(*sizes, **options | {"pin_memory": False})


def _without_kernel(method: Any, _layer: Any) -> None:
    method.moe_kernel = Mock()


def _quantise(output: Tensor, values: Tensor, scale: Tensor, *_: object) -> None:
    largest = torch.finfo(output.dtype).max
    output.copy_((values.float() / scale).clamp(-largest, largest))


def _dirtied(tensor: Tensor) -> Tensor:
    tensor.data.fill_(7)
    return tensor
