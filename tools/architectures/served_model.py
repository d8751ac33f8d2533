"""A model in vLLM's own class, in this process and without a server, that receives syncs as a server's worker does."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock, patch

import torch
import vllm.v1.worker.cpu.shm  # noqa: F401 (what vLLM's worker for CPUs imports first)
from torch import Tensor
from vllm.config import VllmConfig, set_current_vllm_config
from vllm.distributed import (
    ensure_model_parallel_initialized,
    init_distributed_environment,
    model_parallel_is_initialized,
)
from vllm.engine.arg_utils import EngineArgs
from vllm.model_executor.layers.fused_moe import config as moe_config
from vllm.model_executor.layers.fused_moe import unquantized_fused_moe_method
from vllm.model_executor.layers.rotary_embedding import _ROPE_DICT
from vllm.model_executor.model_loader import get_model, reload
from vllm.model_executor.model_loader.weight_checksum import zero_weights
from vllm.model_executor.models import registry

from gvm_trainer.engine.fingerprint import Fingerprint
from gvm_trainer.weight_sync.fingerprints import Worker
from gvm_trainer.weight_sync.shards import Staging, write_shards
from gvm_vllm import engines
from gvm_vllm.fingerprints_endpoint import of_worker
from gvm_vllm.plugin import register
from gvm_vllm.reloading import _pack_experts_again

IS_NEWER = hasattr(reload, "start_reload")
"""Whether this is a release of vLLM that has no build for CPUs. Its code for loading weights still runs on one."""


@contextmanager
def _reloading(model: Any, config: Any) -> Iterator[None]:
    """What vLLM's engine for NCCL does around the weights."""
    if IS_NEWER:
        reload.start_reload(model)
        yield
        reload.finish_reload(model, config, torch.device("cpu"))
        return
    with import_module("vllm.model_executor.model_loader.mtp_validation").disable_mtp_completeness_check():
        reload.initialize_layerwise_reload(model)
        yield
        reload.finalize_layerwise_reload(model, config)


def join_groups() -> None:
    """Create vLLM's groups of workers, with only this process in them."""
    if not model_parallel_is_initialized():
        with set_current_vllm_config(VllmConfig()):  # without a model, there is also a group for experts
            init_distributed_environment(1, 0, "env://", 0, "gloo")
            ensure_model_parallel_initialized(1, 1)


def _load_model(config: VllmConfig) -> Any:
    """Experts without a kernel for CPUs, such as Nemotron-H's, get none. Their weights are loaded all the same."""
    with suppress(NotImplementedError):
        return get_model(vllm_config=config)
    config.compilation_config.static_forward_context.clear()
    config.compilation_config.static_all_moe_layers.clear()
    no_kernel = unquantized_fused_moe_method.UnquantizedMoeBackend.OOT, None
    with (
        patch.object(moe_config, "current_platform", Mock(wraps=moe_config.current_platform, is_xpu=lambda: True)),
        patch.object(unquantized_fused_moe_method, "select_unquantized_moe_backend", return_value=no_kernel),
    ):
        return get_model(vllm_config=config)


class ServedModel:
    """The model in a folder. torch's process group must exist. `parallel` are fields of vLLM's `ParallelConfig`."""

    def __init__(self, folder: Path, *, quantization: str | None = None, **parallel: int) -> None:
        register()
        arguments = {"dtype": "bfloat16", "enforce_eager": True, "skip_tokenizer_init": True, "max_model_len": 128}
        with patch.object(registry, "_run_in_subprocess", lambda call: call()):  # a new process would take longer
            self._config = EngineArgs(
                model=str(folder), language_model_only=True, quantization=quantization, **arguments
            ).create_engine_config()
        self._config.load_config.use_tqdm_on_load = False
        _ROPE_DICT.clear()  # models would share it, also after a failed sync
        join_groups()
        vars(self._config.parallel_config).update(parallel)
        with set_current_vllm_config(self._config):
            self.model: Any = _load_model(self._config)
            self._engine = engines.FilesystemWeightEngine(None, self._config, torch.device("cpu"), self.model)

    def tensors(self) -> dict[str, Tensor]:
        """Copies of all parameters and buffers."""
        named = (*self.model.named_parameters(), *self.model.named_buffers())
        return {name: tensor.data.clone() for name, tensor in named}

    def fingerprints(self) -> list[Worker]:
        """What a server with this one worker reports."""
        worker = SimpleNamespace(
            weight_transfer_engine=self._engine,
            model_config=self._config.model_config,
            parallel_config=self._config.parallel_config,
            get_model=lambda: self.model,
        )
        parts = of_worker(worker).items()
        return [{part: {name: Fingerprint(*value) for name, value in named.items()} for part, named in parts}]

    def zero(self) -> None:
        """What the learner asks for before the first sync."""
        self.fingerprints()
        zero_weights(self.model)

    @torch.no_grad()
    def load(self, weights: Mapping[str, Tensor]) -> None:
        """Receive weights or an adapter through files, and load them as on a GPU."""
        with (
            TemporaryDirectory() as folder,
            set_current_vllm_config(self._config),
            patch.object(engines, "can_load_in_place", return_value=False),
        ):
            shards = write_shards(Path(folder, "sync"), weights.items(), staging=Staging(2**24))
            self._engine.init_transfer_engine(engines.FilesystemInitInfo(folder))
            announced = [shard.announce(f"sync/{shard.path.name}") for shard in shards]
            self._engine.receive_weights(engines.StagedUpdateInfo("fetch", announced))
            self._engine.receive_weights(engines.StagedUpdateInfo("load"))

    @torch.no_grad()
    def load_one_by_one(self, weights: Mapping[str, Tensor]) -> None:
        """Load weights as vLLM's engine for NCCL does."""
        with set_current_vllm_config(self._config):
            _pack_experts_again(self.model)
            with _reloading(self.model, self._config.model_config):
                for name, weight in weights.items():
                    self.model.load_weights([(name, weight.clone())])
