"""A row of the table of retired fields and values. It works on a spec as a dictionary, before validation."""

from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from typing import Any

from gvm_api.errors import SpecError

Spec = dict[str, Any]
Conversion = Callable[[Spec, Any], None]
"""Changes a stored spec in place, given the retired value, which has already been taken out of it."""


def found_at(spec: Any, path: str) -> Any:
    """The value at a path, or None. What is not an object is left to validation, and counts as empty here."""
    for name in path.split("."):
        spec = spec.get(name) if isinstance(spec, dict) else None
    return spec


@dataclass(frozen=True, slots=True)
class Retired:
    """A field, or some values of a field. A new job that has it is refused, and a stored one is converted."""

    path: str
    """Below `spec`, as job files spell it."""
    fix: str
    """What to write instead."""
    _: KW_ONLY
    values: tuple[str, ...] = ()
    """The retired values of a field that remains. Without any, the whole field is retired."""
    kind: str = "string"
    """The OpenAPI type of a retired field. The CRD keeps it, or the API server would prune it from stored jobs."""
    harmless: tuple[object, ...] = ()
    """Values of a retired field that a new job may still have: the default that stored and exported jobs contain."""
    harmless_with: tuple[str, str] | None = None
    """The path and value of another field, next to which any value is harmless."""
    convert: Conversion | None = None
    """What a stored job gets instead. Without it, the field is just dropped."""

    def value_in(self, spec: Any) -> Any:
        """The retired value that the spec has, or None."""
        value = found_at(spec, self.path)
        return value if not self.values or value in self.values else None

    def matters_in(self, spec: Any) -> bool:
        """Whether the spec has it, and would mean something else without it."""
        if (value := self.value_in(spec)) is None or value in self.harmless:
            return False
        return self.harmless_with is None or found_at(spec, self.harmless_with[0]) != self.harmless_with[1]

    def refusal(self, spec: Any) -> SpecError:
        """The error for a new job."""
        value = self.value_in(spec)
        reason = f"{value} is retired" if self.values else f"is retired (value {value!r:.60})"
        return SpecError(f"spec.{self.path}", reason, self.fix)

    def remove_from(self, spec: Spec) -> None:
        """Take it out of the spec, and convert what it meant."""
        parent, _, name = self.path.rpartition(".")
        section, matters = found_at(spec, parent), self.matters_in(spec)
        if isinstance(section, dict) and name in section and (not self.values or matters):
            value = section.pop(name)
            if matters and self.convert is not None:
                self.convert(spec, value)
