"""Lets vLLM serve models with state-space layers or linear attention without chunked prefill, as on CPUs.

vLLM can only cache their states between chunks, and refuses to start if prefix caching is on without those.
"""

import logging
from functools import cache
from typing import Any

logger = logging.getLogger(__name__)


@cache  # the plugin is registered more than once
def cache_only_between_chunks() -> None:
    """Turn prefix caching off for whichever models vLLM itself finds to have such states."""
    from vllm.model_executor.models.config import MambaModelConfig

    verify = MambaModelConfig.verify_and_update_config

    def verify_without_caching(config: Any) -> None:
        if config.cache_config.enable_prefix_caching and not config.scheduler_config.enable_chunked_prefill:
            logger.info("prefix caching is off, because this model's states need chunked prefill to be cached")
            config.cache_config.enable_prefix_caching = False
        verify(config)

    MambaModelConfig.verify_and_update_config = staticmethod(verify_without_caching)
