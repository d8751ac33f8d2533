"""Text is the same in UTF-8 and UTF-16, and other bytes are refused with their line."""

import gzip
import io

import pytest

from gvm_api import text
from gvm_api.text import decode, read_lines


@pytest.mark.parametrize("content", ["", "7", "Größe 𝔸\r\n007\r\n"])
@pytest.mark.parametrize(
    ("mark", "encoding"), [("", "utf-8"), ("\ufeff", "utf-8"), ("\ufeff", "utf-16-le"), ("\ufeff", "utf-16-be")]
)
def test_the_encodings_of_editors_give_the_same_text(content: str, mark: str, encoding: str) -> None:
    assert decode((mark + content).encode(encoding)) == content.replace("\r", "")


@pytest.mark.parametrize(
    ("content", "line"),
    [
        ("a\nGröße\n".encode("cp1252"), 2),
        (("a\r\n" * 50_000 + "Größe\r\n").encode("cp1252"), 50_001),
        ("a\nb".encode("utf-16")[:-1], 2),
        (gzip.compress(b"a\n", mtime=0), 1),
    ],
    ids=["Windows-1252", "far down", "cut off", "compressed"],
)
def test_other_bytes_are_refused_with_their_line(content: bytes, line: int) -> None:
    with pytest.raises(ValueError, match=f"^line {line} is not UTF-8 text; save the file as UTF-8$"):
        decode(content)


def test_a_line_without_an_end_is_refused_at_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    class Endless(io.RawIOBase):
        def readable(self) -> bool:
            return True

        def readinto(self, buffer: memoryview) -> int:
            buffer[:] = b"x" * len(buffer)
            return len(buffer)

    monkeypatch.setattr(text, "MAX_LINE_LENGTH", 2**20)
    with pytest.raises(ValueError, match="line 1: is longer than 1 MiB; shorten"):
        list(read_lines(Endless()))
