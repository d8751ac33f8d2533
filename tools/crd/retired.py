"""Retired fields and values in the CRD.

Stored jobs have them, often as defaults that nobody set. If the schema lacked them, the API server would prune them, or
refuse every update, including that of the status. So it keeps them, and only refuses to create a job with one.
"""

import json
import re
from collections.abc import Iterator

from gvm_api.migrations import table
from gvm_api.migrations.retired import Retired
from tools.crd.immutability import Validation
from tools.crd.structural import Schema, at


def keep_in(job: Schema) -> None:
    """Add them to the schema, without defaults."""
    for row, section, name in _rows(job):
        if not row.values:
            free = {"x-kubernetes-preserve-unknown-fields": True} if row.kind == "object" else {}
            section[name] = {"type": row.kind, "description": "Retired."} | free
        elif "enum" in section[name]:
            section[name]["enum"] = [*section[name]["enum"], *row.values]


def drop_from(job: Schema) -> None:
    """Undo `keep_in`, which leaves what a new job may have."""
    for row, section, name in _rows(job):
        if not row.values:
            del section[name]
        elif "enum" in section[name]:
            section[name]["enum"] = [value for value in section[name]["enum"] if value not in row.values]


def rules(job: Schema) -> Iterator[Validation]:
    """Rules for the whole job. Only one that is being created has no status."""
    for row, _, _ in _rows(job):
        field = f"self.spec.{row.path}"
        allowed = ["has(self.status)", f"!has({field})"]
        if row.values:
            allowed.append(f"!({field} in {list(row.values)})")
        allowed += [f"size(dyn({field})) == 0" if v == {} else f"{field} == {json.dumps(v)}" for v in row.harmless]
        if row.harmless_with:
            path, value = row.harmless_with
            allowed.append(f"has(self.spec.{path}) && self.spec.{path} == {value!r}")
        what = f"spec.{row.path} {', '.join(row.values)}".strip()
        yield Validation(" || ".join(allowed), f"{what} {'are' if len(row.values) > 1 else 'is'} retired; {row.fix}")


def excusing(holds: str, when: str, place: str) -> str:
    """A rule of the section at `place`, which a job passes if a field that it reads has a retired value.

    That goes without saying if `when`, the condition for refusing, demands one of today's values.
    """
    while (demands := re.sub(r"\([^()]*\)", "", when)) != when:  # negations and alternatives are in parentheses
        when = demands
    for row in table.RETIRED:
        field = f"self{f'spec.{row.path}'.removeprefix(place)}"
        if row.values and re.search(rf"{re.escape(field)}\b", holds) and f"{field} in [" not in demands:
            holds = f"{holds} || has({field}) && {field} in {list(row.values)}"
    return holds


def _rows(job: Schema) -> Iterator[tuple[Retired, Schema, str]]:
    """Each row with the properties of its section and its name there. Keys of free objects are left to the operator."""
    for row in table.RETIRED:
        parent, _, name = f"spec.{row.path}".rpartition(".")
        if "properties" in (section := at(job, parent)):
            yield row, section["properties"], name
