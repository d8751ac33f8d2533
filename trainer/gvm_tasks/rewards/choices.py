"""Reads the choices that a question offers, and accepts the right one. Each reward brings its comparison of values."""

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
LABELLED = re.compile(r"(?:\\text\{)?\(?(?:\\text\{)?([A-J])\}?[).:]\s*\}?\s*(?!.*\b[A-J]\b)([^\s}].*)")
"""A letter with its value, as in "(B) 12"."""
_VALUE_FIRST = re.compile(r"(?P<value>(?:(?!\b[A-J]\b).)*\S) ?\((?P<letter>[A-J])\)")
_WITH_DASH = re.compile(r"(?P<letter>[A-J]) [-–—] (?!.*\b[A-J]\b)(?P<value>.+)")
_REMARK = re.compile(r"(?:is|was|seems|must|should|would|as|because|since|which) ")
_TOKEN = re.compile(r"[\d.]*\d|\\?[^\W\d]+|[^\s.,{}]")
_LETTER = re.compile(r"(?:\\text\{|[( ])*([A-Ja-j])[).} ]*")
_SMALL_LABEL = re.compile(r"(?P<before>(?:\\text\{|[( ])*)(?P<letter>[a-j])(?P<after>[).} ]*|[).:] +[^-+*/^= ].*)")
_VARIABLE = re.compile(
    r"""
    (?<![^\W\d])(?<!\\)
    (?: (?:(?<=[\d$+*/^=<>])|(?<=[-−+*/^=<>×]\ )|(?<=\\\())[a-j] | [a-j](?=[$+*/^=<>²³]|\ [-−+*/^=<>×]\ |-\w\b) )
    (?![^\W\d_²³])
    """,
    re.VERBOSE,
)
"""A letter in a formula, which the article in "a box" is not."""
_ANNOUNCEMENT = re.compile(r"(?is).*(?:answer|boxed|####)")
_SEQUEL = re.compile(r"(?:[\s$}).:,;]|\\[)\]])*(?:(?i:or|and|maybe|perhaps) )*(?P<text>(?:[A-J]\. )?.*?)(?:\. |$)")

type Comparison = Callable[[str, str], bool]


class RightChoice(NamedTuple):
    """The choice that a row's answer names. `others` are the values of the wrong ones by their letters."""

    answer: str
    letter: str
    value: str
    others: Mapping[str, str]
    question: str
    """The text that offers the choices, without them."""

    def is_chosen(
        self, readings: Sequence[str], gives: Callable[[str], bool], is_spelt: Comparison, is_equal: Comparison
    ) -> bool:
        """Whether a response `gives` its value or its letter, and none of the response's readings names another."""
        readings = [self._with_capital(each, is_equal) for each in readings]
        letters = {self.letter, self.letter.upper()}
        readings = [each if is_spelt(self.value, each) else _with_label(each) for each in readings]
        stated = [value for letter, value in map(letter_and_value, readings) if letter in letters]
        spellings = {*letters, self.value, letter_and_value(self.answer)[1]}
        is_named = any(is_equal(each, value) for value in stated for each in spellings)
        if not is_named and (not stated or any(_goes_with(self.value, value) for value in stated)):  # not "B. 99"
            is_named = any(map(gives, {self.answer, self.value, *letters, f"{self.letter}. {self.value}"}))
        return is_named and not any(self._names_other(reading, is_spelt, is_equal) for reading in readings)

    def after_label(self, reading: str) -> str | None:
        """What follows this choice's letter in a reading, which may be nothing. None without that letter."""
        letter, value = letter_and_value(_with_label(reading))
        if letter.upper() != self.letter.upper():
            return None
        return "" if value == letter else value

    def is_followed_by_other(self, reply: str, readings: Sequence[str], is_spelt: Comparison) -> bool:
        """Whether the sentence after the answer is nothing but another choice, as in "The answer is B. 9"."""
        for reading in readings:
            sequel = _sequel(reply, reading)
            letter, value = letter_and_value(sequel)
            if not sequel or is_spelt(self.value, sequel):
                continue
            is_other_letter = letter == value and letter in map(str.upper, self.others)
            if is_other_letter or any(is_spelt(other, value) for other in self.others.values()):
                return True
        return False

    def _with_capital(self, reading: str, is_equal: Comparison) -> str:
        """Turns b into B, unless b is the value of a choice, or a variable of the question."""
        label = _SMALL_LABEL.fullmatch(reading)
        values = (self.value, *self.others.values())
        if label is None or any(is_equal(value, label["letter"]) for value in values):
            return reading
        if reading == label["letter"] and any(reading in _VARIABLE.findall(each) for each in (self.question, *values)):
            return reading
        return label["before"] + label["letter"].upper() + label["after"]

    def _names_other(self, reading: str, is_spelt: Comparison, is_equal: Comparison) -> bool:
        """If two choices have one value, as 2/4 and 1/2 do, their spelling decides."""
        letter, value = letter_and_value(reading)
        if letter.isupper() and letter in map(str.upper, self.others):
            return True
        if is_spelt(self.value, value):
            return False
        alternatives = () if letter and is_equal(self.value, value) else {value, *value.split(" or ")}
        return any(
            is_spelt(other, value) or any(is_equal(other, each) for each in alternatives)
            for other in self.others.values()
        )


