"""Turns sampled tokens into the text that a reward sees and that the run records."""

from collections.abc import Mapping, Sequence
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy.typing import ArrayLike
from tokenizers.decoders import ByteLevel, DecodeStream

from gvm_api.spec import RewardSpec
from gvm_tasks.datatypes.frame import Frame
from gvm_tasks.datatypes.prompt import Prompt
from gvm_tasks.datatypes.samples import TokenIds
from gvm_tasks.rewards import thinking
from gvm_tasks.rewards.stop_texts import from_stop

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

_LONGEST_CHARACTER = 64
"""Number of tokens without text after which no character will come of them. Emoji take up to some 30 bytes."""
_MOST_TAGS = 2
"""Each special token that is shown costs another pass over the text before it."""
_PRINTABLE = [*range(0x21, 0x7F), *range(0xA1, 0xAD), *range(0xAE, 0x100)]
_BYTES = {0x100 + at: byte for at, byte in enumerate(sorted({*range(0x100)} - {*_PRINTABLE}))}
"""Byte-level vocabularies write printable bytes as in Latin-1, and the others as the characters that follow it."""
_ALPHABET = frozenset(map(chr, [*_PRINTABLE, *_BYTES]))


class ResponseText:
    """Decodes responses as vLLM does, but keeps the tags around reasoning even if they are special tokens.

    Other special tokens are removed unless `reward.skip_special_tokens` is false. The token that ended the response is
    removed, unless it completes one of the texts in `stop`. If the chat template opens the reasoning, the text begins
    with what it has written of them.

    Example:
        ResponseText(tokenizer, RewardSpec()).read(prompt, [19, 2], is_cut_off=False)[0] == "4"
    """

    def __init__(self, tokenizer: PreTrainedTokenizerBase, reward: RewardSpec, stop: Sequence[str] = ()) -> None:
        self._tokenizer, self._stop = tokenizer, stop
        self._has_functions = any(part.type == "python" for part in reward.resolved_parts)
        has_template = getattr(tokenizer, "response_template", None) is not None
        self._parses = has_template and reward.skip_special_tokens and find_spec("trl") is not None
        special = {number: token.content for number, token in tokenizer.added_tokens_decoder.items() if token.special}
        tags = set(thinking.ALL_TAGS)
        # Other models use some of these marks otherwise, and users' functions expect gpt-oss's text without them.
        if thinking.CHANNEL_MARKS[0] in special.values() and not all(map(thinking.is_included, reward.resolved_parts)):
            tags.update(thinking.CHANNEL_MARKS)
        self._shown = {n: text for n, text in special.items() if text in tags or not reward.skip_special_tokens}
        self._removed = {n: text for n, text in special.items() if n not in self._shown}
        self._channel_marks = [
            n for n, text in self._shown.items() if text in thinking.CHANNEL_MARKS and reward.skip_special_tokens
        ]
        self._backend: Any = getattr(tokenizer, "backend_tokenizer", None)
        self._bytes = None
        if self._backend is not None and isinstance(self._backend.decoder, ByteLevel):
            self._bytes = _TokenBytes(self._backend.get_vocab(), self._shown | dict.fromkeys(self._removed, ""))

    def read(self, prompt: Prompt, token_ids: Sequence[int] | TokenIds, *, is_cut_off: bool) -> tuple[str, Frame]:
        """The text of a response, and its frame. Unless it was cut off, its last token is the one that ended it."""
        token_ids = np.asarray(token_ids, np.int32)
        written = self._tokens_to_decode(token_ids, is_cut_off)
        text = self._decode_from_table(prompt, written) or self._decode(prompt, written)
        opening = thinking.opening(prompt.text, prompt.messages)
        frame = Frame(opening.by_row, from_stop(text, self._stop))
        if self._has_functions and len(token_ids):
            as_in_trl = self._decode_alone(written if int(token_ids[-1]) in self._shown else token_ids)
            frame = frame._replace(
                trl_text=None if as_in_trl == text else opening.by_template + as_in_trl,
                trl_message=self._parse(prompt, token_ids) if self._parses else None,
            )
        return opening.by_template + text, frame

    def removed_tokens(self, token_ids: Sequence[int] | TokenIds, *, is_cut_off: bool) -> frozenset[str]:
        """The special tokens inside a response that `read` leaves out."""
        written = self._tokens_to_decode(token_ids, is_cut_off)
        return frozenset(self._removed[n] for n in written[np.isin(written, list(self._removed))].tolist())

    def _decode_alone(self, token_ids: TokenIds) -> str:
        """Without the prompt, like TRL. SentencePiece then drops a leading space, and half a character is U+FFFD."""
        if self._channel_marks:  # they are only shown for the sake of another part
            token_ids = token_ids[~np.isin(token_ids, self._channel_marks)]
        if self._bytes is not None and not self._tokenizer.clean_up_tokenization_spaces:
            return self._bytes.decode(token_ids)
        return str(self._tokenizer.decode([number for number in token_ids.tolist() if number not in self._removed]))

    def _parse(self, prompt: Prompt, token_ids: TokenIds) -> dict[str, Any] | None:
        if not prompt.messages or prompt.messages[-1]["role"] == "assistant":  # the message would include a prefill
            return None
        from trl.chat_template_utils import parse_response  # few tokenizers need it, and importing it takes seconds

        try:
            return dict(parse_response(self._tokenizer, token_ids.tolist(), prefix=list(map(int, prompt.token_ids))))
        except LookupError, AttributeError, RecursionError:  # a malformed tool call is only text
            return None

    def _decode_from_table(self, prompt: Prompt, token_ids: TokenIds) -> str | None:
        """The same as `_decode`. None unless the vocabulary is byte-level, and the response valid UTF-8."""
        if self._bytes is None or self._bytes.decode(tuple(prompt.token_ids)[-_LONGEST_CHARACTER:]).endswith("\ufffd"):
            return None
        text = self._bytes.decode(token_ids)
        return None if "\ufffd" in text else text

    def _decode(self, prompt: Prompt, token_ids: TokenIds) -> str:
        kept = [number for number in token_ids.tolist() if number not in self._removed]
        if self._backend is not None:
            return self._decode_at_once(prompt, kept) or self._decode_stepwise(prompt, kept)
        return str(self._tokenizer.decode(kept, skip_special_tokens=False, clean_up_tokenization_spaces=False))

    def _decode_at_once(self, prompt: Prompt, token_ids: list[int]) -> str | None:
        """The same as `_decode_stepwise` in a fraction of the time. None unless the response is valid UTF-8."""
        ends = [at for at, number in enumerate(token_ids) if number in self._shown] if self._shown else []
        if len(ends) > _MOST_TAGS:
            return None
        pieces, start, context = [], 0, list(map(int, prompt.token_ids))
        before = self._backend.decode(context)
        for end in (*ends, len(token_ids)):
            context += token_ids[start:end]
            text = self._backend.decode(context)
            if not text.startswith(before) or "\ufffd" in text[max(len(before) - 1, 0) :]:
                return None
            pieces += [text[len(before) :], *(self._shown[number] for number in token_ids[end : end + 1])]
            start, before = end + 1, text
        return "".join(pieces)

    def _decode_stepwise(self, prompt: Prompt, token_ids: list[int]) -> str:
        """Token by token, like vLLM, which shows where UTF-8 is invalid."""
        # The prompt comes first, so that a response keeps its leading space.
        stream = DecodeStream(ids=list(map(int, prompt.token_ids)), skip_special_tokens=True)
        pieces: list[str | None] = []
        held = 0
        for token_id in token_ids:
            if token_id in self._shown:
                pieces.append(self._shown[token_id])
                continue
            held = 0 if pieces and pieces[-1] is not None else held + 1
            if held > _LONGEST_CHARACTER:  # it is no character, and the rest would take quadratic time
                stream, held = DecodeStream(skip_special_tokens=True), 0
            try:
                pieces.append(stream.step(self._backend, token_id))
            except Exception as error:  # tokenizers raises a bare Exception
                if not str(error).startswith("Invalid prefix"):
                    raise
                # Invalid UTF-8 breaks the stream's state, so a new one is needed, as in vLLM.
                stream = DecodeStream(skip_special_tokens=True)
                pieces.append(stream.step(self._backend, token_id))
        return "".join(piece or "" for piece in pieces)

    def _tokens_to_decode(self, token_ids: Sequence[int] | TokenIds, is_cut_off: bool) -> TokenIds:
        written = np.asarray(token_ids, np.int32)
        return written if is_cut_off or self._ends_with_stop(written) else written[:-1]

    def _ends_with_stop(self, token_ids: TokenIds) -> bool:
        if not self._stop:
            return False
        end = token_ids[-1 - max(len(stop.encode()) for stop in self._stop) :]  # a token has at least one byte
        text = self._tokenizer.decode(end.tolist(), skip_special_tokens=False, clean_up_tokenization_spaces=False)
        return any(stop in text for stop in self._stop)


class _TokenBytes:
    """Decodes a byte-level vocabulary by looking up each token's bytes, which is faster than the tokenizer.

    `special` has the texts of the special tokens. IDs beyond the vocabulary have no bytes.
    """

    def __init__(self, vocabulary: Mapping[str, int], special: Mapping[int, str]) -> None:
        self._pieces = np.full(max([*vocabulary.values(), *special]) + 2, b"", dtype=object)
        for token, number in vocabulary.items():
            is_mapped = _ALPHABET.issuperset(token)
            self._pieces[number] = token.translate(_BYTES).encode("latin-1") if is_mapped else token.encode()
        for number, text in special.items():
            self._pieces[number] = text.encode()

    def decode(self, token_ids: ArrayLike) -> str:
        """The text, with U+FFFD wherever it is not valid UTF-8."""
        pieces = self._pieces.take(np.asarray(token_ids, np.intp), mode="clip")
        return b"".join(pieces.tolist()).decode(errors="replace")
