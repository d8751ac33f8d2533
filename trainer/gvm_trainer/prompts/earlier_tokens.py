"""The tokens of a run that a release before 0.8.0 started. Its prompts and its end tokens must not change."""

from pathlib import Path

from jinja2 import TemplateError
from tokenizers import Tokenizer
from transformers import AutoTokenizer, PreTrainedTokenizerBase, PreTrainedTokenizerFast

_PROBE = "Ann has 12 books,\nand buys 5 more."
_ANSWER = "seventeen"


def read_tokenizer(folder: str, *, trust_remote_code: bool) -> PreTrainedTokenizerBase:
    """The class that the model names, unless it divides one sentence differently from tokenizer.json."""
    tokenizer: PreTrainedTokenizerBase = AutoTokenizer.from_pretrained(folder, trust_remote_code=trust_remote_code)
    file = Path(folder, "tokenizer.json")
    if file.is_file() and getattr(tokenizer, "backend_tokenizer", None) is not None:
        expected_ids = Tokenizer.from_file(str(file)).encode(_PROBE, add_special_tokens=False).ids
        if tokenizer(_PROBE, add_special_tokens=False).input_ids != expected_ids:
            tokenizer = PreTrainedTokenizerFast.from_pretrained(folder)
    return tokenizer


def closing_tokens(tokenizer: PreTrainedTokenizerBase) -> list[int]:
    """The first token after an answer, if it is an added one."""
    messages = [{"role": "user", "content": _PROBE}, {"role": "assistant", "content": _ANSWER}]
    try:
        text = str(tokenizer.apply_chat_template(messages, tokenize=False))
    except TemplateError:
        return []
    _, is_there, rest = text.rpartition(_ANSWER)
    following = tokenizer(rest.lstrip(), add_special_tokens=False).input_ids if is_there else []
    return [token for token in following[:1] if token in tokenizer.added_tokens_decoder]
