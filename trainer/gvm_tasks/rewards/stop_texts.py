"""Finds the texts of `rollout.stop` in a response."""

from collections.abc import Sequence


def from_stop(text: str, stops: Sequence[str]) -> str:
    """The end of a text, from its first stop text on. Empty without one."""
    return text[min((text.index(stop) for stop in stops if stop in text), default=len(text)) :]


def through_stop(text: str, stops: Sequence[str]) -> str:
    """As much of a text as the servers would sample."""
    return text[: min((text.index(stop) + len(stop) for stop in stops if stop in text), default=len(text))]


def final_stop(text: str, stops: Sequence[str]) -> str:
    """The stop text at the end of a text from elsewhere, with any marks that its last token may have added."""
    ends = (
        text[text.rindex(stop) :]
        for stop in stops
        if stop in text and not any(map(str.isalnum, text.rpartition(stop)[2]))
    )
    return max(ends, key=len, default="")
