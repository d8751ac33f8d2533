"""The text that a reward sees.

It is compared with that of vLLM's own detokeniser on the arithmetic example's tokenizer, a byte-level and a
SentencePiece-like one.
"""

import random
from collections.abc import Callable, Sequence
from pathlib import Path

import numpy as np
import pytest
from tokenizers import Tokenizer, decoders, models, pre_tokenizers, trainers
from transformers import AutoTokenizer, PreTrainedTokenizerBase, PreTrainedTokenizerFast

from gvm_api.spec import RewardSpec
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.rewards.math import MathReward
from gvm_tasks.rewards.response_text import ResponseText

ROOT = Path(__file__).parents[4]


def byte_level() -> PreTrainedTokenizerBase:
    tokenizer = Tokenizer(models.BPE())
    tokenizer.pre_tokenizer = pre_tokenizers.ByteLevel(add_prefix_space=False)
    tokenizer.decoder = decoders.ByteLevel()
    trainer = trainers.BpeTrainer(
        vocab_size=300, special_tokens=["<eos>", "<pad>"], initial_alphabet=pre_tokenizers.ByteLevel.alphabet()
    )
    tokenizer.train_from_iterator(["the answer is 42, naïve – ½ of 84"] * 20, trainer)
    return PreTrainedTokenizerFast(tokenizer_object=tokenizer, eos_token="<eos>", pad_token="<pad>")  # type: ignore[no-untyped-call]


def sentence_piece_like() -> PreTrainedTokenizerBase:
    pieces = ["<unk>", "<eos>", "<pad>", "\u2581", "\u2581the", "\u2581an", "swer", "4", "2", ",", "."]
    vocab = {piece: i for i, piece in enumerate([*pieces, *(f"<0x{i:02X}>" for i in range(256))])}
    tokenizer = Tokenizer(models.BPE(vocab=vocab, merges=[], unk_token="<unk>", byte_fallback=True))
    tokenizer.decoder = decoders.Sequence(
        [decoders.Replace("\u2581", " "), decoders.ByteFallback(), decoders.Fuse(), decoders.Strip(" ", 1, 0)]
    )
    return PreTrainedTokenizerFast(  # type: ignore[no-untyped-call]
        tokenizer_object=tokenizer, eos_token="<eos>", pad_token="<pad>", unk_token="<unk>"
    )


def arithmetic() -> PreTrainedTokenizerBase:
    tokenizer: PreTrainedTokenizerBase = AutoTokenizer.from_pretrained(ROOT / "examples/arithmetic/policy")
    return tokenizer


def prompt_of(*token_ids: int, text: str = "") -> Prompt:
    return Prompt(id="a", text=text, token_ids=token_ids, answer="4", messages=[{"role": "user", "content": "Q"}])


def vllm_text(tokenizer: PreTrainedTokenizerBase, prompt: Prompt, token_ids: Sequence[int], stops: bool) -> str:
    from vllm.sampling_params import SamplingParams as EngineParams
    from vllm.v1.engine import EngineCoreRequest
    from vllm.v1.engine.detokenizer import IncrementalDetokenizer

    asked = EngineCoreRequest(
        request_id="0",
        prompt_token_ids=list(prompt.token_ids),
        mm_features=None,
        sampling_params=EngineParams(logprobs=0),
        pooling_params=None,
        arrival_time=0.0,
        lora_request=None,
        cache_salt=None,
        data_parallel_rank=None,
    )
    detokenizer = IncrementalDetokenizer.from_new_request(tokenizer, asked)
    for i, token_id in enumerate(token_ids):
        detokenizer.update([token_id], stops and i == len(token_ids) - 1)
    return str(detokenizer.get_next_output_text(True, False))


@pytest.mark.parametrize("make", [arithmetic, byte_level, sentence_piece_like])
def test_decoded_text_matches_vllm(make: Callable[[], PreTrainedTokenizerBase]) -> None:
    tokenizer = make()
    response_text = ResponseText(tokenizer, RewardSpec())
    chance = random.Random(0)
    texts = set()
    for _ in range(400):
        token_ids = [chance.randrange(len(tokenizer)) for _ in range(chance.randrange(1, 12))]
        stops = chance.random() < 0.5
        token_ids += [tokenizer.eos_token_id] * stops
        prompt = prompt_of(*(chance.randrange(len(tokenizer)) for _ in range(3)))
        text = response_text.read(prompt, np.array(token_ids, dtype=np.int32), is_cut_off=not stops)[0]
        assert text == vllm_text(tokenizer, prompt, token_ids, stops), (prompt, token_ids)
        texts.add(text)
    assert len(texts) > 100


