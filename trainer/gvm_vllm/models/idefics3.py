"""SmolVLM that reads tiles of any size, as it does in transformers."""

from typing import Any

from vllm.model_executor.models import idefics3


class Idefics3ForConditionalGeneration(idefics3.Idefics3ForConditionalGeneration):  # type: ignore[misc]  # vLLM
    """vLLM's encoder computes with any size, but its check of the inputs allows only one, and ends the engine."""

    def _parse_and_validate_image_input(self, **inputs: Any) -> Any:
        if inputs.get("pixel_values") is None:
            return super()._parse_and_validate_image_input(**inputs)
        tiles = {name: inputs[name] for name in ("pixel_values", "pixel_attention_mask", "num_patches")}
        return idefics3.Idefics3ImagePixelInputs(type="pixel_values", **tiles)
