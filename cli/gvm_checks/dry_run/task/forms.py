"""The forms in which a response can give its answer, and the `reward.pattern` that finds an answer in them."""

import re
from collections.abc import Sequence
from typing import NamedTuple

_BOX_OPENING = r"\\boxed\{(?:\\text\{)?"
_BALANCED = r"(?:[^{}]|\{(?:[^{}]|\{[^{}]*\})*\})"
_LONGEST_ANSWER = 1000
"""A limit in characters, which keeps a pattern fast on a response that repeats an opening thousands of times."""


class Form(NamedTuple):
    """The text before and after an answer. Without any text after it, the answer ends with its line."""

    before: str = ""
    after: str = ""

    def around(self, answer: str) -> str:
        """A response with this answer."""
        return f"{self.before}{answer}{self.after}"

    @property
    def innermost(self) -> Form:
        """The box, if this is a box inside another form."""
        return BOX if self.before.endswith(BOX.before) else self


BARE = Form()
BOX = Form("\\boxed{", "}")
HASHES = Form("#### ")


def pattern_for(forms: Sequence[Form]) -> str:
    """A pattern that captures the answer in any of these forms. Empty if the whole response is the answer."""
    forms = list(dict.fromkeys(form.innermost for form in forms))
    if set(forms) <= {BARE}:
        return ""
    if forms == [BOX]:
        return rf"{_BOX_OPENING}({_BALANCED}*)\}}"
    if forms == [HASHES]:
        return "#### (.+)"
    if len(forms) == 1 and forms[0].after.endswith(">"):
        return f"(?s){_literal(forms[0].before)}(.*?){_literal(forms[0].after)}"
    openings, closing = [_opening(form) for form in forms if form.before], _any_of([*map(_closing, forms)])
    start = f".*{_any_of(openings)}" if openings else ""
    start = f"(?:{start})?" if 0 < len(openings) < len(forms) else start
    return rf"(?is)\A{start}[\s*]*+({_BALANCED if BOX in forms else '.'}{{1,{_LONGEST_ANSWER}}}?)[ *]*+{closing}"


def _opening(form: Form) -> str:
    if form == BOX:
        return _BOX_OPENING
    if key := re.fullmatch(r'\{(".+"): "', form.before):
        return rf'{_literal(key[1])}\s*:\s*"?'
    return re.sub(r"[ ]?[:：]$", r"[\\s*]*[:：]", _literal(form.before.strip(" *") or form.before))


def _closing(form: Form) -> str:
    if form == BARE:
        return r"\s*\Z"
    if form.after == '"}':
        return r'"|\s*\}'
    return rf"\s*{_literal(form.after)}" if form.after.strip("*") else r"\n|\Z"


def _any_of(patterns: Sequence[str]) -> str:
    return f"(?:{'|'.join(dict.fromkeys(patterns))})"


def _literal(text: str) -> str:
    """Like `re.escape`, but leaves spaces and other harmless characters readable."""
    return re.sub(r"[][\\.^$*+?{}()|]", r"\\\g<0>", text)
