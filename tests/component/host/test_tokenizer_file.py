"""Learner, servers and saved models encode and decode as `tokenizers` does with tokenizer.json, whatever the class."""

import json
import random
from pathlib import Path

import pytest
from tokenizers import Tokenizer, decoders, models, normalizers, pre_tokenizers, processors
from transformers import AutoTokenizer

from gvm_api.spec import ModelSpec
from gvm_runs.pins import RunPins
from gvm_tasks.prompts.tokenizer import load_tokenizer
from gvm_trainer.checkpoints import model_files
from gvm_vllm.plugin import follow_tokenizer_files

PIECES = [
    *"ab12 \n\t.",
    "  ",
    "\r\n",
    "2024",
    "'S",
    "e\u0301",
    "ﬁ",
    "٣",
    "数学",
    "да",
    "🙂",
    "<eos>",
    "<s>",
    "<|endoftext|>",
]
TEXTS = ["".join(random.Random(seed).choices(PIECES, k=12)) for seed in range(60)]
CLASSES = [
    ("llama", "LlamaTokenizerFast"),
    ("llama", "GPT2Tokenizer"),
    ("llama", "PreTrainedTokenizerFast"),
    ("llama", "ByT5Tokenizer"),
    ("qwen2", "PreTrainedTokenizerFast"),  # transformers overrides this by the type of model
    ("gemma2", "GemmaTokenizer"),
    ("gpt_neox", None),
]


def byte_level(*, splits_digits: bool = False, **settings: bool) -> Tokenizer:
    merges = [("Ġ", "Ġ"), ("Ċ", "Ċ"), ("2", "0"), ("2", "4"), ("Ġ", "a")]
    tokens = [*sorted(pre_tokenizers.ByteLevel.alphabet()), *map("".join, merges), "ab"]
    backend = Tokenizer(models.BPE({token: at for at, token in enumerate(tokens)}, merges, **settings))
    backend.pre_tokenizer, backend.decoder = pre_tokenizers.ByteLevel(add_prefix_space=False), decoders.ByteLevel()
    if splits_digits:
        backend.pre_tokenizer = pre_tokenizers.Sequence([pre_tokenizers.Digits(True), backend.pre_tokenizer])
    return backend


def like_llama_2() -> Tokenizer:
    tokens = ["<unk>", "<s>", *(f"<0x{byte:02X}>" for byte in range(256)), *"▁ab", "▁a"]
    backend = Tokenizer(models.BPE({token: at for at, token in enumerate(tokens)}, [("▁", "a")], byte_fallback=True))
    backend.normalizer = normalizers.Sequence([normalizers.Prepend("▁"), normalizers.Replace(" ", "▁")])
    backend.decoder = decoders.Sequence([decoders.Replace("▁", " "), decoders.ByteFallback(), decoders.Fuse()])
    backend.post_processor = processors.TemplateProcessing("<s> $A", special_tokens=[("<s>", 1)])
    backend.add_special_tokens(tokens[:2])
    return backend


def unigram() -> Tokenizer:
    backend = Tokenizer(models.Unigram([(token, -1.0) for token in ("?", *"▁ab12fi", "▁a")], unk_id=0))
    backend.normalizer, backend.pre_tokenizer = normalizers.NFKC(), pre_tokenizers.Metaspace()
    backend.decoder = decoders.Metaspace()
    return backend


FILES = {
    "bytes": byte_level,
    "digits": lambda: byte_level(splits_digits=True),
    "whole words": lambda: byte_level(ignore_merges=True),
    "llama 2": like_llama_2,
    "unigram": unigram,
}


def write(folder: Path, backend: Tokenizer, model_type: str, name: str | None, **settings: object) -> ModelSpec:
    backend.add_special_tokens(["<eos>"])
    backend.save(str(folder / "tokenizer.json"))
    (folder / "tokenizer_config.json").write_text(json.dumps({"tokenizer_class": name, **settings}))
    (folder / "config.json").write_text(json.dumps({"model_type": model_type}))
    return ModelSpec(path=str(folder))


def assert_follows(tokenizer, backend: Tokenizer) -> None:
    ids = [backend.encode(text).ids for text in TEXTS]
    assert [tokenizer.encode(text) for text in TEXTS] == ids
    assert list(map(tokenizer.decode, ids)) == [backend.decode(row, skip_special_tokens=False) for row in ids]


@pytest.mark.parametrize(("model_type", "name"), CLASSES)
@pytest.mark.parametrize("kind", FILES)
def test_the_file_decides_everywhere(tmp_path: Path, kind: str, model_type: str, name: str | None) -> None:
    from vllm.tokenizers import get_tokenizer

    backend = FILES[kind]()
    model = write(tmp_path, backend, model_type, name, eos_token="<eos>", bos_token=None, unk_token=None)
    follow_tokenizer_files()
    assert_follows(get_tokenizer(model.path), backend)
    assert_follows(tokenizer := load_tokenizer(model), backend)

    tokenizer.save_pretrained(tmp_path)
    model_files.complete(tmp_path, turn_end=None)
    assert_follows(load_tokenizer(model), backend)
    if model_type != "qwen2":
        assert_follows(AutoTokenizer.from_pretrained(tmp_path), backend)


@pytest.mark.parametrize("splits_digits", [False, True])
def test_a_class_that_agrees_is_kept_and_its_default_eos_always(tmp_path: Path, splits_digits: bool) -> None:
    (backend := byte_level(splits_digits=splits_digits)).add_special_tokens(["<|endoftext|>"])
    tokenizer = load_tokenizer(write(tmp_path, backend, "gpt2", None))
    assert (type(tokenizer).__name__ == "GPT2Tokenizer") != splits_digits
    assert tokenizer.eos_token_id == backend.token_to_id("<|endoftext|>")


def test_the_configuration_adds_tokens_but_does_not_change_the_files(tmp_path: Path) -> None:
    size = (backend := byte_level()).get_vocab_size()
    added = {size: {"content": "<eos>", "special": True, "rstrip": True}, size + 1: {"content": "<new>"}}
    tokenizer = load_tokenizer(write(tmp_path, backend, "llama", "GPT2Tokenizer", added_tokens_decoder=added))
    assert_follows(tokenizer, backend)
    assert tokenizer.encode("<new>") == [size + 1]


def test_a_run_from_before_0_8_0_keeps_its_tokens_through_the_tokenizer_in_its_checkpoint(tmp_path: Path) -> None:
    model = write(tmp_path, FILES["digits"](), "llama", "GPT2Tokenizer")
    (used := AutoTokenizer.from_pretrained(tmp_path)).save_pretrained(tmp_path / "checkpoint")
    resumed = load_tokenizer(model, RunPins(tokenizer=str(tmp_path / "checkpoint")))
    assert resumed(TEXTS).input_ids == used(TEXTS).input_ids != load_tokenizer(model)(TEXTS).input_ids
