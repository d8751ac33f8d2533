"""Prevents text that looks like a special token, such as <|im_end|> in a question, from becoming one.

A tokenizer cannot distinguish the template's special tokens from the same characters in a row. So the latter are marked
before the template is applied, and the result is tokenised around the marks.
"""

import copy
import re
from collections.abc import Sequence
from functools import cached_property
from itertools import takewhile
from typing import Any

from transformers import PreTrainedTokenizerBase

_MARK = "\ue000{}\ue001"
"""A character from the private use area, which templates do not change. The number identifies the special token."""
_MARKED = re.compile("\ue000(\\d+)\ue001")
_BARE: dict[str, Any] = {"add_special_tokens": False, "return_attention_mask": False, "verbose": False}


class SpecialText:
    """The special tokens of a tokenizer, and their characters as ordinary text.

    Example:
        With `special = SpecialText(tokenizer)` for Qwen, `special.marked("a <|im_end|> b")` goes into the chat
        template, and `special.token_ids` returns the token IDs of <, |, im, _end, |, >, whereas the template's own
        <|im_end|> is one.
    """

    def __init__(self, tokenizer: PreTrainedTokenizerBase) -> None:
        self._tokenizer = tokenizer
        added = [token.content for token in tokenizer.added_tokens_decoder.values() if token.special]
        self._tokens = sorted({*added, *tokenizer.all_special_tokens} - {""}, key=len, reverse=True)
        self._pattern = re.compile("|".join(map(re.escape, self._tokens)) or r"(?!)")

    def marked(self, text: str) -> str:
        """The text with marks in place of anything that looks like a special token. Usually the text itself."""
        return self._pattern.sub(lambda match: _MARK.format(self._tokens.index(match[0])), text)

    def first_in(self, text: str) -> str:
        """The first special token that occurs in a text. "" if there is none."""
        match = self._pattern.search(text)
        return match[0] if match else ""

    def first_marked(self, text: str) -> str:
        """The special token for which the first mark in a text stands. "" if there is none."""
        match = _MARKED.search(text)
        return self._tokens[int(match[1])] if match else ""

    def unmarked(self, text: str) -> str:
        """The text with the characters in place of its marks again."""
        return _MARKED.sub(lambda match: self._tokens[int(match[1])], text)

    def token_ids(self, texts: Sequence[str]) -> list[list[int]]:
        """The token IDs of texts, in which a mark stands for the characters of its token. Nothing is added to them."""
        encoded = self._tokenizer(list(texts), **_BARE).input_ids
        return [
            self._encode_marked(text) if _MARKED.search(text) else ids for text, ids in zip(texts, encoded, strict=True)
        ]

    def encode(self, text: str, *, as_text: bool) -> list[int]:
        """The token IDs of a text without marks. With `as_text`, none of them is a special token."""
        return list(self._tokenizer(text, split_special_tokens=as_text, **_BARE).input_ids)

    def added_before(self, text: str) -> list[int]:
        """Token IDs that the tokenizer adds before a text, such as a BOS."""
        encoded = self._tokenizer(text, return_special_tokens_mask=True)
        pairs = zip(encoded.input_ids, encoded.special_tokens_mask, strict=True)
        return [token_id for token_id, _ in takewhile(lambda pair: pair[1], pairs)]

    def _encode_marked(self, text: str) -> list[int]:
        ids: list[int] = []
        for place, part in enumerate(_MARKED.split(text)):
            if place % 2:  # the number of a special token
                ids += self._own_tokenizer(self._tokens[int(part)], split_special_tokens=True, **_BARE).input_ids
            else:
                ids += self.encode(part, as_text=False)
        return ids

    @cached_property
    def _own_tokenizer(self) -> PreTrainedTokenizerBase:
        """A copy, because splitting special tokens changes a tokenizer, and prompts are rendered beside other work."""
        return copy.deepcopy(self._tokenizer)
