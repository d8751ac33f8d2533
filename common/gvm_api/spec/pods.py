"""The settings that the pods of every role have, in Kubernetes' terms."""

import math
import re
from typing import Annotated, Any, Literal

from pydantic import AfterValidator, Field, field_validator

from gvm_api.base import SpecPart, rule
from gvm_api.errors import SpecError
from gvm_api.spec.affects import Pods
from gvm_api.spec.rules.hardware import POD, RESOURCES, limits_cover_requests
from gvm_api.spec.values import Name, first_duplicate, gpus_in

KubernetesObject = dict[str, Any]
"""A fragment of the Kubernetes API, passed on unchanged."""
_QUANTITY = r"\+?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+|[KMGTPE]i|[numkMGTPE])?"
_LONGEST_QUANTITY = 32


def _quantity(value: Any) -> Any:
    if isinstance(value, float) and 0 < value < math.inf:
        raise SpecError(
            "", f"{value} is not a quantity for the API server", f"write {round(value * 1000)}m, or put it in quotes"
        )
    text = str(value) if isinstance(value, int | str) and not isinstance(value, bool) else ""
    if len(text) > _LONGEST_QUANTITY or not re.fullmatch(_QUANTITY, text):
        raise SpecError("", f"{value!r} is not a quantity", "write e.g. 500m, 4 or 16Gi")
    return value


# For the schema only: `_quantity` checks the same and suggests a fix.
_AMOUNT = Field(json_schema_extra={"pattern": f"^{_QUANTITY}$", "maxLength": _LONGEST_QUANTITY})
Quantity = Annotated[str, AfterValidator(_quantity), _AMOUNT]
"""An amount in Kubernetes notation, e.g. 500m, 4 or 16Gi."""
_Whole = Annotated[int, Field(json_schema_extra={"minimum": 0})]
Quantities = Annotated[dict[str, Annotated[str, _AMOUNT] | _Whole], Field(max_length=32)]
"""Amounts by resource name."""


class ResourceClaimSpec(SpecPart):
    """One of podTemplate.spec.resourceClaims."""

    name: Name
    """Name of the claim in the pod."""

    request: Name | None = None
    """One request of the claim. Unset: everything the claim allocates."""


class ResourcesSpec(SpecPart):
    """Compute resources of the main container, as in Kubernetes."""

    rules = RESOURCES

    requests: Quantities = Field(default={})
    """Resources to reserve when scheduling, e.g. {cpu: 4, memory: 16Gi}."""

    limits: Quantities = Field(default={})
    """Most that the container may use, e.g. {nvidia.com/gpu: 1}. MIG slices such as nvidia.com/mig-3g.40gb count as
    GPUs."""

    claims: Annotated[tuple[ResourceClaimSpec, ...], Field(max_length=32)] = ()
    """Claims for GPUs under dynamic resource allocation; each counts as one GPU. Put claims for other devices into
    podTemplate."""

    @field_validator("requests", "limits", mode="before")
    @classmethod
    def _are_quantities(cls, quantities: Any) -> Any:
        for name, value in quantities.items() if isinstance(quantities, dict) else ():
            try:
                _quantity(value)
            except SpecError as error:
                raise SpecError("", f"{name} {error.reason}", error.fix) from None
        return quantities

    _limits_cover_requests = rule(limits_cover_requests)

    @property
    def num_gpus(self) -> int:
        """GPUs of one pod."""
        return sum(int(value) for value in gpus_in(self.limits).values()) + len(self.claims)

    @property
    def gpu_names(self) -> tuple[str, ...]:
        """Resource names of the GPUs that it limits, e.g. nvidia.com/gpu."""
        return tuple(gpus_in(self.limits))


def _text(entry: KubernetesObject, key: str) -> str:
    """The text that an entry has under a key; empty if there is none."""
    value = entry.get(key)
    return value if isinstance(value, str) else ""


def _refuse_duplicates(entries: tuple[KubernetesObject, ...], key: str) -> None:
    if value := first_duplicate([entry[key] for entry in entries]):
        raise SpecError("", f"{key} {value!r} is given twice", "remove one")


