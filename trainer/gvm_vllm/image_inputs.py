"""Turns a call's prompts with images into inputs of vLLM's engine.

vLLM would write each image's tokens into the prompt itself. Here it processes the images alone, and their features go
where the learner has placed them, so both compute with the very same tokens.
"""

import asyncio
import hashlib
import io
import time
from typing import TYPE_CHECKING, Any

from gvm_vllm.samples_wire import Call

if TYPE_CHECKING:
    from vllm.engine.protocol import EngineClient


class ImageInputs:
    """Processes each image of a call once, when its first row needs it."""

    def __init__(self, engine: EngineClient, call: Call) -> None:
        self._engine, self._call = engine, call
        self.tasks: dict[int, asyncio.Task[Any]] = {}
        """The processing task of each image. The caller cancels them when the call ends."""

    async def engine_input(self, prompt: int) -> dict[str, Any]:
        """The engine's input for a prompt. Raises ValueError if an image has another number of placeholders here."""
        token_ids = self._call.prompts[prompt]
        places = self._call.places[prompt] if self._call.places else ()
        if not places:
            return {"type": "token", "prompt_token_ids": token_ids}
        import torch
        from vllm.multimodal.inputs import MultiModalKwargsItems, PlaceholderRange

        items, hashes, ranges = [], [], []
        for image, start, end in places:
            if image not in self.tasks:
                self.tasks[image] = asyncio.create_task(self._process_image(self._call.images[image]))
            processed = await self.tasks[image]
            is_embed = torch.tensor(token_ids[start:end]) == token_ids[start]
            if (num_embeds := processed["mm_placeholders"]["image"][0].get_num_embeds()) != int(is_embed.sum()):
                raise ValueError(
                    f"the server makes {num_embeds} tokens of an image, but the learner {int(is_embed.sum())}; use "
                    "model.processorKwargs instead of rollout.engineArgs.mm-processor-kwargs"
                )
            items.append(processed["mm_kwargs"]["image"][0])
            hashes.append(processed["mm_hashes"]["image"][0])
            ranges.append(PlaceholderRange(start, end - start, None if is_embed.all() else is_embed))
        return {
            "type": "multimodal",
            "prompt_token_ids": token_ids,
            "mm_kwargs": MultiModalKwargsItems({"image": items}),
            "mm_hashes": {"image": hashes},
            "mm_placeholders": {"image": ranges},
        }

    async def _process_image(self, file: bytes) -> Any:
        from PIL import Image

        renderer = self._engine.renderer
        marker = renderer.get_mm_processor().dummy_inputs.get_dummy_text({"image": 1})
        prompt = {
            "prompt_token_ids": renderer.get_tokenizer().encode(marker, add_special_tokens=False),
            "multi_modal_data": {"image": [Image.open(io.BytesIO(file), formats=["PNG"])]},
            "multi_modal_uuids": {"image": [hashlib.sha256(file).hexdigest()]},  # the key in the prefix cache
        }
        # The shared cache would assume that the engine has got this image, even if the call ends before that.
        return await renderer.process_for_engine_async(prompt, time.time(), skip_mm_cache=True)
