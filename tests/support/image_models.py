"""Tiny random models of each family that reads images, with their tokenizers and processors, and images for them."""

import io
import json
from pathlib import Path

import numpy as np
import torch
from current_models import CONFIGS, NUM_VOCAB
from PIL import Image
from tokenizers import Tokenizer, decoders, models, pre_tokenizers
from transformers import AutoConfig, AutoModelForImageTextToText, PreTrainedTokenizerFast

_TEXT = {
    name: value
    for name, value in CONFIGS["gemma3"]["text_config"].items()
    if name not in ("layer_types", "sliding_window")
}
_QWEN_IDS = {name: value for name, value in CONFIGS["qwen3_5"].items() if name.endswith("_id")}
_QWEN_TOKENS = ["<|image_pad|>", "<|video_pad|>", "<|vision_start|>", "<|vision_end|>"]
_ROTARY = {"rope_type": "default", "rope_theta": 1e4, "mrope_section": [12, 10, 10]}
_VISION = CONFIGS["qwen3_5"]["vision_config"] | {"initializer_range": 0.2}
_SIGLIP = {"num_hidden_layers": 1, "hidden_size": 32, "intermediate_size": 32, "num_attention_heads": 2}
_CONFIGS = {
    "qwen2_vl": _QWEN_IDS | {
        "text_config": _TEXT | {"hidden_size": 128, "rope_parameters": _ROTARY},
        "vision_config": {"depth": 1, "embed_dim": 32, "hidden_size": 128, "num_heads": 2, "initializer_range": 0.2},
    },
    "qwen2_5_vl": _QWEN_IDS | {
        "text_config": _TEXT | {"hidden_size": 128, "rope_parameters": _ROTARY},
        "vision_config": _VISION | {"out_hidden_size": 128, "fullatt_block_indexes": [0]},
    },
    "qwen3_vl": _QWEN_IDS | {
        "text_config": _TEXT | {"rope_parameters": _ROTARY | {"mrope_interleaved": True}},
        "vision_config": _VISION | {"deepstack_visual_indexes": [0]},
    },
    "qwen3_5": CONFIGS["qwen3_5"] | {"vision_config": _VISION},
    "gemma3": CONFIGS["gemma3"],
    "idefics3": {
        "text_config": _TEXT | {"model_type": "llama", "tie_word_embeddings": False},
        "vision_config": _SIGLIP | {"image_size": 64, "patch_size": 16},
        "scale_factor": 2,
        "image_token_id": 511,
        "pad_token_id": 0,
    },
}  # fmt: skip
KINDS = tuple(_CONFIGS)
_TILES = [f"<row_{row}_col_{column}>" for row in (1, 2) for column in (1, 2)]
_LAST_TOKENS = {
    "gemma3": ["<start_of_image>", "<end_of_image>", "<image_soft_token>"],
    "idefics3": [*_TILES, "<global-img>", "<end_of_utterance>", "<fake_token_around_image>", "<image>"],
}
_IN_TEMPLATE = {"gemma3": "<start_of_image>", "idefics3": "<image>"}
_TEMPLATE = (
    "{% for message in messages %}<|im_start|>{{ message.role }}\n"
    "{% if message.content is string %}{{ message.content }}{% else %}{% for part in message.content %}"
    "{% if part.type == 'image' %}IMAGE{% else %}{{ part.text }}{% endif %}{% endfor %}{% endif %}<|im_end|>"
    "{% endfor %}{% if add_generation_prompt %}<|im_start|>assistant\n{% endif %}"
)


