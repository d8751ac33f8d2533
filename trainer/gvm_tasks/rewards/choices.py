"""Reads the choices that a question offers. It does not know how a reward compares two values."""

import re
import string
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

_LAST_CHARACTERS, _LONGEST_VALUE = 8000, 500
_LABEL = re.compile(
    r"""
    \\(?:text|math)[a-z]*\ ?\{\ ?\(?(?P<tex>[A-J])[).]\\?\ ?\}  # \textbf{(A)}
    | (?<![A-Za-z0-9_\\])\**[(\[（](?:\\[a-z]+\{)?(?P<bracketed>[A-Ja-j])\}?[)\]）][.:]?\**
    | (?:(?<![^\s,;:?$])|(?<=[^\x00-\x7f]))(?:[Oo]ption\ )?\**(?P<bare>[A-Ja-j])(?:\ ?\)|[.．、]|(?P<colon>[:：]))\**
    """,
    re.VERBOSE,
)
_SPACE = r"\s|\\q?quad|\\[\\ ,;:]|[$~]"
_MARGINS = re.compile(rf"^(?:{_SPACE})+|(?:{_SPACE}|[.,;，；。]|(?<= )(?:or|and))++$")
_NEXT_SENTENCE = re.compile(r"(?<!\b[A-Z])(?<!\b[A-Z][a-z])[.?] +(?=[A-Z][a-z]+ )")


class RightChoice(NamedTuple):
    """The choice that a row's answer names. `others` are the values of the wrong ones by their letters."""

    letter: str
    value: str
    others: Mapping[str, str]


def offered_choices(text: str) -> dict[str, str]:
    r"""The values of a text's last list of choices, by their letters as written. Empty without at least A and B.

    Example:
        offered_choices("Which is prime?\nA. 4  B. 7") == {"A": "4", "B": "7"}
    """
    text = text[-_LAST_CHARACTERS:]
    runs = [run for run in _runs(list(_LABEL.finditer(text))) if len(run) > 1]
    # The A of a choice such as "Vitamin A." begins a run inside the real one.
    labels = max((run for run in reversed(runs) if run[-1].end() > runs[-1][0].start()), key=len, default=[])
    ends = [*(label.start() for label in labels[1:]), len(text)]
    values = [_first_line(text[label.end() : end]) for label, end in zip(labels, ends, strict=False)]
    values[-1:] = [trimmed(_NEXT_SENTENCE.split(value)[0]) for value in values[-1:]]
    return dict(zip(map(_letter, labels), values, strict=True)) if all(values) else {}


def right_choice(
    texts: Sequence[str], letter: str, value: str, comparisons: Sequence[Callable[[str, str], bool]]
) -> RightChoice | None:
    """The choice with an answer's `letter`, or else the only one with its `value`, in the first text that offers it.

    The `comparisons` go from strict to lenient. None if the answer is no choice, or could be several.
    """
    for choices in filter(None, map(offered_choices, texts)):
        # With the choices "A. e" to "E. 5", the answer e is a value.
        is_value = letter not in choices and value in choices.values()
        by_letter = [each for each in choices if each.upper() == letter.upper() and not is_value]
        by_value = ([each for each in choices if is_same(value, choices[each])] for is_same in comparisons)
        found = by_letter or next(filter(None, by_value), [])
        if len(found) == 1:
            right = choices.pop(found[0])
            has_letters = any(each.strip("() ") in {*choices, *found} for each in (right, *choices.values()))
            return None if has_letters else RightChoice(found[0], right, choices)  # "A. B  B. C" has two readings
    return None


def trimmed(value: str) -> str:
    """A value without the spacing, dollar signs and punctuation that separate it from the next choice."""
    return _MARGINS.sub("", value)


def _runs(labels: Sequence[re.Match[str]]) -> Iterator[list[re.Match[str]]]:
    """From each A on, the labels of its style that continue the alphabet."""
    for at, first in enumerate(labels):
        names_something = first["colon"] and re.search(r"\w $", first.string[: first.start()][-2:])  # "set A: 5"
        if _letter(first) in "Aa" and not names_something:
            alphabet, run = string.ascii_uppercase if _letter(first) == "A" else string.ascii_lowercase, [first]
            for label in labels[at + 1 :]:
                if _letter(label) == alphabet[len(run)] and bool(label["bare"]) == bool(first["bare"]):
                    run.append(label)
            yield run


def _letter(label: re.Match[str]) -> str:
    return label["tex"] or label["bracketed"] or label["bare"]


def _first_line(text: str) -> str:
    return trimmed(text.strip().partition("\n")[0][:_LONGEST_VALUE])