class PodSpec(SpecPart):
    """Settings of the pods, the same for every role."""

    rules = POD

    image: Pods[Annotated[str, Field(max_length=1024)] | None] = None
    """Container image. Unset: the operator's default for this role."""

    image_pull_policy: Pods[Literal["Always", "IfNotPresent", "Never"] | None] = None
    """When to pull the container image. Unset: Kubernetes' default."""

    image_pull_secrets: Pods[Annotated[tuple[KubernetesObject, ...], Field(max_length=16)]] = ()
    """Secrets for pulling container images, in addition to the operator's own."""

    resources: Pods[ResourcesSpec] = ResourcesSpec()
    """CPU, memory and GPUs of the main container."""

    env: Pods[Annotated[tuple[KubernetesObject, ...], Field(max_length=256)]] = ()
    """Environment variables, as in Kubernetes (name, and value or valueFrom)."""

    env_from: Pods[Annotated[tuple[KubernetesObject, ...], Field(max_length=64)]] = ()
    """Secrets or ConfigMaps whose keys become environment variables, e.g. a Hugging Face token."""

    node_selector: Pods[dict[str, Annotated[str, Field(max_length=63)]]] = Field(default={}, max_length=64)
    """Labels that a node must have."""

    tolerations: Pods[Annotated[tuple[KubernetesObject, ...], Field(max_length=64)]] = ()
    """Taints to tolerate, e.g. those of GPU or spot nodes."""

    affinity: Pods[KubernetesObject] = Field(default={})
    """Affinity rules, as in Kubernetes."""

    volumes: Pods[Annotated[tuple[KubernetesObject, ...], Field(max_length=64)]] = ()
    """Additional volumes of the pod."""

    volume_mounts: Pods[Annotated[tuple[KubernetesObject, ...], Field(max_length=64)]] = ()
    """Where the main container mounts the additional volumes."""

    security_context: Pods[KubernetesObject] = Field(default={})
    """Security context of the pod, merged over the default, which meets the restricted Pod Security Standard."""

    priority_class_name: Pods[Name | None] = None
    """Priority class of the pods. Unset: the cluster's default."""

    scheduler_name: Pods[Name | None] = None
    """Scheduler for the pods. Unset: the cluster's default."""

    max_unavailable: Pods[Annotated[int, Field(ge=0)] | None] = None
    """Pods that a voluntary disruption, such as draining a node, may stop at the same time. Unset: no
    PodDisruptionBudget is created."""

    pod_template: Pods[KubernetesObject] = Field(default={})
    """Anything else, as a pod template that is merged over the generated one. Containers are matched by name."""

    @field_validator("env")
    @classmethod
    def _has_names(cls, env: tuple[KubernetesObject, ...]) -> tuple[KubernetesObject, ...]:
        for index, entry in enumerate(env):
            name = _text(entry, "name")
            if not name:
                raise SpecError("", f"entry {index} has no name", "write - name: NAME, value: VALUE")
            if not isinstance(entry.get("value", ""), str):
                raise SpecError(
                    "", f"{name} has the value {entry['value']!r}, which is not a string", "write it in quotes"
                )
        _refuse_duplicates(env, "name")
        return env

    @field_validator("image_pull_secrets")
    @classmethod
    def _are_references(cls, secrets: tuple[KubernetesObject, ...]) -> tuple[KubernetesObject, ...]:
        for index, secret in enumerate(secrets):
            if set(secret) != {"name"} or not _text(secret, "name"):
                raise SpecError("", f"entry {index} is not a reference to a Secret", "write - name: SECRET")
        _refuse_duplicates(secrets, "name")
        return secrets

    @field_validator("volumes")
    @classmethod
    def _have_unique_names(cls, volumes: tuple[KubernetesObject, ...]) -> tuple[KubernetesObject, ...]:
        names = [_text(volume, "name") for volume in volumes]
        for index, name in enumerate(names):
            if not name:
                raise SpecError("", f"entry {index} has no name", "write - name: NAME and a volume source")
            if names.count(name) > 1:
                raise SpecError("", f"name {name!r} is already used", "choose another name for the volume")
        return volumes

    @field_validator("volume_mounts")
    @classmethod
    def _are_complete(cls, mounts: tuple[KubernetesObject, ...]) -> tuple[KubernetesObject, ...]:
        for index, mount in enumerate(mounts):
            if not _text(mount, "name") or not _text(mount, "mountPath"):
                raise SpecError("", f"entry {index} is incomplete", "write - name: VOLUME, mountPath: /PATH")
        _refuse_duplicates(mounts, "mountPath")
        return mounts

    @field_validator("pod_template")
    @classmethod
    def _is_a_template(cls, template: KubernetesObject) -> KubernetesObject:
        for key, value in template.items():
            if key not in ("metadata", "spec") or not isinstance(value, dict):
                raise SpecError(
                    "", f"key {key!r} is not part of a pod template", "write metadata: {...} or spec: {...}"
                )
        containers = template.get("spec", {}).get("containers", [])
        if not isinstance(containers, list) or not all(isinstance(c, dict) and "name" in c for c in containers):
            raise SpecError(
                "", "spec.containers: an entry has no name", "give the name of the container to change, e.g. learner"
            )
        return template
