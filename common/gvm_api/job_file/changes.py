"""The comparison of two jobs, by what each field declares that it affects."""

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from types import NoneType
from typing import Any

from pydantic import BaseModel
from pydantic_core import to_jsonable_python

from gvm_api.errors import SpecProblem
from gvm_api.job_file.copies import is_argument, is_hidden, may_be_same, public
from gvm_api.keys import HIDDEN
from gvm_api.load import InvalidJobError, one_line
from gvm_api.spec import JobSpec, RolloutSpec
from gvm_api.spec.affects import Affects, declared_effect
from gvm_api.spec.roles import ENGINE_CAPACITY_ARGS

WHILE_SUSPENDED = Affects.LIMITS
"""The most that a change to a suspended job in a cluster may affect."""
ON_RESUME = Affects.SETUP
"""The most that a change may affect if the run is to stay the same run."""
RESULTS = (Affects.LIMITS, Affects.SCORING, Affects.INPUTS, Affects.LEARNING)
"""Runs that differ in such a field are different experiments."""

# Nearly every rule of the CRD has one of these messages, so each character counts towards its size limit.
SUSPEND_FIRST = "cannot be changed while the job runs; set suspend: true first"
_STARTED = "cannot be changed after the start"
START_ANEW = f"{_STARTED}; change it back, rename, or delete a failed job"
NEVER = (
    f"{_STARTED}; change it back or use another name. To train further, use gvm resume. To start anew, delete the job "
    "and its claim"
)


@dataclass(frozen=True, slots=True)
class Change:
    """A field in which two jobs differ. Its values are JSON as `copies.public` shows it, and None if it is unset."""

    field: str
    """The field's path, e.g. spec.reward.parts.judge.url. Entries of a list are identified by their names."""
    affects: Affects
    before: Any
    now: Any

    @property
    def values(self) -> str:
        """Both values for a message, as in "0, not 7"."""
        if self.before == self.now:
            return f"another text {HIDDEN}"
        return ", not ".join(one_line(as_in_job(value), 100) for value in (self.before, self.now))


def as_in_job(value: Any, *, quotes: bool = True) -> str:
    """A value of a `Change` as job files spell it, for a message."""
    if isinstance(value, str):
        return repr(value) if quotes else value
    return "unset" if value is None else json.dumps(value, ensure_ascii=False)


def differences(before: JobSpec, now: JobSpec) -> list[Change]:
    """All changes, sorted by field. A section that only one of the jobs has is one change."""
    return sorted(_differences("spec", None, before, now), key=lambda change: change.field)


def _differences(path: str, affects: Affects | None, before: Any, now: Any) -> Iterator[Change]:
    if before == now:
        return
    old, new = _children(before), _children(now)
    if {type(before), type(now)} == {dict, NoneType}:
        old, new = old or {}, new or {}
    if old is None or new is None or is_argument(path):
        values = [to_jsonable_python(before), to_jsonable_python(now)]
        affects = affects or Affects.LEARNING
        if affects > ON_RESUME and may_be_same(*values):
            affects = ON_RESUME
        yield Change(path, affects, *(public(value, path) for value in values))
        return
    for key in old | new:
        yield from _differences(f"{path}.{key}", _affects(now, key, affects), old.get(key), new.get(key))
    if isinstance(now, tuple) and old.keys() == new.keys() and list(old) != list(new):
        yield Change(path, min(affects or ON_RESUME, ON_RESUME), list(old), list(new))


def settings(
    part: Any, path: str = "", affects: Affects | None = None, *, salt: str | None = None
) -> Iterator[tuple[str, Affects, Any]]:
    """Path below spec, effect and JSON value of everything that is set in a spec, for grouping many jobs.

    With a salt, the values are those of a copy; see `copies.public`.
    """
    children, field = _children(part), f"spec.{path}"
    if salt is not None and (children is None or is_argument(field)):
        yield from settings(public(to_jsonable_python(part), field, salt=salt), path, affects)
    elif children is not None:
        for key, child in children.items():
            yield from settings(child, f"{path}.{key}".lstrip("."), _affects(part, key, affects), salt=salt)
    elif part is not None:
        yield path, affects or Affects.LEARNING, to_jsonable_python(part)


def refuse_hidden(spec: JobSpec) -> None:
    """Raise InvalidJobError for the job of a report, a checkpoint or a mirror, until what it hides is put back."""
    fault, fix = f"has {HIDDEN} in place of a value", "take the value from the original job, and write or --set it"
    if fields := [field for field, _, value in settings(spec) if is_hidden(value)]:
        raise InvalidJobError([SpecProblem(f"spec.{field}", fault, fix) for field in fields])


def _children(value: Any) -> dict[str, Any] | None:
    """The fields of an object, or the entries of a list by their names. None for any other value."""
    if isinstance(value, BaseModel):
        return {field.alias or name: getattr(value, name) for name, field in type(value).model_fields.items()}
    if isinstance(value, tuple) and value and all(hasattr(entry, "name") for entry in value):
        return {entry.name: entry for entry in value}
    return dict(value) if isinstance(value, Mapping) else None


def _affects(parent: Any, key: str, inherited: Affects | None) -> Affects | None:
    if isinstance(parent, RolloutSpec) and parent.colocate and key == "replicas":
        return Affects.PODS  # the servers are processes in the learner's pod
    if inherited is None and isinstance(parent, BaseModel):
        return next(declared_effect(field) for field in type(parent).model_fields.values() if field.alias == key)
    return Affects.PODS if inherited is Affects.LIMITS and key in ENGINE_CAPACITY_ARGS else inherited


def with_live_changes[Part: BaseModel](started: Part, wanted: Part) -> Part:
    """`started` with those values of `wanted` that may change at any time."""
    update = {}
    for name, field in type(started).model_fields.items():
        old, new = getattr(started, name), getattr(wanted, name)
        if _affects(started, field.alias or name, None) is Affects.NOTHING:
            update[name] = new
        elif old != new and isinstance(old, BaseModel) and isinstance(new, BaseModel):
            update[name] = with_live_changes(old, new)
    return started.model_copy(update=update)
