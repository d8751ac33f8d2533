"""The loss mask of an assistant turn in which the data marks some text as not to be learned.

The marks refer to the message, but the mask to the tokens of what the chat template makes of it. So the turn is
rendered a second time, with a sentinel character on both sides of each masked text. The sentinels' places give spans of
characters, and every token that overlaps a span is masked.

Example, with | as the sentinel: a message has the parts "It is 5.", which is masked, and " No, 4." It renders as
"|It is 5.| No, 4.", so the span is (0, 8). Of the tokens "It", " is", " 5", ".", " No", ",", " 4" and ".", the first
four get no loss.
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

_SENTINEL = "\ue005"
_TAGS = re.compile("(" + "|".join(map(re.escape, thinking.ALL_TAGS)) + ")")


def unlearned_spans(turn: Turn, response: str, write: Callable[[Message], str]) -> list[Span]:
    """The spans of masked text in the turn's `response`. `write` renders a message with the chat template.

    Raises:
        UnusableError: the template rewrites that text.
    """
    for skips_tags in (False, True):  # a template that moves "<think>…</think>" has to find those tags
        marked = {key: "".join(_with_sentinels(pieces, skips_tags=skips_tags)) for key, pieces in turn.pieces.items()}
        with suppress(UnusableError):
            segments = write(turn.message | marked).split(_SENTINEL)
            if "".join(segments) == response and len(segments) % 2:
                ends = [len("".join(segments[:num])) for num in range(1, len(segments))]
                return list(zip(ends[::2], ends[1::2], strict=True))
    raise UnusableError(
        "because the chat template rewrites a part of a message that is not to be learned",
        "remove that part, or its mark",
    )


def _with_sentinels(pieces: Sequence[Piece], *, skips_tags: bool) -> Iterator[str]:
    """The pieces' texts, with sentinels around the masked ones. `skips_tags` leaves tags such as <think> outside.

    White space stays outside too: templates trim it, and it belongs to the token of the next word.
    """
    for piece in pieces:
        for text in _TAGS.split(piece.text) if skips_tags else [piece.text]:
            core = text.strip()
            is_unmarked = piece.is_learned or not core or (skips_tags and core in thinking.ALL_TAGS)
            yield text if is_unmarked else text.replace(core, f"{_SENTINEL}{core}{_SENTINEL}", 1)


def token_mask(
    tokens: list[int],
    response: str,
    spans: Sequence[Span],
    encode: Callable[[str], list[int]],
    decode: Callable[[list[int]], str],
) -> list[bool]:
    """The loss mask of a response. The learned tokens are those that have no character in one of the `spans`."""
    mask = [True] * len(tokens)
    for start, end in spans:
        through_span = encode(response[:end])
        first, last = (
            _common_prefix_length(encode(response[:start]), tokens),
            _common_prefix_length(through_span, tokens),
        )
        while last < len(tokens) and not decode(tokens[:last]).startswith(decode(through_span)):
            last += 1  # this token reaches beyond the span
        mask[first:last] = [False] * (last - first)
    return mask


def _common_prefix_length(beginning: Sequence[int], tokens: Sequence[int]) -> int:
    pairs = enumerate(zip(beginning, tokens, strict=False))
    return next((at for at, (one, other) in pairs if one != other), min(len(beginning), len(tokens)))
