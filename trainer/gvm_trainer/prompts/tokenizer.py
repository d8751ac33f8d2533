"""The model's tokenizer: loaded as its files define it, and which token ends an answer."""

from pathlib import Path

from jinja2 import TemplateError
from tokenizers import Tokenizer
from transformers import AutoTokenizer, PreTrainedTokenizerBase, PreTrainedTokenizerFast

from gvm_api.spec import DatasetSpec, ModelSpec
from gvm_host.model_folder import has_tokenizer
from gvm_host.model_source import locate
from gvm_host.user_code import mounted_path

_PROBE = "Ann has 12 books,\nand buys 5 more."
_ANSWER = "seventeen"


def load_tokenizer(model: ModelSpec) -> PreTrainedTokenizerBase:
    """The model's tokenizer with the job's chat template, so that it is saved with the trained model.

    `tokenizer.json` decides how text is divided. Some models also name a class that divides it differently, and
    transformers 5 then follows the class: with LlamaTokenizerFast, DeepSeek's models would read all words as one.
    """
    path = mounted_path(model.path)
    is_here = Path(path).is_dir() and has_tokenizer(path)  # so that checking a job needs no hub
    folder = path if is_here else locate(model, with_weights=False).tokenizer
    tokenizer: PreTrainedTokenizerBase = AutoTokenizer.from_pretrained(
        folder, trust_remote_code=model.trust_remote_code
    )
    file = Path(folder, "tokenizer.json")
    if file.is_file() and getattr(tokenizer, "backend_tokenizer", None) is not None:
        expected_ids = Tokenizer.from_file(str(file)).encode(_PROBE, add_special_tokens=False).ids
        if tokenizer(_PROBE, add_special_tokens=False).input_ids != expected_ids:
            tokenizer = PreTrainedTokenizerFast.from_pretrained(folder)
    tokenizer.chat_template = model.chat_template or tokenizer.chat_template
    return tokenizer


def end_of_turn(tokenizer: PreTrainedTokenizerBase, dataset: DatasetSpec) -> int | None:
    """The token with which the chat template ends an answer, if it is not the tokenizer's EOS.

    Base models often have a chat template that ends answers with <|im_end|>, but end texts with <|endoftext|>.
    """
    if not (dataset.use_chat_template and tokenizer.chat_template):
        return None
    messages = [{"role": "user", "content": _PROBE}, {"role": "assistant", "content": _ANSWER}]
    try:
        text = str(tokenizer.apply_chat_template(messages, tokenize=False))
    except TemplateError:
        return None
    _, is_there, rest = text.rpartition(_ANSWER)
    following = tokenizer(rest.lstrip(), add_special_tokens=False).input_ids if is_there else []
    is_token = bool(following) and following[0] in tokenizer.added_tokens_decoder
    return following[0] if is_token and following[0] != tokenizer.eos_token_id else None


def end_of_response(tokenizer: PreTrainedTokenizerBase, dataset: DatasetSpec) -> int | None:
    """The token with which a worked example ends. The servers stop at it."""
    turn_end = end_of_turn(tokenizer, dataset)
    return tokenizer.eos_token_id if turn_end is None else turn_end
