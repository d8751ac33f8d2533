"""Gemma 3 that also loads its vision encoder by the names of transformers 5, which leave out `vision_model`."""

import re

from vllm.model_executor.models import gemma3_mm
from vllm.model_executor.models.utils import WeightsMapper


class Gemma3ForConditionalGeneration(gemma3_mm.Gemma3ForConditionalGeneration):  # type: ignore[misc]  # vLLM
    """Loads the published weights, the learner's, and those of checkpoints."""

    hf_to_vllm_mapper = gemma3_mm.Gemma3ForConditionalGeneration.hf_to_vllm_mapper | WeightsMapper(
        orig_to_new_regex={
            re.compile(r"vision_tower\.(?=embeddings|encoder|post_layernorm)"): "vision_tower.vision_model."
        }
    )
