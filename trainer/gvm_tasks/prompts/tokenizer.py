"""The model's tokenizer: loaded as its files define it, and which token ends an answer."""

from contextlib import suppress
from os.path import commonprefix
from pathlib import Path
from typing import Any

from jinja2 import TemplateError
from transformers import AutoTokenizer, PreTrainedTokenizerBase, PreTrainedTokenizerFast

from gvm_api.spec import DatasetSpec, ModelSpec
from gvm_host.model_folder import has_tokenizer, read_settings
from gvm_host.model_source import locate
from gvm_host.tokenizer_file import read_tokenizer
from gvm_host.user_code import mounted_path
from gvm_runs.pins import NEW_RUN, RunPins

_QUESTION, _REASONING, _ANSWER = "Ann has 12 books", "twelve and five", "seventeen"
_USER, _ASSISTANT = {"role": "user", "content": _QUESTION}, {"role": "assistant", "content": _ANSWER}
_THINKING = _ASSISTANT | dict.fromkeys(("reasoning_content", "reasoning", "thinking"), _REASONING)


def load_tokenizer(model: ModelSpec, pins: RunPins = NEW_RUN) -> PreTrainedTokenizerBase:
    """The model's tokenizer with the job's chat template, so that it is saved with the trained model."""
    path = mounted_path(model.path)
    is_here = Path(path).is_dir() and has_tokenizer(path)  # so that checking a job needs no hub
    folder = path if is_here else locate(model, with_weights=False).tokenizer
    tokenizer: PreTrainedTokenizerBase = read_tokenizer(
        pins.tokenizer or folder,
        auto=AutoTokenizer,
        generic=PreTrainedTokenizerFast,
        trust_remote_code=model.trust_remote_code,
    )
    tokenizer.name_or_path = folder  # a checkpoint is deleted in time
    tokenizer.chat_template = model.chat_template or tokenizer.chat_template
    return tokenizer


def response_ending(tokenizer: PreTrainedTokenizerBase, dataset: DatasetSpec) -> list[int]:
    """The tokens with which a worked example ends: the chat template's, or the EOS. The servers stop at the last."""
    if dataset.use_chat_template and tokenizer.chat_template and (closing := _closing_tokens(tokenizer)):
        return closing
    return [] if tokenizer.eos_token_id is None else [tokenizer.eos_token_id]


def end_of_response(tokenizer: PreTrainedTokenizerBase, dataset: DatasetSpec) -> int | None:
    """The last token of `response_ending`."""
    return next(reversed(response_ending(tokenizer, dataset)), None)


def end_of_turn(tokenizer: PreTrainedTokenizerBase, dataset: DatasetSpec) -> int | None:
    """The token with which the chat template ends an answer, if it is not the tokenizer's EOS.

    Base models often have a chat template that ends answers with <|im_end|>, but end texts with <|endoftext|>.
    """
    end = end_of_response(tokenizer, dataset)
    return None if end == tokenizer.eos_token_id else end


def stop_tokens(tokenizer: PreTrainedTokenizerBase, folder: str | None = None) -> set[int]:
    """The tokens at which vLLM stops: the tokenizer's, and those of the model's defaults for generation.

    `folder` has the model's configuration. By default it is the tokenizer's.
    """
    folder = folder or tokenizer.name_or_path
    configured = configured_end_tokens(folder, "generation_config.json") or configured_end_tokens(folder, "config.json")
    return {token for token in (tokenizer.eos_token_id, *configured) if token is not None}


def configured_end_tokens(folder: str, name: str) -> set[int]:
    """The `eos_token_id` in one of a model's files."""
    settings = read_settings(Path(folder, name))
    ends = (settings.get("text_config", {}) | settings).get("eos_token_id")
    return {end for end in (ends if isinstance(ends, list) else [ends]) if end is not None}


def _closing_tokens(tokenizer: PreTrainedTokenizerBase) -> list[int]:
    """The added tokens that follow an answer, of which the last ends the turn. Empty if the template has none.

    A token that also closes the reasoning does not end the turn (Inkling), nor does an EOS that only closes the whole
    conversation (Phi-3), or the next turn's header, which some templates always write.
    """
    added = {number: token.content.strip() for number, token in tokenizer.added_tokens_decoder.items()}

    def tokens_in(text: str) -> list[int]:
        ids = tokenizer(text, add_special_tokens=False).input_ids
        return [number for number in ids if added.get(number) and added[number] in text]

    before, _, tail = _render(tokenizer, [_USER, _ASSISTANT]).rpartition(_ANSWER)
    if tokenizer.eos_token:
        tail = "".join(tail.partition(tokenizer.eos_token)[:2])
    closing = tokens_in(tail)
    inner = tokens_in(_render(tokenizer, [_USER, _THINKING]).partition(_REASONING)[2].rpartition(_ANSWER)[0])
    between = _render(tokenizer, [_USER, _ASSISTANT, _USER]).rpartition(_ANSWER)[2]
    in_every_turn = tokens_in(commonprefix([tail.lstrip(), between.lstrip()]))  # noqa: RUF071 (not paths)
    candidates = [token for token in closing if token not in inner]
    ends = [token for token in candidates if token in in_every_turn] or candidates
    if not ends:
        return []
    end = ends[-1]
    if tail.rpartition(added[end])[2].removesuffix(tokenizer.eos_token or "").strip():  # the next turn has begun
        after_question = tokens_in(before.rpartition(_QUESTION)[2])[:1]
        end = next((token for token in after_question if token in ends[:-1]), ends[0])
    return closing[: closing.index(end) + 1]


def _render(tokenizer: PreTrainedTokenizerBase, messages: list[dict[str, Any]]) -> str:
    """The chat as text. Empty if the template rejects it or leaves out the answer. Some only read lists of parts."""
    as_parts: list[dict[str, Any]] = [
        message | {"content": [{"type": "text", "text": message["content"]}]} for message in messages
    ]
    for conversation in (messages, as_parts):
        with suppress(TemplateError, TypeError, LookupError):  # a template is a program
            if _ANSWER in (text := str(tokenizer.apply_chat_template(conversation, tokenize=False))):
                return text
    return ""
