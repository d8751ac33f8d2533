"""Reads and replaces a field of a spec by its path as job files spell it, such as learner.learningRate. Pure."""

from functools import cache
from typing import Any

from pydantic import BaseModel
from pydantic.alias_generators import to_snake


@cache
def _attributes(path: str) -> tuple[str, ...]:
    return tuple(map(to_snake, path.split(".")))


def section_at(spec: BaseModel, path: str) -> Any:
    """The section that has the field. None if the job lacks that section."""
    section: Any = spec
    for name in _attributes(path)[:-1]:
        section = section and getattr(section, name)
    return section


def value_at(spec: BaseModel, path: str) -> Any:
    """The field's value."""
    return getattr(section_at(spec, path), _attributes(path)[-1])


def is_stated(spec: BaseModel, path: str) -> bool:
    """Whether the job gives the field, and does not leave it to its default."""
    return _attributes(path)[-1] in section_at(spec, path).model_fields_set


def with_value[Part: BaseModel](spec: Part, path: str, value: object) -> Part:
    """A copy in which the job states this value."""
    return _replaced(spec, _attributes(path), value, states=True)


def with_default[Part: BaseModel](spec: Part, path: str, value: object) -> Part:
    """A copy in which the field has this value, and counts as unset."""
    return _replaced(spec, _attributes(path), value, states=False)


def _replaced[Part: BaseModel](part: Part, names: tuple[str, ...], value: object, *, states: bool) -> Part:
    name, rest = names[0], names[1:]
    copy = part.model_copy(update={name: _replaced(getattr(part, name), rest, value, states=states) if rest else value})
    if not states and not (rest and name in part.model_fields_set):
        copy.model_fields_set.discard(name)
    return copy
