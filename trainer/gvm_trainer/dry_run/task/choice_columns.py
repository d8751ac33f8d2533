"""Finds the columns with choices, and the one that says which is correct. Names only help if values leave doubt."""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from statistics import median_low

from gvm_trainer.dry_run.task.choices import NEARLY_ALL, Choices, offered_labels
from gvm_trainer.prompts.cells import as_listed, folded, is_empty, value_of
from gvm_trainer.prompts.rows import Rows
from gvm_trainer.prompts.template import own_labels

_USUAL_LISTS = ("choices", "options", "answer_choices", "candidates", "endings")
_USUAL_STEMS = ("", "option", "choice", "op")
"""These are choices even if no answer points into them, as with a reward of the user's own."""
_LIKE_CHOICES = re.compile(
    r"choice|option|answer|ending|candidate|alternative|solution|hypothes|quiz|^(opts?|ans|sol|hyp|alt|a)$"
)
_LIKE_ANSWER = re.compile(r"answer|correct|gold|label|target|truth|solution|output")
_IN_SERIES = re.compile(r"(.*?)[ _-]?\(?([a-j]|\d\d?)\)?")
_NUM_SAMPLED = 300


def sample_of(rows: Rows) -> Rows:
    """A few hundred rows from all parts of the data set. The odd step avoids the usual patterns in their order."""
    step = len(rows.rows) // _NUM_SAMPLED
    return replace(rows, rows=[rows.rows[at] for at in range(0, len(rows.rows), 1 if step < 2 else step | 1)])


def with_entries(rows: Rows) -> list[str]:
    """The names of all columns, and then those of the entries of their objects."""
    names, entries = [name for name in rows.columns if name], []
    for name in names:
        for cell in (value_of(row, name) for row in rows.rows[:_NUM_SAMPLED]):
            inner = cell[0] if isinstance(cell, list) and own_labels(cell) else cell
            entries += [f"{name}.{entry}" for entry in list(inner)[:30]] if isinstance(inner, dict) else []
    return [*names, *list(dict.fromkeys(entries))[:100]]


def find_choices(rows: Rows, *, question: str, answer: str, taken: Collection[str] = ()) -> list[Choices]:
    """The candidates for the choices, best first."""
    sample = sample_of(rows)
    names = [
        name for name in with_entries(sample) if {name, name.partition(".")[0]}.isdisjoint((question, answer, *taken))
    ]
    found = [
        (replace(each, rows=rows), len({tuple(each.texts(row)) for row in sample.rows}) == 1)
        for each in (*_lists(sample, names, answer), *_series(sample, names, answer))
        if each.has_usual_name or (each.needs_labels and _has_likely_name(each)) or is_evident(each, question)
    ]
    found.sort(key=lambda pair: (not pair[0].namings, not pair[0].has_usual_name, pair[1]))
    return [choices for choices, _ in found]


