"""Called by vLLM in each of its processes before it creates an engine (entry point `vllm.general_plugins`).

Registers the weight-transfer engines and our variants of models by name, so that servers that use none
of them do not load them.
"""

import logging
from functools import cache, partial
from importlib import import_module
from importlib.util import find_spec
from types import ModuleType, SimpleNamespace
from typing import Any

from gvm_host.tokenizer_file import read_tokenizer
from gvm_vllm.without_torchvision import use_pillow

logger = logging.getLogger(__name__)

_MODELS = {
    "gemma3": "Gemma3ForConditionalGeneration",
    "gpt_oss": "GptOssForCausalLM",
    "granitemoehybrid": "GraniteMoeHybridForCausalLM",
    "idefics3": "Idefics3ForConditionalGeneration",
}
"""Our variants of vLLM's models, by their module in `gvm_vllm.models`."""


def register() -> None:
    """Register `gvm_http` and `gvm_filesystem`. On CPUs, keep linear layers out of oneDNN's packed format.

    vLLM calls this more than once per process, so it must be idempotent.
    """
    from vllm import ModelRegistry
    from vllm.distributed.weight_transfer.factory import WeightTransferEngineFactory
    from vllm.platforms import current_platform
    from vllm.v1.worker.worker_base import WorkerBase, WorkerWrapperBase

    from gvm_vllm.fingerprints_endpoint import WORKER_METHOD, of_worker
    from gvm_vllm.sleeping import keep_constants

    use_pillow()
    follow_tokenizer_files()
    _cache_only_between_chunks()
    setattr(WorkerBase, WORKER_METHOD, of_worker)  # --worker-extension-cls stays the user's
    keep_constants(WorkerWrapperBase)
    for module, model in _MODELS.items():
        ModelRegistry.register_model(model, f"gvm_vllm.models.{module}:{model}")
    if current_platform.is_cpu():
        _replace_cpu_kernels()

    registered = WeightTransferEngineFactory._registry
    for name, engine in (("gvm_http", "HttpWeightEngine"), ("gvm_filesystem", "FilesystemWeightEngine")):
        if name not in registered:
            WeightTransferEngineFactory.register_engine(name, "gvm_vllm.engines", engine)


def replace(module: ModuleType, name: str, value: object) -> None:
    """Set a private name of vLLM. A plain assignment would succeed, and do nothing, after vLLM has renamed it.

    Raises:
        RuntimeError: this release of vLLM does not have it.
    """
    if not hasattr(module, name):
        from vllm import __version__

        raise RuntimeError(
            f"vLLM {__version__} has no {module.__name__}.{name}, which GVM must replace to sample correctly; "
            "install the tested version with gvm setup"
        )
    setattr(module, name, value)


def _replace_cpu_kernels() -> None:
    """Call this before a worker registers the kernels, or creates a model."""
    from vllm.model_executor.layers import utils

    from gvm_vllm import cpu_kernels

    # On CPUs vLLM repacks each linear weight for oneDNN when loading. After a reload in place, the packed copy refers
    # to a tensor that no longer exists, and the server answers with garbage without any error. torch's own products
    # read the weight itself.
    operations = "vllm._cpu_ops" if find_spec("vllm._cpu_ops") else "vllm._custom_ops"  # the latter before vLLM 0.34
    replace(import_module(operations), "_supports_onednn", False)
    replace(utils, "cpu_unquantized_gemm", cpu_kernels.linear)
    if find_spec("vllm.utils.cpu_triton_utils") is not None:  # before vLLM 0.34
        replace(import_module("vllm.utils.cpu_triton_utils"), "_expand_kernel_impl", cpu_kernels.expand)


def follow_tokenizer_files() -> None:
    """Make vLLM load tokenizers as the learner does. It looks for stop texts in what they decode."""
    from transformers import AutoTokenizer, PreTrainedTokenizerFast
    from vllm.tokenizers import hf

    load = partial(read_tokenizer, auto=AutoTokenizer, generic=PreTrainedTokenizerFast)
    replace(hf, "AutoTokenizer", SimpleNamespace(from_pretrained=load))


@cache  # the plugin is registered more than once
def _cache_only_between_chunks() -> None:
    """Let vLLM serve models with state-space layers or linear attention without chunked prefill, as on CPUs.

    vLLM can only cache their states between chunks, and refuses to start if prefix caching is on without those.
    """
    from vllm.model_executor.models.config import MambaModelConfig

    verify = MambaModelConfig.verify_and_update_config

    def verify_without_caching(config: Any) -> None:
        if config.cache_config.enable_prefix_caching and not config.scheduler_config.enable_chunked_prefill:
            logger.info("prefix caching is off, because this model's states need chunked prefill to be cached")
            config.cache_config.enable_prefix_caching = False
        verify(config)

    MambaModelConfig.verify_and_update_config = staticmethod(verify_without_caching)
