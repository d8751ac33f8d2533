"""Follows the stretches of a learned turn that the file marks as not to be learned, from the message to its tokens.

The chat template decides where they end up. So the turn is rendered a second time, with a fence around each stretch.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress

from gvm_tasks.prompts.cells import Message
from gvm_tasks.rewards import thinking
from gvm_trainer.sft.messages import Turn
from gvm_trainer.sft.parts import Piece
from gvm_trainer.sft.unusable import UnusableError

Span = tuple[int, int]
"""Start and end of some characters."""

_FENCE = "\ue005"
_TAGS = re.compile("(" + "|".join(map(re.escape, thinking.ALL_TAGS)) + ")")


def unlearned_spans(turn: Turn, response: str, write: Callable[[Message], str]) -> list[Span]:
    """Where the turn's unlearned text lies in its `response`, which `write` makes of its message.

    Raises:
        UnusableError: the template rewrites that text.
    """
    for spares_tags in (False, True):  # a template that moves "<think>…</think>" has to find those tags
        fenced = {key: "".join(_fenced(pieces, spares_tags=spares_tags)) for key, pieces in turn.pieces.items()}
        with suppress(UnusableError):
            stretches = write(turn.message | fenced).split(_FENCE)
            if "".join(stretches) == response and len(stretches) % 2:
                ends = [len("".join(stretches[:num])) for num in range(1, len(stretches))]
                return list(zip(ends[::2], ends[1::2], strict=True))
    raise UnusableError(
        "because the chat template rewrites a part of a message that is not to be learned",
        "remove that part, or its mark",
    )


def _fenced(pieces: Sequence[Piece], *, spares_tags: bool) -> Iterator[str]:
    """White space stays outside the fences: templates trim it, and it belongs to the token of the next word."""
    for piece in pieces:
        for text in _TAGS.split(piece.text) if spares_tags else [piece.text]:
            core = text.strip()
            is_spared = piece.is_learned or not core or (spares_tags and core in thinking.ALL_TAGS)
            yield text if is_spared else text.replace(core, f"{_FENCE}{core}{_FENCE}", 1)


def token_mask(
    tokens: list[int],
    response: str,
    spans: Sequence[Span],
    encode: Callable[[str], list[int]],
    decode: Callable[[list[int]], str],
) -> list[bool]:
    """Which tokens of a response are learned: those that have no character in one of the `spans`."""
    mask = [True] * len(tokens)
    for start, end in spans:
        through_span = encode(response[:end])
        first, last = _num_shared(encode(response[:start]), tokens), _num_shared(through_span, tokens)
        while last < len(tokens) and not decode(tokens[:last]).startswith(decode(through_span)):
            last += 1  # this token reaches beyond the span
        mask[first:last] = [False] * (last - first)
    return mask


def _num_shared(beginning: Sequence[int], tokens: Sequence[int]) -> int:
    pairs = enumerate(zip(beginning, tokens, strict=False))
    return next((at for at, (one, other) in pairs if one != other), min(len(beginning), len(tokens)))