def test_answer_after_thousands_of_invalid_bytes_is_still_decoded() -> None:
    tokenizer = byte_level()
    half_a_character = tokenizer.encode("é")[0]
    token_ids = (*[half_a_character] * 3000, *tokenizer.encode(" the answer is 42"))
    text = ResponseText(tokenizer, RewardSpec()).read(prompt_of(1), token_ids, is_cut_off=True)[0]
    assert text.endswith(" the answer is 42")
    assert len(text) < 100, "the bytes were dropped, and not decoded again with each token"


def test_a_response_that_opens_with_a_space_keeps_it() -> None:
    response_text = ResponseText(sentence_piece_like(), RewardSpec())
    assert response_text.read(prompt_of(4), (5, 6, 1), is_cut_off=False)[0] == " answer"


@pytest.mark.parametrize("is_special", [False, True])
@pytest.mark.parametrize(
    ("asked", "written", "seen", "reward"),
    [
        ("Q", r"<think>Perhaps \boxed{4}? No, let me", r"<think>Perhaps \boxed{4}? No, let me", 0.0),
        ("Q<think>\n", r"Perhaps \boxed{4}?", "<think>\nPerhaps \\boxed{4}?", 0.0),
        ("Q<think>", r"2+2=4</think>So \boxed{4}.", r"<think>2+2=4</think>So \boxed{4}.", 1.0),
        ("Q<think>\n\n</think>\n\n", r"\boxed{4}", r"\boxed{4}", 1.0),
    ],
)
def test_thoughts_are_the_same_whether_their_tags_are_special_tokens_or_not(
    is_special: bool, asked: str, written: str, seen: str, reward: float
) -> None:
    tokenizer = byte_level()
    tokenizer.add_tokens(["<think>", "</think>"], special_tokens=is_special)
    prompt = prompt_of(*tokenizer.encode(asked), text=asked)
    text = ResponseText(tokenizer, RewardSpec()).read(prompt, tokenizer.encode(written), is_cut_off=True)[0]
    assert (text, MathReward()(text, "4")) == (seen, reward)


@pytest.mark.parametrize(("skips", "seen", "removed"), [(True, "so 42", {"<|a|>"}), (False, "so <|a|>42", set())])
def test_special_tokens_are_shown_on_request_but_not_the_last(skips: bool, seen: str, removed: set[str]) -> None:
    tokenizer = byte_level()
    tokenizer.add_tokens(["<|a|>"], special_tokens=True)
    response_text = ResponseText(tokenizer, RewardSpec(skip_special_tokens=skips))
    token_ids = tokenizer.encode("so <|a|>42<eos>")
    assert response_text.read(prompt_of(5), token_ids, is_cut_off=False)[0] == seen
    assert response_text.removed_tokens(token_ids, is_cut_off=False) == removed


@pytest.mark.parametrize("skips_special_tokens", [True, False])
def test_looking_up_bytes_gives_the_tokenizers_text(skips_special_tokens: bool) -> None:
    tokenizer = byte_level()
    tokenizer.add_tokens(["<tool call>", "\u0120x", "→é"])
    every_byte = bytes(range(128)).decode() + "".join(map(chr, range(0x80, 0x800, 61))) + "≤ 🎉"
    token_ids = [
        *tokenizer.encode(f"{every_byte}<pad><tool call>\u0120x→é"),
        len(tokenizer) + 9,
        *tokenizer.encode("4"),
    ]
    expected = tokenizer.backend_tokenizer.decode(token_ids, skip_special_tokens=skips_special_tokens)
    response_text = ResponseText(tokenizer, RewardSpec(skip_special_tokens=skips_special_tokens))
    assert response_text._decode_from_table(prompt_of(5), np.array(token_ids)) == expected
    assert expected.startswith(every_byte)
