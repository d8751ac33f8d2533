"""Other values for the fields of a job, with which the plan tries it. Pure."""

from copy import deepcopy
from functools import cache, reduce
from typing import Any

from pydantic import BaseModel
from pydantic.alias_generators import to_snake

from gvm_api.job_file.changes import as_in_job

Fields = dict[str, Any]
"""Values of a job by their path below spec, e.g. learner.zeroStage."""

_attribute = cache(to_snake)


def with_fields[Part: BaseModel](part: Part, fields: Fields) -> Part:
    """A copy with other values. It is not validated, which would take too long for thousands of candidates."""
    changes: dict[str, Any] = {}
    sections: dict[str, Fields] = {}
    for path, value in fields.items():
        name, _, rest = path.partition(".")
        if rest:
            sections.setdefault(_attribute(name), {})[rest] = value
        else:
            changes[_attribute(name)] = value
    changes |= {name: with_fields(getattr(part, name), inner) for name, inner in sections.items()}
    return part.model_copy(update=changes)


def with_entries(written: dict[str, Any], fields: Fields) -> dict[str, Any]:
    """The same for a spec as a file has it, which can then be validated."""
    written = deepcopy(written)
    for path, value in deepcopy(fields).items():
        *sections, name = path.split(".")
        reduce(lambda section, key: section.setdefault(key, {}), sections, written)[name] = value
    return written


def as_advice(fields: Fields) -> str:
    """For example: set learner.zeroStage: 3."""
    return "set " + " and ".join(f"{field}: {as_in_job(value, quotes=False)}" for field, value in fields.items())
