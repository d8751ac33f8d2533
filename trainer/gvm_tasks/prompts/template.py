"""The prompt template: which of its names are columns, and what takes their place."""

import difflib
import re
import string
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from gvm_api.errors import SpecError, SpecProblem
from gvm_api.spec import DatasetSpec
from gvm_tasks.prompts.cells import Message, Row, as_listed, as_text, folded, is_empty, plain, value_of
from gvm_tasks.prompts.prefill import without_prefill

if TYPE_CHECKING:  # it loads NumPy, which the workers of rewards do not need
    from gvm_tasks.prompts.rows import Rows

_FIELD = "spec.dataset.promptTemplate"
_NAME = re.compile(r"(?<![\w^}]){( *[^\W\d]\w\w+ *)}")
"""Looks like a placeholder, and not like an argument in LaTeX."""
LABELLED = re.compile(r"(.+):([A01])")
"""A column with a list, and the label of its first item."""
OPTIONAL = "?"
"""After a column's name, it leaves out the template's line in the rows whose cell is empty."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Placeholder:
    """A name in braces that stands for a column. `meaning` turns a cell into text."""

    name: str
    column: str
    meaning: Callable[[Any], str]


def find_placeholders(dataset: DatasetSpec, rows: Rows) -> tuple[Placeholder, ...]:
    r"""The names in the template that refer to a column, except `prompt`, sorted. Braces as in \boxed{} are literal.

    Raises:
        ValueError: there is no such name, one is misspelt, or one reveals the answer.
    """
    template, placeholders = dataset.prompt_template, {}
    for placeholder in _named_in(template, rows.columns):
        name, column = placeholder.name, placeholder.column
        is_entry = column.partition(".")[0] in rows.columns and re.search(rf"(?<!\w){{{re.escape(name)}}}", template)
        if column in rows.columns or (is_entry and rows.has(column)):
            placeholders[name] = placeholder
    if not placeholders and "{prompt}" not in template:
        raise SpecError(
            _FIELD,
            f"{template!r} contains no column of {rows.source}",
            f"write {{prompt}}, or one of: {', '.join(rows.columns)}",
        )
    possible = [name for name in rows.columns if name != dataset.answer_field]
    for name in sorted(set(re.findall(r"(?<!\w){(\w[\w.:]*)}", template)) - {"prompt", *placeholders}):  # not \boxed{x}
        if (column := name.partition(".")[0]) in rows.columns:
            raise SpecError(_FIELD, f"{{{name}}} is not an entry of the objects in column {column!r}", "correct it")
        if (column := name.partition(":")[0]) in rows.columns:
            raise SpecError(
                _FIELD, f"{{{name}}} has unknown labels", f"write {{{column}:A}}, {{{column}:0}} or {{{column}:1}}"
            )
        if close_matches := difflib.get_close_matches(name, possible, n=1, cutoff=0.8):
            raise SpecError(_FIELD, f"{{{name}}} is not a column of {rows.source}", f"write {{{close_matches[0]}}}")
    answer = dataset.answer_field
    revealing = {answer} if answer in rows.columns else {folded(answer), folded(answer.partition(".")[0])}
    for placeholder in placeholders.values():
        column = placeholder.column if answer in rows.columns else folded(placeholder.column)
        if column in revealing or (column not in rows.columns and column.startswith(f"{answer}.")):
            raise SpecError(_FIELD, f"{template!r} reveals the answer", f"remove {{{placeholder.name}}}")
    return tuple(placeholders[name] for name in sorted(placeholders))


def _named_in(template: str, columns: Collection[str]) -> Iterator[Placeholder]:
    """What each name in braces would stand for, whether or not there is such a column."""
    for name in set(re.findall(r"{([^{}]*)}", template)) - {"prompt", ""}:
        labelled = None if name in columns else LABELLED.fullmatch(name)
        column, first_label = labelled.groups() if labelled else (name, None)
        meaning: Callable[[Any], str] = partial(_format_cell, first_label=first_label)
        if column not in columns and column.endswith(OPTIONAL):
            column, meaning = column.removesuffix(OPTIONAL), _format_optional_cell
        yield Placeholder(name=name, column=column, meaning=meaning)


def filled_in(template: str, question: str, row: Row) -> str:
    """The template with a question and with the cells that a single row has. Raises ValueError if one is unfit."""
    cells = ((each, value_of(row, each.column)) for each in _named_in(template, row))
    values = {each.name: each.meaning(cell) for each, cell in cells if not is_empty(cell)}
    return substitute(template, values | {"prompt": question})


def remarks_on_template(dataset: DatasetSpec, placeholders: Sequence[Placeholder], rows: Rows) -> Iterator[SpecProblem]:
    """Warnings about braces that probably should not reach the model, and about a question that never does."""
    for field, text in (("systemPrompt", dataset.system_prompt), ("promptTemplate", dataset.prompt_template)):
        if doubled := re.search(r"{{[^{}]*}}", text or ""):
            yield SpecProblem(
                f"spec.dataset.{field}",
                f"{doubled[0]} has doubled braces, which are not an escape as in str.format, so the model sees the "
                "extra pair",
                f"write {doubled[0][1:-1]}",
            )
    columns = {folded(name): name for name in rows.columns if folded(name) != folded(dataset.answer_field)}
    names = set(_NAME.findall(dataset.prompt_template))
    for name in sorted(names - {"prompt", *(placeholder.name for placeholder in placeholders)}):
        fix = f"write {{{columns[folded(name)]}}}" if folded(name) in columns else ""
        yield SpecProblem(
            _FIELD, f"{{{name}}} is not a column of {dataset.path}, so the model sees it as it is written", fix
        )
    for name in sorted(set(_NAME.findall(dataset.system_prompt or ""))):
        if name == "prompt" or folded(name) in columns:
            yield SpecProblem(
                "spec.dataset.systemPrompt", f"{{{name}}} is not replaced here", "move it to promptTemplate"
            )
    used = {folded(placeholder.column) for placeholder in placeholders}
    if "{prompt}" not in dataset.prompt_template and folded(dataset.prompt_field) not in used:
        yield SpecProblem(
            _FIELD, f"the model does not see the questions in column {dataset.prompt_field!r}", "add {prompt}"
        )


def own_labels(value: Any) -> list[tuple[Any, Any]]:
    """Label and text of choices that have labels of their own, as in ARC or {"A": ..., "B": ...}. Otherwise empty."""
    if isinstance(value, list):
        are_pairs = all(isinstance(item, dict) and {"label", "text"} <= item.keys() for item in value)
        return [(item["label"], item["text"]) for item in value] if are_pairs else []
    if not isinstance(value, dict):
        return []
    if value.keys() == {"label", "text"} and all(isinstance(column, list) for column in value.values()):
        return list(zip(value["label"], value["text"], strict=False))
    if len(value) > 1 and sorted(value) == list(string.ascii_uppercase[: len(value)]):
        return [(label, text) for label, text in sorted(value.items()) if not is_empty(text)]
    return []


def apply_template(messages: list[Message], template: str, values: Mapping[str, str]) -> list[Message]:
    """The messages, with the template applied to the question."""
    (*before, last), prefill = without_prefill(messages)
    return [*before, {**last, "content": substitute(template, {**values, "prompt": last["content"]})}, *prefill]


def with_system_prompt(messages: list[Message], system_prompt: str | None) -> list[Message]:
    """The messages after the job's system prompt, unless they begin with a system message of their own."""
    if system_prompt is None or messages[0]["role"] == "system":
        return messages
    return [{"role": "system", "content": system_prompt}, *messages]


