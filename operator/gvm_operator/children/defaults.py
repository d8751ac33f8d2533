"""The settings that an administrator gives all jobs, and how they are merged under a job's own. Pure."""

import copy
import re
from collections.abc import Callable, Sequence
from typing import Any, Literal, Self

from pydantic import Field, ValidationError, model_validator

from gvm_api import names
from gvm_api.base import Contract, Manifest
from gvm_api.errors import SpecError
from gvm_api.load import spec_error
from gvm_api.paths import is_stated, with_value
from gvm_api.spec import GVMTrainingJob, JobSpec, PodSpec
from gvm_operator.children.labels import job_object
from gvm_operator.children.merge import item_key
from gvm_operator.children.unknown_keys import POD_FIELDS, unknown_keys_in

Entries = tuple[Manifest, ...]
Key = Callable[[Manifest], object]

_FILE_NAME = "defaults.json"


class JobDefaults(Contract):
    """The chart's `jobDefaults`. The fields for pods apply to all three roles, and mean the same as in a job."""

    tolerations: tuple[Manifest, ...] = ()
    node_selector: dict[str, str] = Field(default={})
    service_account_name: str = ""
    env: tuple[Manifest, ...] = ()
    env_from: tuple[Manifest, ...] = ()
    volumes: tuple[Manifest, ...] = ()
    volume_mounts: tuple[Manifest, ...] = ()
    storage_class_name: str = ""
    access_modes: tuple[Literal["ReadWriteOnce", "ReadWriteMany"], ...] = Field(default=(), max_length=2)

    @model_validator(mode="after")
    def _is_valid_in_a_job(self) -> Self:
        for_pods = self.model_dump(mode="json", exclude={"service_account_name", "storage_class_name", "access_modes"})
        try:
            PodSpec.model_validate(for_pods)
        except ValidationError as error:
            raise spec_error(PodSpec, error.errors()[0]) from error
        for key in unknown_keys_in(for_pods, POD_FIELDS, ()):
            raise key.error
        volumes = {volume["name"] for volume in self.volumes}
        for name in (mount["name"] for mount in self.volume_mounts):
            if name not in volumes:
                raise SpecError("volumeMounts", f"there is no volume {name!r}", "add it to volumes")
        return self

    def applied_to(self, job: GVMTrainingJob) -> GVMTrainingJob:
        """The job with these defaults wherever it has no setting of its own."""
        sections = {role: self._applied_to_role(role, job.spec) for role in names.ROLES}
        storage = with_default_access_modes(job, self.access_modes).spec.storage
        if self.storage_class_name and storage.storage_class_name is None:
            storage = storage.model_copy(update={"storage_class_name": self.storage_class_name})
        return job.model_copy(update={"spec": job.spec.model_copy(update={**sections, "storage": storage})})

    def _applied_to_role(self, name: str, spec: JobSpec) -> PodSpec:
        role: PodSpec = getattr(spec, name)
        volumes, mounts = self.volumes, self.volume_mounts
        if name == names.LEARNER and spec.rollout.colocate:  # its pod gets the servers' volumes too
            volumes = _not_replaced(volumes, spec.rollout.volumes)
            mounts = _not_replaced(mounts, spec.rollout.volume_mounts)
        merged = {
            "tolerations": _merge_entries(self.tolerations, role.tolerations, _taint),
            "node_selector": {**self.node_selector, **role.node_selector},
            "env": _merge_env(self.env, role.env),
            "env_from": (*self.env_from, *role.env_from),  # the last source of a variable wins
            "volumes": _merge_entries(volumes, role.volumes),
            "volume_mounts": _merge_entries(mounts, role.volume_mounts),
            "pod_template": self._applied_to_template(role.pod_template, "vllm" if name == names.ROLLOUT else name),
        }
        return role.model_copy(update=merged)

    def _applied_to_template(self, template: Manifest, container_name: str) -> Manifest:
        """A pod template with the defaults added to its lists of unnamed items, which replace those of the role."""
        template = copy.deepcopy(template)
        pod = template.get("spec", {})
        if self.service_account_name and not (pod.get("serviceAccountName") or pod.get("serviceAccount")):
            pod["serviceAccountName"] = self.service_account_name
        if self.tolerations and _are_objects(pod.get("tolerations")):
            pod["tolerations"] = list(_merge_entries(self.tolerations, pod["tolerations"], _taint))
        for container in pod["containers"] if _are_objects(pod.get("containers")) else ():
            if container.get("name") == container_name and _are_objects(container.get("envFrom")):
                container["envFrom"] = [*self.env_from, *container["envFrom"]]
        return {**template, "spec": pod} if pod else template


def with_default_access_modes(job: GVMTrainingJob, modes: Sequence[str]) -> GVMTrainingJob:
    """The job with these access modes, unless it has chosen its own or needs no claim."""
    has_chosen = job.spec.storage.volume or is_stated(job, "spec.storage.accessModes")
    return with_access_modes(job, modes) if modes and not has_chosen else job


def with_access_modes(job: GVMTrainingJob, modes: Sequence[str]) -> GVMTrainingJob:
    """The job with these access modes."""
    return with_value(job, "spec.storage.accessModes", tuple(dict.fromkeys(modes)))


def _merge_env(defaults: Entries, own: Entries) -> Entries:
    """A job's variable takes the place of the default, because Kubernetes only expands $(NAME) of earlier ones."""
    default_names = {entry["name"] for entry in defaults}
    if not any(entry["name"] in default_names for entry in own):
        return (*defaults, *own)
    pending, merged = list(_merge_entries(defaults, own)), []

    def place(name: str) -> None:
        entries = [entry for entry in pending if entry["name"] == name]
        pending[:] = [entry for entry in pending if entry["name"] != name]
        for entry in entries:
            for needed in re.findall(r"\$\(([^)]+)\)", entry.get("value") or ""):
                place(needed)
            merged.append(entry)

    for entry in (*defaults, *own):
        place(entry["name"])
    return tuple(merged)


def _are_objects(value: Any) -> bool:
    return isinstance(value, list) and all(isinstance(item, dict) for item in value)


def _taint(toleration: Manifest) -> object:
    return toleration.get("key"), toleration.get("effect")


def _not_replaced(defaults: Sequence[Manifest], entries: Sequence[Manifest], key: Key = item_key) -> Entries:
    """The defaults that no entry replaces by having the same key."""
    replaced = [key(entry) for entry in entries]
    return tuple(default for default in defaults if key(default) not in replaced)


def _merge_entries(defaults: Sequence[Manifest], entries: Sequence[Manifest], key: Key = item_key) -> Entries:
    return (*_not_replaced(defaults, entries, key), *entries)


def config_map(job: GVMTrainingJob, defaults: JobDefaults) -> Manifest:
    """The ConfigMap that records a job's defaults, for its later pods and for those that `gvm` starts."""
    data = {_FILE_NAME: defaults.model_dump_json(exclude_defaults=True)}
    return job_object(job, "v1", "ConfigMap", "config", name=names.defaults(job.metadata.name), data=data)


def recorded_in(config: Manifest | None) -> JobDefaults:
    """The defaults in a job's `config_map`. A job without one has none.

    Raises:
        ValueError: somebody has edited it, and it is no longer valid.
    """
    text = ((config or {}).get("data") or {}).get(_FILE_NAME)
    return JobDefaults.model_validate_json(text or "{}", extra="ignore")
