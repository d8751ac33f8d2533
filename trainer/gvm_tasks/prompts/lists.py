"""Tells whether some text is only a stretch of a longer list, as "Ida Tom Eva" is in "Ida Tom Eva Bo".

The list goes on if the next item looks like those inside, and is separated from them in the same way.
"""

import itertools
import re
from collections.abc import Sequence

_BULLET = re.compile(r"\s*(?:[-*•]|\(?\d+[.)]|\(?[a-z]\))\s+")
_ITEM = re.compile(r"""-?\d+(?:[.,]\d+)*|"[^"\n]*"|[^\W_]+(?:['-][^\W_]+)*""")
_SEPARATOR = re.compile(r" +| *[,;|/、] *")
_NO_ITEMS = frozenset(
    """answer be calculate compute do don't explain give hello hey hi input just let let's list now ok okay only output
    please problem provide put question reason reply respond response result return show solution solve sort task thank
    thanks then think use write you your""".split()  # noqa: SIM905 (easier to read)
)
"""Words with which a greeting, a heading or an instruction begins."""
_OF_SENTENCES = frozenset(
    """a an and are at can does for has have how if in is me of on or the to was what when where which who why
    with""".split()  # noqa: SIM905
)
_REACH = 400
"""So many characters are looked at on each side of an edge."""


def is_in_longer_list(text: str, start: int, end: int) -> bool:
    """Whether `text[start:end]` begins or ends with a list that has more items outside it."""
    before, after = text[max(start - _REACH, 0) : start], text[end : end + _REACH]
    head, tail = text[start : min(start + _REACH, end)], text[max(end - _REACH, start) : end]
    return (
        _has_line_before(before, head)
        or _has_line_after(tail, after)
        or _has_item_before(before, head)
        or _has_item_after(tail, after)
    )


def _has_line_before(before: str, head: str) -> bool:
    earlier, _, line_start = before.rpartition("\n")
    if line_start.strip() and not _BULLET.fullmatch(line_start):
        return False
    return _is_another_line((line_start + head).split("\n"), earlier.split("\n")[::-1])


def _has_line_after(tail: str, after: str) -> bool:
    line_end, _, later = after.partition("\n")
    return not line_end.strip() and _is_another_line(tail.split("\n")[::-1], later.split("\n"))


def _is_another_line(inside: Sequence[str], outside: Sequence[str]) -> bool:
    """Both have their lines in the order of their distance from the edge."""
    gap_inside, gap_outside = (len(list(itertools.takewhile(_is_blank, lines))) for lines in (inside[1:], outside))
    if gap_inside != gap_outside or gap_outside == len(outside):
        return False
    neighbour = outside[gap_outside]
    shapes = list(itertools.takewhile(bool, map(_line_shape, itertools.filterfalse(_is_blank, inside))))
    is_instruction = not _BULLET.match(neighbour) and "".join(_ITEM.findall(neighbour)[:1]).casefold() in _NO_ITEMS
    return len(shapes) >= 2 and _line_shape(neighbour) in shapes and not is_instruction


def _is_blank(line: str) -> bool:
    return not line.strip()


def _line_shape(line: str) -> str:
    """The same for "Lima" and "New York", and for all lines with one kind of bullet. "" for a sentence or a heading."""
    if line.rstrip().endswith(("?", "!", ":", "。")):
        return ""
    if bullet := _BULLET.match(line):
        return re.sub(r"\w+", "0", bullet[0].strip())
    if line.rstrip().endswith(".") and len(_ITEM.findall(line)) > 2:
        return ""
    kinds = _ITEM.sub(lambda item: _kind(item[0]), line.strip().rstrip(".,;")).split()
    return " ".join(kind for kind, _ in itertools.groupby(kinds))


def _kind(item: str) -> str:
    if item[0] == '"':
        return "quoted"
    if item[0].isalpha():
        return "name" if item[0].isupper() else "word"
    return "number"


def _has_item_before(before: str, head: str) -> bool:
    line = before.rpartition("\n")[2]
    items = list(_ITEM.finditer(line))
    if not items or items[-1][0].casefold() in _NO_ITEMS:
        return False
    neighbour = items[-1]
    run, rest = _run(line[neighbour.start() :] + head)
    listed = list(itertools.takewhile(lambda item: item.casefold() not in _NO_ITEMS, run))
    # "Bo Ida Tom Sort them" begins with a list, but "Today Mary Ann has 3 figs" and "so name three primes?" do not.
    goes_on = len(listed) == len(run) and re.match(r"\?| +(?!and |or )\w", rest)
    return len(listed) >= 3 and not goes_on and _are_items(listed)


def _has_item_after(tail: str, after: str) -> bool:
    line = tail.rpartition("\n")[2]
    items = list(_ITEM.finditer(line))
    if len(items) < 2 or items[-1].end() < len(line):
        return False
    run, rest = _run(line[items[-2].start() :] + after)
    if len(run) < 3 or run[2].casefold() in _NO_ITEMS or not _are_items(run[:3]):
        return False
    # In "… Ida Tom Alphabetical order matters." the third word begins a sentence, and in "… Ida Tom Bo and Al" not.
    return len(run) > 3 or not re.match(r":| (?!and |or |in |by )[a-z]+ [a-z]", rest)


def _run(text: str) -> tuple[list[str], str]:
    """The items of one kind, with one separator, with which a text begins, and the text after them."""
    run, end, separator = list[str](), 0, ""
    for item in _ITEM.finditer(text):
        gap = text[end : item.start()]
        separator = separator or gap
        if run and not (gap == separator and _SEPARATOR.fullmatch(gap) and _kind(item[0]) == _kind(run[0])):
            break
        run.append(item[0])
        end = item.end()
    return run, text[end:]


def _are_items(run: Sequence[str]) -> bool:
    return not any(item.casefold() in _OF_SENTENCES and item != "A" for item in run)