def substitute(template: str, values: Mapping[str, str]) -> str:
    """Replace each `{name}` of `values` in a single pass. Braces inside a value and all other braces are kept."""
    if absent := [f"{{{name}}}" for name, value in values.items() if name.endswith(OPTIONAL) and not value]:
        lines = template.split("\n")
        template = "\n".join(line for line in lines if "{prompt}" in line or not any(name in line for name in absent))
    pattern = "|".join(re.escape(f"{{{name}}}") for name in values)
    return re.sub(pattern, lambda match: values[match[0][1:-1]], template)


def _format_optional_cell(value: Any) -> str:
    return "" if is_empty(value) else _format_cell(value, first_label=None)


def _format_cell(value: Any, *, first_label: str | None) -> str:
    """A cell as prompt text. Lists of texts and labelled lists get a line per item; other lists are JSON: [2, 5]."""
    if first_label is not None:
        value = as_listed(value)
    if choices := own_labels(value):
        return "\n".join(f"{label}. {text}" for label, text in choices)
    if is_empty(value) or (first_label is None and not isinstance(value, list)):
        return as_text(value)
    if not isinstance(value, list):
        raise SpecError("", "is not a list, so it cannot be labelled", f"remove :{first_label} from {_FIELD}")
    if first_label is None and not all(isinstance(item, str) for item in plain(value)):
        return as_text(value)
    lines = ["" if is_empty(item) else as_text(item) for item in value]
    if first_label is None:
        return "\n".join(lines)
    if first_label == "A" and len(lines) > len(string.ascii_uppercase):
        raise SpecError(
            "", f"has {len(lines)} items, more than there are letters", f"write :1 instead of :A in {_FIELD}"
        )
    labels = string.ascii_uppercase if first_label == "A" else range(int(first_label), len(lines) + 1)
    return "\n".join(f"{label}. {line}" for label, line in zip(labels, lines, strict=False))
