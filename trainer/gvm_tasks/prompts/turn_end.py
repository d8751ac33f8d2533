"""Finds the tokens with which a chat template ends the assistant's turn, by rendering short conversations."""

from contextlib import suppress
from os.path import commonprefix
from typing import Any

from jinja2 import TemplateError
from transformers import PreTrainedTokenizerBase

_QUESTION, _REASONING, _ANSWER = "Ann has 12 books", "twelve and five", "seventeen"
_USER, _ASSISTANT = {"role": "user", "content": _QUESTION}, {"role": "assistant", "content": _ANSWER}
_THINKING = _ASSISTANT | dict.fromkeys(("reasoning_content", "reasoning", "thinking"), _REASONING)


def closing_tokens(tokenizer: PreTrainedTokenizerBase) -> list[int]:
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
