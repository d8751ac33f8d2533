"""Decodes the tokens of a byte-level vocabulary by looking up their bytes, which is faster than the tokenizer."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Self

import numpy as np
from numpy.typing import ArrayLike
from tokenizers.decoders import ByteLevel

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

_PRINTABLE = [*range(0x21, 0x7F), *range(0xA1, 0xAD), *range(0xAE, 0x100)]
_BYTES = {0x100 + at: byte for at, byte in enumerate(sorted({*range(0x100)} - {*_PRINTABLE}))}
"""Such vocabularies write printable bytes as in Latin-1, and the others as the characters that follow it."""
_ALPHABET = frozenset(map(chr, [*_PRINTABLE, *_BYTES]))


class TokenBytes:
    """The bytes of every token. IDs beyond the vocabulary have none."""

    def __init__(self, pieces: Mapping[int, bytes]) -> None:
        self._pieces = np.full(max(pieces) + 2, b"", dtype=object)
        for number, piece in pieces.items():
            self._pieces[number] = piece

    @classmethod
    def of(cls, tokenizer: PreTrainedTokenizerBase, special: Mapping[int, str]) -> Self | None:
        """The table of a tokenizer, with these texts for its special tokens. None if it is of another kind."""
        backend = getattr(tokenizer, "backend_tokenizer", None)
        if backend is None or not isinstance(backend.decoder, ByteLevel):
            return None
        pieces = {
            number: token.translate(_BYTES).encode("latin-1") if _ALPHABET.issuperset(token) else token.encode()
            for token, number in backend.get_vocab().items()
        }
        return cls(pieces | {number: text.encode() for number, text in special.items()})

    def decode(self, token_ids: ArrayLike) -> str:
        """The text, with U+FFFD wherever it is not valid UTF-8."""
        pieces = self._pieces.take(np.asarray(token_ids, np.intp), mode="clip")
        return b"".join(pieces.tolist()).decode(errors="replace")
