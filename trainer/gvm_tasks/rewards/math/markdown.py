"""Reads the Markdown in a reply: removes emphasis, and tells headings from the "#### 42" that ends a GSM8K solution."""

import re

from gvm_tasks.rewards.math import statements

# Markers inside a word or a formula are not emphasis: 2*3*4, x_1 + y_2.
_EMPHASIS = re.compile(
    r"(?<![A-Za-z0-9*_)}^\\])(\*{1,3}|_{1,3}|`)(?![\s*_`{])(?P<marked>.{1,300}?)(?<![\s^])\1(?![A-Za-z0-9({]|\1)"
    r"|<(b|strong|em|i|u|mark)>(?P<tagged>.{1,300}?)</\3>"
)
_HASHES = re.compile(r"(?<!#)####(?!#)[ \t]*(?=[^#\n]*\w)([^#\n]*)(?: #+ *)?$", re.MULTILINE)
_NUMBERED_TITLE = re.compile(
    r"\(?\d+(?:\.\d+)*(?:[.):]+\s+\S|[.):、]+\s*[^\W\d]|\s+[-–—]\s+[A-Z][a-z]|(?P<word>\s+[A-Z][a-z]+\b))"
)
_COUNTING_TITLE = re.compile(
    r"\(?\d[.):]$|\d(?:st|nd|rd|th) |\d (?!because|since|as |\w+ (?:in|per) )[a-z]+ [a-z]+ [a-z]"
)
_CAPITALISED_UNITS = re.compile(r"\s+(?:Hz|Pa|Wh|Kelvin|Celsius|Fahrenheit|[A-Z][a-z]+s)\W*$")
_ANSWER_AND_SENTENCE = re.compile(r"(?!1\.)\d+\. \w+(?: \S+){2,}[.!]")  # "17. I hope this helps."
_SECTION = re.compile(r"^(?:#|\W*1[.)] )", re.MULTILINE)
_LETTERED_TITLE = re.compile(r"\(?(?:[A-Za-z]|[IVX]+)[.):]\s+\S")
_TITLE = re.compile(
    r"(?!(?:Yes|No|True|False)\W*$)[^\w$\\]*"
    r"(?:[A-Z][a-z]|[A-Z]{4}|[A-Z] (?!because|since)[a-z]{2}|[^\W\x00-\u052f]{2}|[А-Я])"
)
_NUMBER = re.compile(r"\d+(?:[.,]\d+)*")


def plain(text: str) -> str:
    """The text without the markers of bold, italics and code, which can be nested."""
    return _EMPHASIS.sub(r"\g<marked>\g<tagged>", _EMPHASIS.sub(r"\g<marked>\g<tagged>", text))


def emphasised(line: str) -> list[str]:
    """The parts of a line that are emphasised."""
    return [plain(match["marked"] or match["tagged"]) for match in _EMPHASIS.finditer(line)]


def after_answer_hashes(text: str) -> list[int]:
    """The indices at which an answer follows "####", which is also how a heading of the fourth level starts."""
    hash_lines = list(_HASHES.finditer(text))
    counted = _counted_sections(hash_lines)
    return [
        match.start(1)
        for match in hash_lines
        if match not in counted and not _is_heading(match, match is hash_lines[0])
    ]


def _is_heading(match: re.Match[str], is_first: bool) -> bool:
    title, has_body = match[1].strip(), _has_body(match)
    if match.string[match.string.rfind("\n", 0, match.start()) + 1 : match.start()].strip(" \t>"):
        return False  # it does not start its line
    if _ANSWER_AND_SENTENCE.fullmatch(title) and not (has_body or _SECTION.search(match.string, 0, match.start())):
        return False
    if numbered := _NUMBERED_TITLE.match(title):
        is_unit = numbered["word"] and _CAPITALISED_UNITS.match(title, numbered.start("word"))
        return not is_unit or (has_body and numbered.start("word") == 1)  # sections have one digit
    if _COUNTING_TITLE.match(title) or _opens_work(match):
        return has_body
    # "#### Paris" and "#### B) Paris" can be answers, if they end a text that has no such headings.
    return bool(_LETTERED_TITLE.match(title) or _TITLE.match(title)) and (has_body or not is_first)


def _opens_work(match: re.Match[str]) -> bool:
    """Whether work goes on below "#### 1", "#### 2 cases" or "#### x = 5". An answer comes after its work."""
    title, text = match[1].strip(), match.string
    line_above = text[max(0, match.start() - 300) : match.start()].rstrip().rpartition("\n")[2]
    section = text[match.end() : match.end() + 1000].partition("\n#")[0].strip()
    if not (number := _NUMBER.search(title)) or statements.is_afterword(section.partition("\n")[0]):
        return False
    if number[0] in _NUMBER.findall(line_above):
        return title != number[0] and bool(statements.is_cut_off(section))
    numbers = _NUMBER.findall(section)
    if not re.search(r"^\d$|=|\d%? [a-z]+$", title):  # few sections have such a title, so it takes unfinished work
        return bool(numbers) and number[0] not in numbers and section[-1].isalpha()
    is_restated = number[0] in numbers and "\n" not in section and not statements.is_cut_off(section)
    return bool((numbers and not is_restated) or statements.is_cut_off(section))


def _counted_sections(hash_lines: list[re.Match[str]]) -> list[re.Match[str]]:
    """Headings that only count: "#### 1", "#### 2", or a first one like "#### 1." that has text below it."""
    sections, is_punctuated = list[re.Match[str]](), False
    for match in hash_lines:
        counter = re.fullmatch(r"\(?(\d+|[A-Z])([.):]?)", match[1].strip())
        is_next = counter and counter[1] in (str(len(sections) + 1), chr(ord("A") + len(sections) % 26))
        if counter and is_next and (_has_body(match) or (is_punctuated and counter[2])):
            sections.append(match)
            is_punctuated |= bool(counter[2])
    return sections if is_punctuated or len(sections) > 1 else []


def _has_body(match: re.Match[str]) -> bool:
    return re.compile(r"\S").search(match.string, match.end()) is not None
