"""Thoughts in channels, and the warnings of `gvm score`."""

import pytest
from tokenizers import Tokenizer, decoders, models, pre_tokenizers
from transformers import PreTrainedTokenizerFast

from gvm_api.spec import RewardSpec
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.rewards.response_text import ResponseText
from gvm_tasks.rewards.thinking import CHANNEL_MARKS
from gvm_tasks.rewards.worker import build_reward

THINKING = "<|channel|>analysis<|message|>{}<|end|><|start|>assistant"
FINAL = THINKING + "<|channel|>final<|message|>{}<|return|>"


def decoded(response: str, reward: RewardSpec, special: tuple[str, ...] = CHANNEL_MARKS) -> str:
    backend = Tokenizer(models.BPE({t: n for n, t in enumerate(sorted(pre_tokenizers.ByteLevel.alphabet()))}, []))
    backend.pre_tokenizer, backend.decoder = pre_tokenizers.ByteLevel(add_prefix_space=False), decoders.ByteLevel()
    tokenizer = PreTrainedTokenizerFast(
        tokenizer_object=backend, eos_token="<|return|>", extra_special_tokens=[*special]
    )
    prompt = Prompt(id="a", text="?", token_ids=tuple(tokenizer.encode("?")), answer="7")
    return ResponseText(tokenizer, reward).read(prompt, tokenizer.encode(response), is_cut_off=False)[0]


@pytest.mark.parametrize("kind", ["math", "exact"])
def test_only_the_final_channel_is_judged(kind: str) -> None:
    reward = RewardSpec.model_validate({"type": kind})
    responses = [
        FINAL.format("3+4", "7"),
        FINAL.format(r"Perhaps \boxed{7}.", "I get eight."),
        r"<|channel|>analysis<|message|>\boxed{7}<|return|>",
        THINKING.format("") + r"<|channel|>commentary to=functions.run<|message|>\boxed{7}<|return|>",
    ]
    assert [build_reward(reward)(decoded(each, reward), "7") for each in responses] == [1, 0, 0, 0]


def test_the_marks_are_removed_for_functions_and_for_other_models() -> None:
    assert decoded(FINAL.format("a", "7"), RewardSpec(type="python", function="a:b")) == "analysisaassistantfinal7"
    assert decoded("7<|end|><|return|>", RewardSpec(), special=("<|end|>",)) == "7"
