"""Tiny models with the end tokens of Qwen3's base and chat models, and the expected message for each pair."""

from image_models import _TEXT, _tokenizer
from transformers import AutoConfig, AutoModelForCausalLM

PAIRS = [
    ("chat", "chat", "^accepted: $"),
    ("base", "base", "^accepted: $"),
    ("base", "chat", r"^refused: .* ends a response with '<\|im_end\|>'.* first fine-tune it"),
    ("renamed", "chat", "^accepted: .* renaming the token does not replace fine-tuning"),
    ("chat", "base", "^refused: .* does not end a response with"),
]
"""Student, teacher and verdict. `renamed` is a base model whose tokenizer was given the chat model's eos_token."""


def write_qwen(folder, kind):
    config = AutoConfig.for_model("qwen3", **_TEXT | {"eos_token_id": 2 if kind == "chat" else 0})
    model, tokenizer = AutoModelForCausalLM.from_config(config), _tokenizer("qwen3")
    model.generation_config.eos_token_id = [2, 0] if kind == "chat" else 0
    tokenizer.eos_token = "<|endoftext|>" if kind == "base" else "<|im_end|>"
    model.save_pretrained(folder)
    tokenizer.save_pretrained(folder)
    return folder


def verdict(check):
    try:
        return f"accepted: {' '.join(map(str, check()))}"
    except ValueError as error:
        return f"refused: {error}"
