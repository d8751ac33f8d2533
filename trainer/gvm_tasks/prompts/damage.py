r"""Finds TeX whose backslash was read as an escape: in JSON, "\frac" is a form feed and "rac"."""

import re

_LETTERS = {"\a": "a", "\b": "b", "\f": "f", "\n": "n", "\r": "r", "\t": "t", "\v": "v"}
_NAMES = (
    *("alpha", "angle", "approx", "arccos", "arcsin", "arctan", "ast"),
    *("bar", "because", "begin", "beta", "bf", "big", "bigcap", "bigcup", "bigl", "bigr", "binom", "bmod"),
    *("boldsymbol", "bot", "boxed", "bullet"),
    *("fbox", "flat", "forall", "frac", "frown"),
    *("nabla", "nleq", "ngeq", "nmid", "notin", "neq"),
    *("rangle", "rbrace", "rceil", "rfloor", "rho", "right", "rightarrow", "rm", "rvert"),
    *("tbinom", "textbf", "textit", "textrm", "tfrac", "therefore", "theta", "tilde", "times", "triangle"),
    *("varepsilon", "varnothing", "varphi", "vartheta", "vdots", "vec", "vee", "vert"),
)
"""Short ones such as \\ne and \\to are left out, because their rest may begin a line of text or code."""
_COMMAND = re.compile(
    "|".join(
        f"{control}(?:{'|'.join(name[1:] for name in _NAMES if name[0] == letter)})(?![A-Za-z])"
        for control, letter in _LETTERS.items()
    )
)


def damaged_command(text: str) -> str:
    r"""The first command in the text that has lost its backslash, such as \frac. "" if there is none."""
    match = _COMMAND.search(text)
    return f"\\{_LETTERS[match[0][0]]}{match[0][1:]}" if match else ""
