"""Finds misspelt keys in the Kubernetes objects that a job embeds. Pure.

The API server would drop them from the pods without an error, and a volume that loses its only source becomes an
emptyDir. The known keys are those of the Kubernetes client's models.
"""

import difflib
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from typing import Any

from gvm_api import names
from gvm_api.errors import InvalidJobError, SpecError
from gvm_api.load import one_line
from gvm_api.spec import GVMTrainingJob

Location = tuple[str | int, ...]

POD_FIELDS = {
    "env": "V1EnvVar",
    "envFrom": "V1EnvFromSource",
    "tolerations": "V1Toleration",
    "affinity": "V1Affinity",
    "volumes": "V1Volume",
    "volumeMounts": "V1VolumeMount",
    "securityContext": "V1PodSecurityContext",
    "podTemplate": "V1PodTemplateSpec",
    "resources": "V1ResourceRequirements",
}
"""The fields of a role that hold Kubernetes objects, and the client's model of each object."""
_SECTIONS = {
    **dict.fromkeys(names.ROLES, POD_FIELDS),
    "storage": {"volume": "V1Volume"},
    "code": {"volume": "V1Volume"},
}
_RESOURCES = ("cpu", "memory", "ephemeral-storage")
_GPU = "nvidia.com/gpu"
_LIKE_GPU = re.compile(r"(.+)/g[pus]{1,3}", re.IGNORECASE)
"""Matches gpu, gpus and gup, but none of the real resources vgpu, gpumem and gpu.shared."""
_MODEL = re.compile(r"(?:List\[)?(\w*V1\w+)\]?")


@dataclass(frozen=True, slots=True)
class UnknownKey:
    """A key that Kubernetes does not know, such as ("spec", "learner", "volumes", 0, "claimName")."""

    location: Location
    fix: str

    @property
    def field(self) -> str:
        """The location as in messages."""
        path = "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in self.location)
        return one_line(path.removeprefix("."), 200)

    @property
    def error(self) -> SpecError:
        """The reason to refuse the job."""
        return SpecError(self.field, "unknown field", self.fix)


def unknown_keys(job: GVMTrainingJob) -> list[UnknownKey]:
    """The unknown keys in the job's spec."""
    spec = job.spec.model_dump(mode="json", include=set(_SECTIONS), exclude_defaults=True)
    sections = ((name, spec.get(name) or {}, models) for name, models in _SECTIONS.items())
    return [key for name, section, models in sections for key in unknown_keys_in(section, models, ("spec", name))]


def unknown_keys_in(section: Mapping[str, Any], models: Mapping[str, str], location: Location) -> Iterator[UnknownKey]:
    """The unknown keys in those fields of a section for which `models` names a model of the client."""
    for field, model in models.items():
        yield from _search(section.get(field), model, (*location, field))


def refuse_unknown_keys(job: GVMTrainingJob) -> None:
    """Raise InvalidJobError if the job has unknown keys in its metadata or its spec."""
    in_metadata = _search(job.metadata.model_extra, "V1ObjectMeta", ("metadata",))
    if keys := [*in_metadata, *unknown_keys(job)]:
        raise InvalidJobError([key.error.problem for key in keys])


def _search(value: Any, model: str, location: Location) -> Iterator[UnknownKey]:
    """The unknown keys in a value. Values of the wrong type are skipped, because the API server refuses them."""
    if isinstance(value, list):
        for index, entry in enumerate(value):
            yield from _search(entry, model, (*location, index))
    elif isinstance(value, dict):
        for key, inner in value.items():
            fields = _fields(model)
            if key not in fields:
                yield UnknownKey((*location, key), _suggestion(key, fields))
            elif inner_model := fields[key]:
                yield from _search(inner, inner_model, (*location, key))
            elif model == "V1ResourceRequirements" and isinstance(inner, dict):
                yield from _unknown_resources(inner, (*location, key))


def _unknown_resources(amounts: Collection[str], location: Location) -> Iterator[UnknownKey]:
    for name in amounts:
        if name not in _RESOURCES and "/" not in name and not name.startswith("hugepages-"):
            yield UnknownKey((*location, name), _suggestion(name, dict.fromkeys((*_RESOURCES, _GPU), "")))
        elif _is_misspelt_gpu(name):
            yield UnknownKey((*location, name), f"did you mean {_GPU!r}?")


def _is_misspelt_gpu(name: str) -> bool:
    parts = _LIKE_GPU.fullmatch(name)
    if parts is None or name == _GPU:
        return False
    return bool(difflib.get_close_matches(parts[1].lower(), ["nvidia.com"], cutoff=0.75))


@cache
def _fields(model: str) -> dict[str, str]:
    """The keys of one of the client's models, each with the model of its value, or "" if that has none."""
    from kubernetes import client  # slow to import, and most jobs embed nothing

    definition = getattr(client, model)
    matches = {key: _MODEL.fullmatch(definition.openapi_types[name]) for name, key in definition.attribute_map.items()}
    return {key: match[1] if match else "" for key, match in matches.items()}


def _suggestion(key: str, fields: Mapping[str, str]) -> str:
    if parents := [name for name, model in fields.items() if model and key in _fields(model)]:
        return f"move it into {' or '.join(parents)}" if len(parents) <= 3 else "move it into the field that it is for"
    by_lower_case = {name.lower(): name for name in fields}
    if close := difflib.get_close_matches(key.lower(), by_lower_case, n=1):
        return f"did you mean {by_lower_case[close[0]]!r}?"
    return one_line(f"remove it, or use one of: {', '.join(sorted(fields))}", 300)
