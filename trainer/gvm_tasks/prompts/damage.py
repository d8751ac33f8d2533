r"""Finds TeX whose backslash was read as an escape: in JSON, "\frac" is a form feed and "rac"."""

import re

_LETTERS = {"\a": "a", "\b": "b", "\f": "f", "\n": "n", "\r": "r", "\t": "t", "\v": "v"}
_SURE = (
    *("alpha", "angle", "approx", "arccos", "arcsin", "arctan", "ast"),
    *("bar", "because", "begin", "beta", "bf", "big", "bigcap", "bigcup", "bigl", "bigr", "binom", "bmod"),
    *("boldsymbol", "bot", "boxed", "bullet"),
    *("fbox", "flat", "forall", "frac", "frown"),
    *("nabla", "nleq", "ngeq", "nmid", "notin", "neq"),
    *("rangle", "rbrace", "rceil", "rfloor", "rho", "right", "rightarrow", "rm", "rvert"),
    *("tbinom", "textbf", "textit", "textrm", "tfrac", "therefore", "theta", "tilde", "times", "triangle"),
    *("varepsilon", "varnothing", "varphi", "vartheta", "vdots", "vec", "vee", "vert"),
)
_IN_FORMULAS = ("ne", "neg", "ni", "not", "nu", "tan", "tanh", "tau", "text", "to", "top")
"""Without their first letter, these may also begin a line of ordinary text or code."""
_COMMAND = re.compile(
    "|".join(
        f"{control}(?:{'|'.join(name[1:] for name in (*_SURE, *_IN_FORMULAS) if name[0] == letter)})(?![A-Za-z])"
        for control, letter in _LETTERS.items()
    )
)


def damaged_command(text: str) -> str:
    r"""The first command in the text that has lost its backslash, such as \frac. "" if there is none."""
    for match in _COMMAND.finditer(text):
        name = _LETTERS[match[0][0]] + match[0][1:]
        if name in _SURE or _is_in_formula(text, match):
            return f"\\{name}"
    return ""


def _is_in_formula(text: str, match: re.Match[str]) -> bool:
    before, after = text[max(match.start() - 200, 0) : match.start()].rpartition("\n")[2], text[match.end() :][:200]
    if after.startswith((")", ".", ":")):  # the label of a choice
        return False
    return after.startswith("{") or (before.count("$") % 2 == 1 and "$" in after.partition("\n")[0])
