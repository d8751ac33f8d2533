"""CEL rules that prevent changes to a job after its start, except for a few fields.

`acceptance` does the same for clusters that are too old for these rules.
"""

from collections.abc import Iterator
from typing import NamedTuple

from pydantic import BaseModel
from pydantic.fields import FieldInfo

from gvm_api.spec import JobSpec

MUTABLE = {"rollout": ("replicas",)}
"""Fields that may change after the start, by section."""

MUTABLE_WHOLE = ("run_policy", "suspend")
"""Sections that may change, and fields outside of sections."""


class Rule(NamedTuple):
    """A CEL expression over `self` (and `oldSelf`), and the message if it is false."""

    rule: str
    message: str


def rules() -> Iterator[Rule]:
    """Rules that reject changes after the start, except to the fields that the operator can change."""
    for name, section in JobSpec.model_fields.items():
        path = f"spec.{section.alias}"
        if name in MUTABLE_WHOLE:
            continue
        if name not in MUTABLE:
            yield _unchanged(path, _same(path, section.default is None))
            continue
        for field_name, field in _fields(section).items():
            if field_name not in MUTABLE[name]:
                yield _unchanged(f"{path}.{field.alias}", _same(f"{path}.{field.alias}", field.default is None))
    # Lists identified by name are compared without their order, but the first data set has a special role.
    order = ".spec.evaluation.datasets.map(d, d.name)"
    yield _unchanged("spec.evaluation.datasets", f"self{order} == oldSelf{order}")


def mutable_paths() -> list[str]:
    """Paths of the fields that may change while a job runs, e.g. spec.rollout.replicas."""
    sections = {name: JobSpec.model_fields[name] for name in MUTABLE}
    return [f"spec.{JobSpec.model_fields[name].alias}" for name in MUTABLE_WHOLE] + [
        f"spec.{section.alias}.{_fields(section)[field].alias}"
        for name, section in sections.items()
        for field in MUTABLE[name]
    ]


def _fields(section: FieldInfo) -> dict[str, FieldInfo]:
    model = section.annotation
    assert isinstance(model, type)
    assert issubclass(model, BaseModel)
    return model.model_fields


def _same(path: str, is_optional: bool) -> str:
    same = f"self.{path} == oldSelf.{path}"
    return f"has(self.{path}) == has(oldSelf.{path}) && (!has(self.{path}) || {same})" if is_optional else same


def _unchanged(path: str, same: str) -> Rule:
    return Rule(
        f"!has(oldSelf.status) || !has(oldSelf.status.startTime) || ({same})",
        f"{path} cannot be changed after the job has started; change it back, or create a job with another name",
    )
