"""Writes the numbers of any script with ASCII digits and signs."""

import re

_SIGNS = str.maketrans("٫٬٪－＋／＝", ".,%-+/=")


def ascii_digits(text: str) -> str:
    """The text with 15 for ১৫, ๑๕ or １５. Superscripts are no decimal digits, and stay exponents."""
    if text.isascii():
        return text
    text = re.sub(r"(?<=\d)(?:．|[।۔](?!\d))", ".", text.translate(_SIGNS))
    return re.sub(r"[^\D0-9]", lambda digit: str(int(digit[0])), text)