def _with_label(reading: str) -> str:
    """Turns "8 (B)" and "B - 8" into the usual form, "B. 8"."""
    pair = _VALUE_FIRST.fullmatch(reading) or _WITH_DASH.fullmatch(reading)
    return f"{pair['letter']}. {pair['value']}" if pair else reading


def _sequel(reply: str, reading: str) -> str:
    """The sentence that follows a reading of the declared answer: on its line, or as the only further line."""
    announcement = _ANNOUNCEMENT.match(reply)
    declared = reply[announcement.end() if announcement else 0 :]
    if (found := re.search(rf"(?<!\w){re.escape(reading)}(?!\w)", declared)) is None:
        return ""
    line, _, later = declared[found.end() :].strip().partition("\n")
    rest = line if "\n" in later or re.search(r"\w", line) else f"{line} {later}"
    sequel = _SEQUEL.match(rest[:_LONGEST_VALUE])
    if sequel is None or _is_next_item(sequel, reply):
        return ""
    return trimmed(sequel["text"])


def _is_next_item(sequel: re.Match[str], reply: str) -> bool:
    """Whether the sequel is the number of a list's item: it has a text, and opens a line or continues the count."""
    number, item = sequel["text"], sequel.string[sequel.start("text") :]
    if not re.match(r"\d{1,3}\. +\S", item):
        return False
    opens_line = any(line.lstrip().startswith(item) for line in reply.split("\n"))
    return opens_line or re.search(rf"(?m)(?:^|\. ) *{int(number) - 1}\. ", reply) is not None


def letter_and_value(answer: str) -> tuple[str, str]:
    r"""("B", "12") for "(B) 12", ("B", "B") for \text{B}, and ("", "12") for 12."""
    if labelled := LABELLED.fullmatch(answer):
        return labelled[1], trimmed(labelled[2])
    return (alone[1], alone[1]) if (alone := _LETTER.fullmatch(answer)) else ("", trimmed(answer))


def offered_choices(text: str) -> dict[str, str]:
    r"""The values of a text's last list of choices, by their letters as written. Empty without at least A and B.

    Example:
        offered_choices("Which is prime?\nA. 4  B. 7") == {"A": "4", "B": "7"}
    """
    return _choices_and_question(text)[0]


def _choices_and_question(text: str) -> tuple[dict[str, str], str]:
    """`offered_choices`, and the text before and after them."""
    text = text[-_LAST_CHARACTERS:]
    runs = [run for run in _runs(list(_LABEL.finditer(text))) if len(run) > 1]
    # The A of a choice such as "Vitamin A." begins a run inside the real one.
    labels = max((run for run in reversed(runs) if run[-1].end() > runs[-1][0].start()), key=len, default=[])
    ends = [*(label.start() for label in labels[1:]), len(text)]
    values = [_first_line(text[label.end() : end]) for label, end in zip(labels, ends, strict=False)]
    values[-1:] = [trimmed(_NEXT_SENTENCE.split(value)[0]) for value in values[-1:]]
    if not (values and all(values)):
        return {}, text
    before, after = text[: labels[0].start()], text[labels[-1].end() :].partition(values[-1])[2]
    return dict(zip(map(_letter, labels), values, strict=True)), f"{before}\n{after}"


def right_choice(texts: Sequence[str], answer: str, comparisons: Sequence[Comparison]) -> RightChoice | None:
    """The choice with an answer's letter, or else the only one with its value, in the first text that offers it.

    The `comparisons` go from strict to lenient. None if the answer is no choice, or could be several.
    """
    letter, value = letter_and_value(answer)
    offers = [_choices_and_question(text) for text in texts]
    question = "\n".join(dict.fromkeys(line for _, rest in offers for line in rest.split("\n")))
    for choices in (choices for choices, _ in offers if choices):
        if value in choices and value in (each.strip("() ") for each in choices.values()):
            return None  # with "A. B  B. C", the answer B has two readings
        # With the choices "A. e" to "E. 5", the answer e is a value.
        is_value = letter not in choices and value in choices.values()
        by_letter = [each for each in choices if each.upper() == letter.upper() and not is_value]
        by_value = ([each for each in choices if is_same(value, choices[each])] for is_same in comparisons)
        if len(found := by_letter or next(filter(None, by_value), [])) == 1:
            return RightChoice(answer, found[0], choices.pop(found[0]), choices, question)
    return None


def trimmed(value: str) -> str:
    """A value without the spacing, dollar signs and punctuation that separate it from the next choice."""
    return _MARGINS.sub("", value)


def _goes_with(value: str, text: str) -> bool:
    """Whether the text after a letter only adds or drops words of its value, or goes on as in "(B) is correct"."""
    spaced = (" ".join(["", *_TOKEN.findall(each.replace(r"\text", "").casefold()), ""]) for each in (value, text))
    shorter, longer = sorted(spaced, key=len)
    is_restated = shorter in longer and all(map(str.isalpha, longer.replace(shorter, " ", 1).split()))
    return is_restated or _REMARK.match(text) is not None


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
