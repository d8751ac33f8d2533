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
from gvm_vllm.private_names import replace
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
    from vllm.v1.worker.worker_base import WorkerBase

    from gvm_vllm.cpu_linear import replace_linear
    from gvm_vllm.cpu_speculation import keep_temperatures
    from gvm_vllm.fingerprints_endpoint import WORKER_METHOD, of_worker

    use_pillow()
    follow_tokenizer_files()
    _cache_only_between_chunks()
    setattr(WorkerBase, WORKER_METHOD, of_worker)  # --worker-extension-cls stays the user's
    for module, model in _MODELS.items():
        ModelRegistry.register_model(model, f"gvm_vllm.models.{module}:{model}")
    if current_platform.is_cpu():
        # On CPUs vLLM repacks each linear weight for oneDNN when loading. After a reload in place, the packed copy
        # refers to a tensor that no longer exists, and the server answers with garbage without any error.
        # torch's own products read the weight itself.
        replace(_cpu_operations(), "_supports_onednn", False)
        replace_linear()
        keep_temperatures()

    registered = WeightTransferEngineFactory._registry
    for name, engine in (("gvm_http", "HttpWeightEngine"), ("gvm_filesystem", "FilesystemWeightEngine")):
        if name not in registered:
            WeightTransferEngineFactory.register_engine(name, "gvm_vllm.engines", engine)


def _cpu_operations() -> ModuleType:
    """The module of vLLM's operations for CPUs. Releases before 0.34 have them among all others."""
    return import_module("vllm._cpu_ops" if find_spec("vllm._cpu_ops") else "vllm._custom_ops")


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
