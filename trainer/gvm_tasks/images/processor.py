"""A model's image processor, and the tokens that stand for an image in each family of models.

The processors of transformers that also take text are not used: they need the pixels to count tokens, cannot tell a
row's text from special tokens, and Qwen's need torchvision.
"""

import itertools
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from transformers import AutoConfig, AutoImageProcessor, PreTrainedTokenizerBase

from gvm_api.errors import SpecError
from gvm_api.spec import ModelSpec
from gvm_host.model_folder import read_settings
from gvm_tasks.images.image import Image
from gvm_tasks.images.placement import PlacedImage, TokensWithImages

QWEN = ("qwen2_vl", "qwen2_5_vl", "qwen3_vl", "qwen3_5", "qwen3_5_moe")
TYPES = (*QWEN, "gemma3", "idefics3")
_FIELD = "spec.model.processorKwargs"
_TOKENS_PER_TILE = "image_seq_len"
"""The one setting that belongs to Idefics3's processor itself."""


class ImageProcessor:
    """The processor of the model in `folder`, with `model.processorKwargs`.

    Raises:
        ValueError: the model reads no images, or the settings do not fit it. The message names the spec's field.
    """

    def __init__(self, model: ModelSpec, folder: str) -> None:
        self.config: Any = AutoConfig.from_pretrained(folder, trust_remote_code=model.trust_remote_code)
        self.kind: str = self.config.model_type
        if self.kind not in TYPES or "".join(self.config.architectures or ()).endswith("ForCausalLM"):
            raise SpecError(
                "spec.model.path",
                f"the job has images, which are not supported for {model.path!r} ({self.kind})",
                f"give a model of one of the types {', '.join(TYPES)}, or remove the fields for images",
            )
        settings = dict(model.processor_kwargs or {})
        tokens_per_tile = settings.pop(_TOKENS_PER_TILE, None) if self.kind == "idefics3" else None
        try:
            self._processor: Any = AutoImageProcessor.from_pretrained(folder, **settings)  # type: ignore[no-untyped-call]  # transformers
        except (OSError, ValueError, TypeError) as error:
            raise SpecError(
                "spec.model.path",
                f"the image processor of {model.path!r} cannot be loaded",
                f"check its preprocessor_config.json and spec.model.processorKwargs ({error})",
            ) from error
        supported = self._processor.valid_kwargs.__annotations__.keys() - {"do_pan_and_scan"}
        if unknown := sorted(settings.keys() - supported):
            fix = f"use some of {', '.join(sorted(supported))}"
            raise SpecError(_FIELD, f"{unknown[0]} is not supported for {self.kind} models", fix)
        if self.kind in QWEN and "size" in settings:  # the model's own min_pixels and max_pixels would replace it
            raise SpecError(_FIELD, "size is not supported for Qwen", "use min_pixels, max_pixels")
        if self.kind == "idefics3":
            file = Path(folder, "processor_config.json")
            self._check_tiles(tokens_per_tile or read_settings(file).get(_TOKENS_PER_TILE))

    def tensors(self, images: Sequence[Image]) -> dict[str, Any]:
        """The arguments of the model's `get_image_features`."""
        pixels = [image.pixels() for image in images]
        outputs = self._processor(images=pixels if self.kind in QWEN else [pixels], return_tensors="pt")
        return {
            name: outputs[name]
            for name in ("pixel_values", "pixel_attention_mask", "image_grid_thw")
            if name in outputs
        }

    def num_features(self, image: Image) -> int:
        """Number of placeholders of an image. Raises ValueError if the processor does not take its shape."""
        if self.kind == "gemma3":
            return int(self.config.mm_tokens_per_image)
        if self.kind in QWEN:
            return int(self._patches(image) // self._processor.merge_size**2)
        return int(max(1, self._patches(image)[0]) * self._tile_features)

    def template_placeholder(self, tokenizer: PreTrainedTokenizerBase) -> str:
        """What a chat template writes for an image."""
        ids = [self._marker_id]
        if self.kind in QWEN:
            ids = [self.config.vision_start_token_id, *ids, self.config.vision_end_token_id]
        return "".join(_token(tokenizer, token_id) for token_id in ids)

    def expanded(self, text: str, images: Sequence[Image], tokenizer: PreTrainedTokenizerBase) -> str:
        """A rendered prompt with all the tokens of each image. Raises ValueError unless it has a place for each."""
        first, *pieces = text.split(_token(tokenizer, self._marker_id))
        if len(pieces) != len(images):
            raise ValueError(f"the chat template makes room for {len(pieces)} of {len(images)} images")
        return first + "".join(self._text(image, tokenizer) + rest for image, rest in zip(images, pieces, strict=True))

    def with_images(self, token_ids: Sequence[int], images: Sequence[Image]) -> TokensWithImages:
        """The tokens of an `expanded` text, with its images."""
        placeholder = self.config.image_token_id
        places = [at for at, token_id in enumerate(token_ids) if token_id == placeholder]
        ends = [0, *itertools.accumulate(map(self.num_features, images))]
        if len(places) != ends[-1]:
            raise ValueError(f"the tokenizer makes {len(places)} tokens of the images' {ends[-1]} placeholders")
        spans = ((places[start], places[end - 1] + 1) for start, end in itertools.pairwise(ends))
        placed = tuple(PlacedImage(image, *span) for image, span in zip(images, spans, strict=True))
        return TokensWithImages(tuple(token_ids), placed)

    @property
    def _marker_id(self) -> int:
        return int(self.config.boi_token_id if self.kind == "gemma3" else self.config.image_token_id)

    @property
    def _tile_features(self) -> int:
        side = self._processor.max_image_size["longest_edge"] // self.config.vision_config.patch_size
        return int(side // self.config.scale_factor) ** 2

    def _patches(self, image: Image) -> Any:
        width, height = image.size
        return self._processor.get_number_of_image_patches(height, width, {})

    def _text(self, image: Image, tokenizer: PreTrainedTokenizerBase) -> str:
        placeholder = _token(tokenizer, self.config.image_token_id)
        if self.kind in QWEN:
            return placeholder * self.num_features(image)
        if self.kind == "gemma3":
            start, end = _token(tokenizer, self.config.boi_token_id), _token(tokenizer, self.config.eoi_token_id)
            return f"\n\n{start}{placeholder * self.num_features(image)}{end}\n\n"
        _, num_rows, num_columns = self._patches(image)
        edge, tile = "<fake_token_around_image>", placeholder * self._tile_features
        rows = [
            "".join(f"{edge}<row_{row + 1}_col_{column + 1}>{tile}" for column in range(num_columns)) + "\n"
            for row in range(num_rows)
        ]
        whole = f"{edge}<global-img>{tile}{edge}"
        return f"{''.join(rows)}\n{whole}" if rows else whole

    def _check_tiles(self, num_tokens: int | None) -> None:
        edge = self._processor.max_image_size["longest_edge"]
        step = self.config.vision_config.patch_size * self.config.scale_factor
        if edge % step:
            raise SpecError(_FIELD, f"max_image_size is {edge}", f"give a multiple of {step}")
        if self._processor.do_image_splitting and (size := self._processor.size["longest_edge"]) % edge:
            raise SpecError(_FIELD, f"size is {size}", f"give a multiple of max_image_size, {edge}")
        if num_tokens != self._tile_features:
            reason = f"a tile of {edge} pixels has {self._tile_features} tokens, not {num_tokens}"
            raise SpecError(_FIELD, reason, f"set {_TOKENS_PER_TILE}: {self._tile_features}")


def _token(tokenizer: PreTrainedTokenizerBase, token_id: int) -> str:
    return str(tokenizer.convert_ids_to_tokens(token_id))
