"""Which defaults the API server fills in: hardly any, because they could not be told from a job's own choices.

It needs the number of servers for `kubectl scale`. Its rules also read `suspend`, and the sections, lists and maps for
which empty means the same as unset. For any other field, they use a stand-in while it is unset.
"""

import json
from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any

from pydantic import BaseModel

from gvm_api.base import section_of
from gvm_api.job_file.changes import ON_RESUME
from gvm_api.spec import JobSpec
from gvm_api.spec.affects import Affects, declared_effect
from tools.crd.structural import Schema, at, structural

NEEDED = ("spec.rollout.replicas", "spec.suspend")


@cache
def of_the_models() -> Schema:
    """The schema of a job with the fields and defaults of the models. It is shared, so do not change it."""
    return {"properties": {"spec": structural(JobSpec.model_json_schema())}}


@cache
def stand_ins() -> Mapping[str, Any]:
    """The default that a field has in its section, by its path, if the API server does not fill it in."""
    return dict(_stand_ins(JobSpec, "spec", None))


def _stand_ins(model: type[BaseModel], section: str, inherited: Affects | None) -> Iterator[tuple[str, Any]]:
    for field in model.model_fields.values():
        path, affects = f"{section}.{field.alias}", inherited or declared_effect(field)
        node = at(of_the_models(), path)
        if node["type"] == "object" and (inner := section_of(field)):
            yield from _stand_ins(inner, path, affects)
        elif "default" in node and path not in NEEDED:
            means_none = node["default"] in ([], {}) and affects is not None and affects <= ON_RESUME
            if not means_none:
                yield path, node["default"]


def remove_from(job: Schema) -> None:
    """Take out the defaults that have stand-ins, also from the defaults of the sections around them."""
    for path in stand_ins():
        del at(job, path)["default"]
    _complete_sections(at(job, "spec"))


def _complete_sections(node: Schema) -> None:
    fields = node.get("properties", {})
    for field in fields.values():
        _complete_sections(field)
    if fields and "default" in node:
        node["default"] = {name: field["default"] for name, field in fields.items() if "default" in field}


def or_else(field: str, path: str, default: object) -> str:
    """CEL for the value of `field`, such as self.seed, or for `default` while it is unset. `path` gives its type."""
    node = at(of_the_models(), path)
    literal = repr(default) if isinstance(default, str) else json.dumps(default)
    if node["type"] == "number" and isinstance(default, int):
        literal = repr(float(default))
    is_free = node.get("x-kubernetes-preserve-unknown-fields")  # CEL has no literal of that type
    return f"(has({field}) ? {f'dyn({field})' if is_free else field} : {literal})"
