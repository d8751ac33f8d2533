"""Finds the keys of a job's manifest that the API server has dropped, because its definition lacks them. Pure.

Argo CD and `kubectl apply --validate=warn` let that happen. Both leave the whole manifest in an annotation.
"""

from collections.abc import Iterator
from itertools import chain, islice
from typing import Any

from pydantic import BaseModel

from gvm_api import limits
from gvm_api.base import section_of
from gvm_api.errors import SpecProblem
from gvm_api.load import suggestion
from gvm_api.migrations.table import RETIRED
from gvm_api.spec import GVMTrainingJob
from gvm_operator.children.unknown_keys import Location, UnknownKey, unknown_keys_in
from gvm_operator.decision.observed import Manifest

_LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
_ONLY_IN_THE_DEFINITION = {("spec", "runPolicy", "suspend"), *(("spec", *row.path.split(".")) for row in RETIRED)}
"""An alias and the retired fields, which the API server keeps although the models lack them."""
_MAX_KEYS = 20


def last_applied(job: Manifest) -> Manifest:
    """The job as `kubectl apply` sent it, without defaults. Empty if it was created in another way."""
    try:
        applied = limits.parse_json(job["metadata"]["annotations"][_LAST_APPLIED])
    except LookupError, TypeError, ValueError:
        return {}
    return applied if isinstance(applied, dict) and isinstance(applied.get("spec"), dict) else {}


def dropped_keys(job: Manifest) -> list[UnknownKey]:
    """The unknown keys in the applied manifest of a valid job, each with the nearest known field."""
    applied = last_applied(job)
    in_models = (UnknownKey(place, suggestion(GVMTrainingJob, place)) for place in unknown_locations(applied))
    in_metadata = unknown_keys_in(applied, {"metadata": "V1ObjectMeta"}, ())
    return list(islice(chain(in_models, in_metadata), _MAX_KEYS))


def problem(key: UnknownKey) -> SpecProblem:
    """The problem of a dropped key. Whether it is misspelt or of a later release cannot be known."""
    return SpecProblem(key.field, "unknown field, which the API server has dropped", key.fix)


def unknown_locations(
    value: Any, model: type[BaseModel] = GVMTrainingJob, location: Location = ()
) -> Iterator[Location]:
    """The keys in a manifest, or in the section at `location`, for which the models have no field."""
    if isinstance(value, list):
        for index, entry in enumerate(value):
            yield from unknown_locations(entry, model, (*location, index))
    elif isinstance(value, dict) and model.model_config.get("extra") == "forbid":
        fields = {field.alias: field for field in model.model_fields.values()}
        for key, inner in value.items():
            place = (*location, str(key))
            if key not in fields and place not in _ONLY_IN_THE_DEFINITION:
                yield place
            elif key in fields and (section := section_of(fields[key])):
                yield from unknown_locations(inner, section, place)
