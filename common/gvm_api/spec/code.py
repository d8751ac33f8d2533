"""The user's own files: rewards, tools, agents and small data sets."""

from typing import Annotated

from pydantic import Field

from gvm_api.base import SpecPart
from gvm_api.spec.pods import KubernetesObject
from gvm_api.spec.rules.hardware import CODE
from gvm_api.spec.values import Location

_OBJECT_NAME = Field(max_length=253, pattern=r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$")


class CodeSpec(SpecPart):
    """A folder with your own files, and where the learner's pods find it. Packages that they import must be in the
    container image."""

    rules = CODE

    path: Location = "."
    """The folder on your machine, relative to where you call `gvm run`. Modules are imported from it. In a cluster,
    configMap or volume takes its place, also in the paths of data sets."""

    config_map: Annotated[str, _OBJECT_NAME] | None = None
    """A ConfigMap with the folder's files, from `kubectl create configmap NAME --from-file=PATH`. It holds up to 1 MiB,
    and no subfolders. `gvm run` ignores it."""

    volume: dict[str, KubernetesObject] = Field(default={}, max_length=1)
    """A volume with the folder's content, for more than a ConfigMap holds, e.g. {persistentVolumeClaim: {claimName:
    task}}. `gvm run` ignores it."""
