"""Gives the decoder the features of a batch's images, which the model's frozen vision encoder computes.

Features go only where the prompts have placed images, so a placeholder that the policy has sampled is a token like any
other, as it is in the servers. Shapes: N tokens in the row, n placeholders of an image, d the decoder's width.
"""

from collections import OrderedDict
from collections.abc import Sequence
from io import BytesIO
from typing import Any, NamedTuple

import PIL.Image
import torch
from torch import Tensor
from transformers import PreTrainedModel

from gvm_api.spec import JobSpec
from gvm_tasks.images.image import Image
from gvm_tasks.images.processor import QWEN, ImageProcessor
from gvm_trainer.losses.batching import TokenBatch

_REMEMBERED_BYTES = 2**30
"""Size of the cache of image features in host memory. It serves a prompt's other samples, later passes and replay."""


class _Features(NamedTuple):
    """What the encoder makes of an image."""

    layers: Tensor
    """[L, n, d]: the embeddings, and what Qwen3-VL adds to the outputs of its first layers."""
    grid: tuple[int, int]
    """Qwen: rows and columns of the placeholders."""


class Vision:
    """The vision part of a model.

    Raises:
        ValueError: see `ImageProcessor`.
    """

    def __init__(self, spec: JobSpec, model: PreTrainedModel) -> None:
        self._model: Any = model
        self._processor = ImageProcessor(spec.model, str(model.name_or_path))
        # Gemma 3's placeholders attend to all others of their image, except in vLLM's attention for CPUs.
        self.needs_mask = self._processor.kind == "gemma3" and spec.rollout.resources.num_gpus > 0
        self._remembered: OrderedDict[Image, _Features] = OrderedDict()
        self._num_bytes = 0

    def hidden(self, tokens: TokenBatch, arguments: dict[str, Any], *, takes_rows: bool) -> Tensor:
        """The decoder's last hidden states, given the arguments that it would get without images."""

        def reshape(row: Tensor) -> Tensor:
            if takes_rows:
                return tokens.computed(row)[None]
            return row.new_zeros(tokens.mask.shape).masked_scatter(tokens.mask, row)

        features = self._features([placed.image for placed in tokens.images])
        # With and without images the same modules are called in the same order, as ZeRO 3 requires of all ranks.
        decoder = self._model.base_model
        is_image = torch.zeros_like(tokens.input_ids, dtype=torch.bool)
        for _, start, end in tokens.images:
            is_image[start:end] = tokens.input_ids[start:end] == self._model.config.image_token_id
        embeddings = self._model.get_input_embeddings()(arguments.pop("input_ids"))
        layers = [feature.layers for feature in features] or [torch.empty(1, 0, embeddings.shape[-1])]
        stacked = torch.cat(layers, dim=1)
        if tokens.prefixes is not None:  # in the order of the tree, and only once for a shared image
            stacked = stacked[:, tokens.computed(is_image.cumsum(0) - 1)[tokens.computed(is_image)].cpu()]
        first, *deeper = stacked.to(embeddings)
        is_image = reshape(is_image)
        arguments["inputs_embeds"] = embeddings.masked_scatter(is_image[..., None], first)
        if self.needs_mask:
            arguments["token_type_ids"] = is_image.long()
        if self._processor.kind in QWEN:
            decoder = decoder.language_model
            arguments["position_ids"] = torch.stack([reshape(axis) for axis in _positions(tokens, features)])
        if deeper:
            arguments |= {"visual_pos_masks": is_image, "deepstack_visual_embeds": deeper}
        return decoder(**arguments).last_hidden_state  # type: ignore[no-any-return]  # transformers

    def _features(self, images: Sequence[Image]) -> list[_Features]:
        distinct = list(dict.fromkeys(images))
        if hasattr(next(self._model.parameters()), "ds_id"):
            # ZeRO 3 gathers the encoder's weights in each call, so every rank must make exactly one.
            by_image = dict(zip(distinct, self._encode(distinct or [_blank_image()]), strict=False))
        else:
            by_image = {image: self._cached_features(image) for image in distinct}
        return [by_image[image] for image in images]

    def _cached_features(self, image: Image) -> _Features:
        """An image's cached features. Images are encoded singly, so a resumed run's empty cache changes no result."""
        if image not in self._remembered:
            (self._remembered[image],) = self._encode([image])
            self._num_bytes += self._remembered[image].layers.nbytes
        self._remembered.move_to_end(image)
        while self._num_bytes > _REMEMBERED_BYTES and len(self._remembered) > 1:
            self._num_bytes -= self._remembered.popitem(last=False)[1].layers.nbytes
        return self._remembered[image]

    @torch.no_grad()
    def _encode(self, images: Sequence[Image]) -> list[_Features]:
        device, dtype = self._device, self._model.dtype
        inputs = {name: value.to(device) for name, value in self._processor.tensors(images).items()}
        inputs["pixel_values"] = inputs["pixel_values"].to(dtype)
        output = self._model.base_model.get_image_features(**inputs, return_dict=True)
        outputs = [output.pooler_output, *(getattr(output, "deepstack_features", None) or ())]
        layers = torch.stack(
            [layer.flatten(0, -2) if torch.is_tensor(layer) else torch.cat(layer) for layer in outputs]
        )
        grids = [(0, 0)] * len(images)
        if "image_grid_thw" in inputs:
            grids = (inputs["image_grid_thw"][:, 1:] // self._model.config.vision_config.spatial_merge_size).tolist()
        parts = torch.split(layers.cpu(), [self._processor.num_features(image) for image in images], dim=1)
        return [_Features(part, (rows, columns)) for part, (rows, columns) in zip(parts, grids, strict=True)]

    @property
    def _device(self) -> torch.device:
        """Where the model computes. Offloaded parameters are elsewhere, but buffers never are."""
        return next(self._model.buffers()).device  # type: ignore[no-any-return]  # transformers


def _positions(tokens: TokenBatch, features: Sequence[_Features]) -> Tensor:
    """[3, N] Qwen's positions in time, height and width. An image takes up as many as its longer side has tokens."""
    positions, ends = tokens.positions.repeat(3, 1), tokens.part_lengths.cumsum(0)
    for (_, start, end), (_, (rows, columns)) in zip(tokens.images, features, strict=True):
        index = torch.arange(end - start, device=positions.device)
        positions[:, start:end] = positions[0, start] + torch.stack([0 * index, index // columns, index % columns])
        positions[:, end : int(ends[ends >= end][0])] -= rows * columns - max(rows, columns)
    return positions


def _blank_image() -> Image:
    file = BytesIO()
    PIL.Image.new("RGB", (256, 16), "white").save(file, "PNG")  # a shape with few tiles
    return Image.of(file.getvalue(), max_pixels=2**12)