def write_image_model(folder: Path, kind: str) -> Path:
    torch.manual_seed(0)
    config = AutoConfig.for_model(
        kind, **json.loads(json.dumps(_CONFIGS[kind])), tie_word_embeddings=kind != "idefics3"
    )
    model = AutoModelForImageTextToText.from_config(config)
    if kind == "gemma3":  # it begins as zeros
        torch.nn.init.normal_(model.model.multi_modal_projector.mm_input_projection_weight, std=0.2)
    model.save_pretrained(folder)
    _tokenizer(kind).save_pretrained(folder)
    of_images, whole = _processor(kind)
    (folder / "preprocessor_config.json").write_text(json.dumps(of_images))
    (folder / "processor_config.json").write_text(json.dumps(whole))
    return folder


def _processor(kind: str) -> tuple[dict, dict]:
    if kind == "gemma3":
        image_processor = {"image_processor_type": "Gemma3ImageProcessor", "size": {"height": 28, "width": 28}}
        return image_processor, {"processor_class": "Gemma3Processor", "image_seq_length": 4}
    if kind == "idefics3":
        image_processor = {"size": {"longest_edge": 128}, "max_image_size": {"longest_edge": 64}}
        whole = {"processor_class": "Idefics3Processor", "image_seq_len": 4}
        return image_processor | {"image_processor_type": "Idefics3ImageProcessor"}, whole
    image_processor = {
        "patch_size": 14 if kind.startswith("qwen2") else 16,
        "size": {"shortest_edge": 2**10, "longest_edge": 2**14},
    }
    name = {"qwen2_vl": "Qwen2VL", "qwen2_5_vl": "Qwen2_5_VL"}.get(kind, "Qwen3VL")
    return image_processor | {"image_processor_type": "Qwen2VLImageProcessor"}, {"processor_class": f"{name}Processor"}


def _tokenizer(kind: str) -> PreTrainedTokenizerFast:
    last = _LAST_TOKENS.get(kind, _QWEN_TOKENS)
    newlines = ["\n" * count for count in range(1, 5)]
    entries = ["<|endoftext|>", "<|im_start|>", "<|im_end|>", *sorted(pre_tokenizers.ByteLevel.alphabet()), *newlines]
    entries += [f"Ġ{number}" for number in range(len(entries), NUM_VOCAB - len(last))] + last
    bpe = Tokenizer(models.BPE(vocab={entry: number for number, entry in enumerate(entries)}, merges=[]))
    bpe.pre_tokenizer, bpe.decoder = pre_tokenizers.ByteLevel(add_prefix_space=False), decoders.ByteLevel()
    bpe.add_tokens(newlines)
    bpe.add_special_tokens(["<|im_start|>", *last])
    named = dict(zip(("boi_token", "eoi_token", "image_token"), last, strict=True)) if kind == "gemma3" else {}
    image = _IN_TEMPLATE.get(kind, "<|vision_start|><|image_pad|><|vision_end|>")
    return PreTrainedTokenizerFast(
        tokenizer_object=bpe,
        eos_token="<|im_end|>",
        pad_token="<|endoftext|>",
        chat_template=_TEMPLATE.replace("IMAGE", image),
        **named,
    )


def picture(seed: int, size: tuple[int, int] = (96, 64)) -> Image.Image:
    """Blocks of random colours."""
    blocks = np.random.default_rng(seed).integers(256, size=(2, 3, 3), dtype=np.uint8)
    return Image.fromarray(blocks).resize(size, Image.Resampling.NEAREST)


def encoded(image: Image.Image, kind: str = "PNG", **options) -> bytes:
    file = io.BytesIO()
    image.save(file, kind, **options)
    return file.getvalue()


def write_rows(folder: Path, num_rows: int = 8) -> Path:
    """Rows with the same question, and none, one or two images of different shapes."""
    rows = []
    for at in range(num_rows):
        names = [f"{at}-{each}.png" for each in range((1, 2, 1, 0)[at % 4])]
        for each, name in enumerate(names):
            picture(2 * at + each, (64, 128) if (at + each) % 2 else (96, 64)).save(folder / name)
        rows.append({"prompt": "How many?" if names else f"{at}+{at}?", "images": names, "answer": str(at)})
    (folder / "train.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    return folder / "train.jsonl"
