"""Observes whether a function for TRL reads a text as if it were a list of chat messages."""

from collections.abc import Iterator
from typing import Any, Self


class ProbeText(str):
    """Behaves like its text, but notices `text[0]["content"]`, `text[-1].get("role")` and the like."""

    is_read_as_chat = False

    def __getitem__(self, key: Any) -> str:
        if isinstance(key, slice):
            part = _Part(super().__getitem__(key))
            part.whole = self
            return part
        return _Character.of(self, super().__getitem__(key))

    def __iter__(self) -> Iterator[str]:
        return (_Character.of(self, character) for character in super().__iter__())

    def notice(self) -> None:
        """Record that one of its characters was used as a message."""
        self.is_read_as_chat = True


class _Part(ProbeText):
    whole: ProbeText

    def notice(self) -> None:
        self.whole.notice()


class _Character(str):
    text: ProbeText

    @classmethod
    def of(cls, text: ProbeText, character: str) -> Self:
        probe = cls(character)
        probe.text = text
        return probe

    def __getitem__(self, key: Any) -> str:
        if isinstance(key, str):
            self.text.notice()
        return super().__getitem__(key)

    def __getattr__(self, name: str) -> Any:
        if name in ("get", "items", "keys", "values"):
            self.text.notice()
        raise AttributeError(name)
