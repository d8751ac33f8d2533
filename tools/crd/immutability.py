"""CEL rules that prevent changes to a job after its start, except for those that `gvm_api.job_file.changes` allows.

`acceptance` does the same for clusters that are too old for these rules.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pydantic import BaseModel
from pydantic.fields import FieldInfo

from gvm_api.job_file import changes
from gvm_api.spec import JobSpec


class Rule(NamedTuple):
    """A CEL expression over `self` (and `oldSelf`), and the message if it is false."""

    rule: str
    message: str


def rules() -> Iterator[Rule]:
    """Rules that reject changes after the start, except to the fields that the operator can change."""
    for name, path, field in _places():
        same = _same(path, field.default is None)
        if name in changes.WHILE_SUSPENDED:
            yield _after_the_start(f"self.spec.suspend || oldSelf.spec.suspend || {same}", path, changes.SUSPEND_FIRST)
        elif name not in changes.ANY_TIME:
            yield _after_the_start(same, path, changes.NEVER)
    # Lists identified by name are compared without their order, but the first data set has a special role.
    order = ".spec.evaluation.datasets.map(d, d.name)"
    yield _after_the_start(f"self{order} == oldSelf{order}", "spec.evaluation.datasets", changes.NEVER)


def paths(names: Sequence[str]) -> list[str]:
    """One of the lists in `gvm_api.job_file.changes` as users write it, e.g. spec.rollout.replicas."""
    return [path for name, path, _ in _places() if name in names]


def _places() -> Iterator[tuple[str, str, FieldInfo]]:
    """Name, path and field of each section, or of its fields if some of them may change."""
    mixed = {name.partition(".")[0] for name in (*changes.ANY_TIME, *changes.WHILE_SUSPENDED) if "." in name}
    for name, section in JobSpec.model_fields.items():
        if name not in mixed:
            yield name, f"spec.{section.alias}", section
            continue
        model = section.annotation
        assert isinstance(model, type)
        assert issubclass(model, BaseModel)
        for field_name, field in model.model_fields.items():
            yield f"{name}.{field_name}", f"spec.{section.alias}.{field.alias}", field


def _same(path: str, is_optional: bool) -> str:
    same = f"self.{path} == oldSelf.{path}"
    return f"has(self.{path}) == has(oldSelf.{path}) && (!has(self.{path}) || {same})" if is_optional else same


def _after_the_start(holds: str, path: str, message: str) -> Rule:
    return Rule(f"!has(oldSelf.status) || !has(oldSelf.status.startTime) || ({holds})", f"{path} {message}")
