"""Tiny random models in the layouts in which Qwen3.5, Gemma 3 and GLM-4 are published. The first two read images."""

import json
from pathlib import Path

import torch
from peft import LoraConfig, get_peft_model
from tests.support.real_shapes import byte_tokenizer
from transformers import AutoConfig, AutoModelForCausalLM, AutoModelForImageTextToText

NUM_VOCAB = 512
_TEXT = {
    "vocab_size": NUM_VOCAB,
    "hidden_size": 64,
    "intermediate_size": 128,
    "num_hidden_layers": 2,
    "num_attention_heads": 2,
    "num_key_value_heads": 1,
    "head_dim": 64,
    "max_position_embeddings": 2048,
    "initializer_range": 0.05,
    "tie_word_embeddings": True,
    "bos_token_id": None,
    "eos_token_id": 2,
    "pad_token_id": 0,
}
_QWEN_ROTARY = {"rope_type": "default", "rope_theta": 1e7, "partial_rotary_factor": 0.25}
CONFIGS = {
    "qwen3_5": {
        "text_config": _TEXT
        | {
            "layer_types": ["linear_attention", "full_attention"],
            "linear_num_key_heads": 1,
            "linear_num_value_heads": 2,
            "rope_parameters": _QWEN_ROTARY | {"mrope_section": [3, 3, 2], "mrope_interleaved": True},
        },
        "vision_config": {
            "depth": 1,
            "hidden_size": 32,
            "intermediate_size": 32,
            "num_heads": 2,
            "out_hidden_size": 64,
        },
        "image_token_id": 508,
        "video_token_id": 509,
        "vision_start_token_id": 510,
        "vision_end_token_id": 511,
    },
    "gemma3": {
        "text_config": _TEXT | {"layer_types": ["sliding_attention", "full_attention"], "sliding_window": 16},
        "vision_config": {
            "num_hidden_layers": 1,
            "hidden_size": 32,
            "intermediate_size": 32,
            "num_attention_heads": 2,
            "image_size": 28,
            "patch_size": 14,
            "vision_use_head": False,
        },
        "mm_tokens_per_image": 4,
        "boi_token_index": 509,
        "eoi_token_index": 510,
        "image_token_index": 511,
    },
}
_PROCESSORS = {"qwen3_5": "Qwen2VLImageProcessorFast", "gemma3": "Gemma3ImageProcessor"}


def write_model(folder: Path, kind: str) -> Path:
    torch.manual_seed(0)
    config = AutoConfig.for_model(kind, **CONFIGS[kind], tie_word_embeddings=True)
    AutoModelForImageTextToText.from_config(config, dtype=torch.bfloat16).save_pretrained(folder)
    byte_tokenizer(NUM_VOCAB).save_pretrained(folder)
    (folder / "preprocessor_config.json").write_text(json.dumps({"image_processor_type": _PROCESSORS[kind]}))
    return folder


def write_glm4(folder: Path) -> Path:
    torch.manual_seed(0)
    config = AutoConfig.for_model("glm4", **_TEXT | {"tie_word_embeddings": False})
    AutoModelForCausalLM.from_config(config, dtype=torch.bfloat16).save_pretrained(folder)
    byte_tokenizer(NUM_VOCAB).save_pretrained(folder)
    return folder


def write_adapter(folder: Path, model, **config) -> torch.nn.Module:
    """An adapter as PEFT saves it after training on text. Returns the model with it."""
    torch.manual_seed(1)
    adapted = get_peft_model(model, LoraConfig(**{"r": 4, "lora_alpha": 12, "target_modules": "all-linear"} | config))
    for name, parameter in adapted.named_parameters():
        if "lora_B" in name and "vis" not in name:
            torch.nn.init.normal_(parameter, std=0.05)
    adapted.save_pretrained(folder)
    return adapted.eval()
