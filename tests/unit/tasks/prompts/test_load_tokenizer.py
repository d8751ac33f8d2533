"""The learner's tokenizer divides text as the model's files say, and is saved with the trained model."""

import json
from pathlib import Path

import pytest
from tokenizers import Tokenizer, decoders, models, pre_tokenizers
from transformers import AutoTokenizer

from gvm_api.spec import DatasetSpec, ModelSpec
from gvm_tasks.prompts.tokenizer import end_of_turn, load_tokenizer

POLICY = "examples/arithmetic/policy"
TEMPLATE = "{{ messages[-1]['content'] }}="
CHAT = "{% for m in messages %}<|im_start|>{{ m.role }}\n{{ m.content }}<|im_end|>\n{% endfor %}"
DATASET = DatasetSpec(path="d")


def write_tokenizer(folder: Path, **settings: object) -> Path:
    """A byte-level tokenizer, as most models have."""
    letters = sorted(pre_tokenizers.ByteLevel.alphabet())
    backend = Tokenizer(models.BPE({letter: at for at, letter in enumerate(letters)}, []))
    backend.pre_tokenizer = pre_tokenizers.ByteLevel(add_prefix_space=False)
    backend.decoder = decoders.ByteLevel()
    backend.add_special_tokens(["<|endoftext|>", "<|im_start|>", "<|im_end|>"])
    folder.mkdir(exist_ok=True)
    backend.save(str(folder / "tokenizer.json"))
    configuration = {"tokenizer_class": "PreTrainedTokenizerFast", "eos_token": "<|endoftext|>", **settings}
    (folder / "tokenizer_config.json").write_text(json.dumps(configuration))
    (folder / "config.json").write_text('{"model_type": "llama"}')
    return folder


def test_the_job_s_chat_template_is_saved_with_the_model(tmp_path: Path) -> None:
    load_tokenizer(ModelSpec(path=POLICY, chat_template=TEMPLATE)).save_pretrained(tmp_path)
    assert AutoTokenizer.from_pretrained(tmp_path).chat_template == TEMPLATE
    assert load_tokenizer(ModelSpec(path=POLICY)).chat_template == AutoTokenizer.from_pretrained(POLICY).chat_template


@pytest.mark.parametrize("name", ["PreTrainedTokenizerFast", "LlamaTokenizerFast"])
def test_text_is_divided_as_the_file_says_and_not_as_the_class_does(tmp_path: Path, name: str) -> None:
    tokenizer = load_tokenizer(ModelSpec(path=str(write_tokenizer(tmp_path / "m", tokenizer_class=name))))
    text = "She has 5 books,\nand é."
    token_ids = tokenizer(text, add_special_tokens=False).input_ids
    assert token_ids == Tokenizer.from_file(str(tmp_path / "m/tokenizer.json")).encode(text).ids
    assert tokenizer.decode(token_ids) == text
    assert tokenizer.eos_token == "<|endoftext|>"


@pytest.mark.parametrize(
    ("template", "end"),
    [
        (CHAT, "<|im_end|>"),
        ("{% for m in messages %}{{ m.content }}\n{% endfor %}", None),
        ("{{ raise_exception('no answers') }}", None),
        (None, None),
    ],
)
def test_an_answer_ends_with_the_template_s_own_token(tmp_path: Path, template: str | None, end: str | None) -> None:
    model = ModelSpec(path=str(write_tokenizer(tmp_path / "m")), chat_template=template)
    tokenizer = load_tokenizer(model)
    end_token_id = end_of_turn(tokenizer, DATASET)
    assert (end_token_id and tokenizer.convert_ids_to_tokens(end_token_id)) == end
    assert end_of_turn(tokenizer, DatasetSpec(path="d", use_chat_template=False)) is None
