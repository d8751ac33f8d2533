"""A response ends where the chat template ends the assistant's turn, for every template that TRL ships."""

import re
from pathlib import Path

import pytest
from tokenizers import Tokenizer, decoders, models, pre_tokenizers
from transformers import PreTrainedTokenizerFast
from trl import chat_template_utils

from gvm_api.spec import DatasetSpec
from gvm_tasks.prompts.tokenizer import end_of_response, response_ending

DATASET = DatasetSpec(path="d")
TEMPLATES = sorted(Path(chat_template_utils.__file__).with_name("chat_templates").glob("*.jinja"))
UNLIKE_TRL = {
    "phi3|phi4_mini": "<|end|>",  # TRL takes the EOS that follows the whole conversation
    "llama3_1_v2": "<|eot_id|>",  # and here a part of the next turn's header
    "idefics|smolvlm": "<end_of_utterance>",  # these need a processor in TRL
    "llava_next": "</s>",
}


def is_variant(file: Path) -> bool:
    return file.stem != "llama3_1_v2" and re.search(r"_training|_v\d", file.stem) is not None


def tokenizer_for(template: str) -> PreTrainedTokenizerFast:
    """Every tag in the template is a special token."""
    backend = Tokenizer(
        models.BPE({byte: at for at, byte in enumerate(sorted(pre_tokenizers.ByteLevel.alphabet()))}, [])
    )
    backend.pre_tokenizer, backend.decoder = pre_tokenizers.ByteLevel(add_prefix_space=False), decoders.ByteLevel()
    backend.add_special_tokens(re.findall(r"<[^<>\s'\"{}\\]+>", template))
    return PreTrainedTokenizerFast(
        tokenizer_object=backend, bos_token="<bos>", eos_token="<eos>", chat_template=template
    )


@pytest.mark.parametrize(
    "file",
    [pytest.param(file, id=file.stem, marks=[pytest.mark.slow] * is_variant(file)) for file in TEMPLATES],
)
def test_a_response_ends_with_the_token_that_trl_finds(file: Path) -> None:
    tokenizer = tokenizer_for(file.read_text(encoding="utf-8"))
    expected = next((end for names, end in UNLIKE_TRL.items() if re.match(names, file.stem)), None)
    if expected is None:
        found = chat_template_utils.get_chat_template_end_of_turn_token_id(tokenizer)
        expected = tokenizer.decode([found or tokenizer.eos_token_id])
    assert tokenizer.decode([end_of_response(tokenizer, DATASET)]) == expected


def template_with(*, thoughts: str = "", turn: str = "", answer: str = "", conversation: str = "") -> str:
    """Each argument is what follows that part."""
    return (
        "{% for m in messages %}<start>{% if m.role == 'user' %}<user>{% else %}<bot>{% endif %}"
        f"{{% if m.reasoning_content %}}{{{{ m.reasoning_content }}}}{thoughts}{{% endif %}}{{{{ m.content }}}}"
        f"{{% if m.role == 'assistant' %}}{answer}{{% endif %}}{turn}{{% endfor %}}{conversation}"
    )


@pytest.mark.parametrize(
    ("parts", "ending"),
    [
        ({"thoughts": "<done>", "answer": "<done><eos>"}, "<done><eos>"),
        ({"thoughts": "<done>", "turn": "<done>", "conversation": "<eos>"}, "<done><eos>"),
        ({"thoughts": "<done>", "turn": "<done>"}, "<eos>"),
        ({"answer": "<done>", "turn": "<end>"}, "<done><end>"),
        ({"answer": "<done>", "turn": "<end>", "conversation": "<start><bot>"}, "<done><end>"),
        ({"answer": "<end>", "conversation": "<start><bot>"}, "<end>"),
        ({"turn": " <end>\n", "conversation": "<eos>"}, "<end>"),
        ({"turn": "<eos>", "conversation": "<start><bot>"}, "<eos>"),
    ],
)
def test_tokens_within_a_turn_or_after_it_do_not_end_it(parts: dict[str, str], ending: str) -> None:
    tokenizer = tokenizer_for(template_with(**parts))
    assert tokenizer.decode(response_ending(tokenizer, DATASET)) == ending