def is_evident(choices: Choices, question: str) -> bool:
    """Whether the values alone show that the answers choose among these texts."""
    if not (choices.namings and _are_different_things(choices)):
        return False
    lists = [tuple(filter(None, choices.texts(row))) for row, _ in choices.answered()]
    if not choices.needs_labels:
        return _is_anywhere(choices) and _have_similar_lengths(choices, most=3) and len(set(lists)) > 1
    usual_length = median_low(map(len, lists))
    if choices.namings[0] in ("0", "1") and (usual_length == 2 or _are_in_question(choices, question)):
        return False  # such as two sentences and whether they agree, or the operands of a task with small results
    positions = {choices.position(answer, row) for row, answer in choices.answered()} - {None}
    return len(positions) >= max(2, min(usual_length, len(lists) // 5))


def pointing_columns(rows: Rows, listed: str, *, question: str) -> tuple[list[Choices], list[str]]:
    """The columns that say which item of the lists in `listed` is correct, and those that only may do so."""
    sample = sample_of(rows)
    lists = [as_listed(value_of(row, listed)) for row in sample.rows]
    if sum(isinstance(items, list) and len(items) > 1 for items in lists) < NEARLY_ALL * len(lists):
        return [], []
    certain, possible = [], []
    for name in (name for name in with_entries(sample) if name not in (listed, question)):
        cells = [as_listed(value_of(row, name)) for row in sample.rows]
        choices = Choices(rows=sample, answer=name, columns=[listed], suffixes=[], has_usual_name=False)
        if _are_flags(cells, lists):
            possible.append(name)
        elif not _may_point(choices, cells, lists):
            continue
        elif is_evident(choices, question) or (choices.needs_labels and _has_likely_name(choices) and _is_named(name)):
            certain.append(choices)
        elif len(set(map(str, cells))) > 1 and _may_be_choices(choices):
            possible.append(name)
    return _most_likely(certain), possible


def answers_to_any_choices(rows: Rows, *, question: str) -> list[Choices]:
    """The columns that evidently choose among the texts of others."""
    sample = sample_of(rows)
    found: list[Choices] = []
    for name in (name for name in with_entries(sample) if name != question):
        if not isinstance(value_of(sample.rows[0], name), list | dict):
            candidates = find_choices(sample, question=question, answer=name)
            found += [choices for choices in candidates if is_evident(choices, question)][:1]
    return _most_likely(found)


def _most_likely(found: Sequence[Choices]) -> list[Choices]:
    """A level of difficulty may fit into the lists as well as the answer does."""
    return [choices for choices in found if _is_named(choices.answer)] or list(found)


def _is_named(column: str) -> bool:
    return bool(_LIKE_ANSWER.search(folded(column)))


def _has_likely_name(choices: Choices) -> bool:
    name = folded(choices.columns[0])
    stem = match[1] if choices.suffixes and (match := _IN_SERIES.fullmatch(name)) else name
    return stem in _USUAL_STEMS or bool(_LIKE_CHOICES.search(stem))


def _may_point(choices: Choices, cells: Sequence[object], lists: Sequence[object]) -> bool:
    """Not so a column that is mostly empty, repeats the lists, or counts their items."""
    if 2 * sum(map(is_empty, cells)) > len(cells) or any(isinstance(cell, dict) for cell in cells):
        return False
    counts = all(
        isinstance(items, list) and str(cell) == str(len(items)) for cell, items in zip(cells, lists, strict=True)
    )
    are_lists = any(isinstance(cell, list) for cell in cells)
    return bool(choices.namings) and not counts and (choices.needs_labels or not are_lists)


def _are_flags(cells: Sequence[object], lists: Sequence[object]) -> bool:
    """Whether the cells mark some items of each list as true, and others as false."""
    marks = [
        {str(flag).lower() for flag in cell} in ({"0", "1"}, {"false", "true"})
        for cell, items in zip(cells, lists, strict=True)
        if isinstance(cell, list) and isinstance(items, list) and len(cell) == len(items)
    ]
    return sum(marks) >= NEARLY_ALL * len(cells)


def _are_different_things(choices: Choices) -> bool:
    """Whether rows have several texts, and not mostly spellings of one thing, such as "Oslo" and "oslo, Norway"."""
    lists = [list(filter(None, choices.texts(row))) for row in choices.rows.rows]
    num_alike = 0
    for texts in lists:
        words = [set(re.findall(r"-?\d[\d./]*|\w+", text.casefold())) or {text} for text in texts[:30]]
        num_alike += any(one <= other or other <= one for at, one in enumerate(words) for other in words[:at])
    return sum(len(texts) > 1 for texts in lists) >= NEARLY_ALL * len(lists) and 2 * num_alike < len(lists)


def _may_be_choices(choices: Choices) -> bool:
    is_regular = _have_similar_lengths(choices, most=2) or (not choices.needs_labels and _is_anywhere(choices))
    return is_regular and _are_different_things(choices)


def _is_anywhere(choices: Choices) -> bool:
    """Whether the answer's place varies. A list of synonyms begins with it, and a list of steps ends with it."""
    places = [(choices.position(answer, row), len(choices.texts(row)) - 1) for row, answer in choices.answered()]
    num_last, positions = sum(at == last for at, last in places), Counter(at for at, _ in places)
    return max(num_last, *positions.values()) < NEARLY_ALL * len(places)


def _have_similar_lengths(choices: Choices, *, most: int) -> bool:
    """Rows differ little in their number of choices, and much in their number of synonyms or steps."""
    lengths = Counter(len(choices.texts(row)) for row in choices.rows.rows)
    return sum(count for _, count in lengths.most_common(most)) >= NEARLY_ALL * lengths.total()


def _are_in_question(choices: Choices, question: str) -> bool:
    rows = choices.rows.rows
    return 2 * sum(all(text in str(value_of(row, question)) for text in choices.texts(row)) for row in rows) > len(rows)


def _lists(rows: Rows, names: Sequence[str], answer: str) -> Iterator[Choices]:
    for name in names:
        is_usual = folded(name) in _USUAL_LISTS
        if is_usual or isinstance(as_listed(value_of(rows.rows[0], name)), list | dict):
            yield Choices(rows=rows, answer=answer, columns=[name], suffixes=[], has_usual_name=is_usual)


def _series(rows: Rows, names: Sequence[str], answer: str) -> Iterator[Choices]:
    """Columns such as A, B, C or option_1, option_2."""
    by_stem: dict[tuple[str, bool], dict[str, str]] = defaultdict(dict)
    for name in names:
        match = _IN_SERIES.fullmatch(folded(name))
        if match and not all(is_empty(value_of(row, name)) for row in rows.rows):
            by_stem[match[1], match[2].isdigit()][match[2].upper()] = name
    for (stem, is_numbered), columns in by_stem.items():
        in_order = sorted(columns, key=lambda suffix: (len(suffix), suffix))
        if suffixes := offered_labels(" ".join(f"{suffix})" for suffix in in_order)):
            yield Choices(
                rows=rows,
                answer=answer,
                columns=[columns[suffix] for suffix in suffixes],
                suffixes=suffixes,
                has_usual_name=stem in _USUAL_STEMS and bool(stem or not is_numbered),
            )
