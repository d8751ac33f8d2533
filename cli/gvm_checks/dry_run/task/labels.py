"""The labels of choices, in prompts and in answers."""

import re
import string

NEARLY_ALL = 0.9
"""Real files have a few rows with a faulty answer."""

_LABEL = re.compile(r"(?:^|(?<=[\s,;(\[（]))([A-Za-z]|\d\d?)(?: ?[)\]）、．：]|[.:](?!\d)|(?<=\D)[.:]| - )")
_ONE_LETTER = re.compile(r"(?:Option|Choice) ([A-J])|\(?([A-J])[).:] +\S.*")
_SEVERAL_LETTERS = re.compile(r"[A-J](?:[,;]? ?[A-J])+")


def offered_labels(text: str) -> list[str]:
    """The labels in a prompt that count up from A, a, 0 or 1, in upper case. One alone does not count."""
    found = _LABEL.findall(text)
    numbers = [str(number) for number in range(100)]
    offered: list[str] = []
    for series in (string.ascii_uppercase, string.ascii_lowercase, numbers, numbers[1:]):
        length = 0
        for label in found:
            length += length < len(series) and label == series[length]
        offered += [label.upper() for label in series[:length]] if length > 1 else []
    return list(dict.fromkeys(offered))


def as_label(answer: str) -> str:
    """B for "(b)", and 2 for "2.0". Empty if the answer is no single letter and no small number."""
    label = answer.strip().removesuffix(".0").strip("(). ").upper()
    return label if re.fullmatch(r"[A-Z]|\d\d?", label) else ""


def labels_in(answer: str) -> list[str]:
    """The labels that an answer names: its `as_label`, B for "Option B" and "B. Oslo", or A and C for "AC"."""
    if label := as_label(answer):
        return [label]
    if match := _ONE_LETTER.fullmatch(answer):
        return [match[1] or match[2]]
    letters = re.findall(r"[A-J]", answer) if _SEVERAL_LETTERS.fullmatch(answer) else []
    return letters if letters == sorted(set(letters)) else []
