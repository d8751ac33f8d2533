"""Labels and annotations for everything that is created for a job."""

import re
from typing import Annotated

from pydantic import Field, field_validator

from gvm_api.base import SpecPart
from gvm_api.errors import SpecError

_NAME = r"[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?"
_KEY = re.compile(rf"([a-z0-9]([-.a-z0-9]{{0,251}}[a-z0-9])?/)?{_NAME}")
_RESERVED = ("gvm.rlhflow.dev/", "kueue.x-k8s.io/")


class CommonMetadataSpec(SpecPart):
    """Labels and annotations of all objects and pods that are created for the job, including its claim."""

    labels: dict[str, Annotated[str, Field(max_length=63, pattern=f"^({_NAME})?$")]] = Field(default={}, max_length=64)
    """Labels, e.g. {team: research}. The operator's own labels, and those of a podTemplate, take precedence."""

    annotations: dict[str, str] = Field(default={}, max_length=64)
    """Annotations. Those of a podTemplate take precedence."""

    @field_validator("labels", "annotations")
    @classmethod
    def _have_valid_keys(cls, entries: dict[str, str]) -> dict[str, str]:
        for key in entries:
            if not _KEY.fullmatch(key):
                raise SpecError("", f"key {key!r} is not valid in Kubernetes", "write e.g. team or example.com/team")
            if key.startswith(_RESERVED):
                raise SpecError("", f"key {key!r} has no place on a job's objects", "move it to the job's own metadata")
        return entries
