"""The operator's view of the cluster: jobs, their children and pods, kept up to date by watches and listings.

Objects are stored without the parts that are not used. An interrupted watch may miss a deletion, which the next
complete listing finds.
"""

from collections.abc import Collection, Iterable

from gvm_api import names
from gvm_api.base import Manifest
from gvm_api.spec import KIND
from gvm_operator.children.labels import (
    IMAGE_ANNOTATION,
    JOB_LABEL,
    MANAGED_BY,
    READER_ANNOTATION,
    SETTINGS_ANNOTATION,
    UID_LABEL,
)
from gvm_operator.decision.objects import attempt_of, job_uid_in

JobKey = tuple[str, str]
"""Namespace and name of a job."""
_ObjectKey = tuple[str, str]
"""Kind and name within a job's namespace."""

_SPEC_KEPT = {
    "Deployment": ("replicas",),
    "Job": ("completions", "suspend", "activeDeadlineSeconds", "ttlSecondsAfterFinished"),
    "NetworkPolicy": ("ingress",),
    "PersistentVolumeClaim": ("accessModes", "resources", "storageClassName"),
    "Pod": ("nodeName",),
    "Workload": ("priorityClassRef", "priority", "queueName", "active", "maximumExecutionTimeSeconds"),
}
_ANNOTATIONS_KEPT = (IMAGE_ANNOTATION, READER_ANNOTATION, SETTINGS_ANNOTATION)
_METADATA_DROPPED = ("managedFields", "annotations")


class Cache:
    """Objects by the job to which they belong. Not safe to use from several threads."""

    def __init__(self) -> None:
        self._objects: dict[JobKey, dict[_ObjectKey, Manifest]] = {}
        """Each job, with all that has its label."""
        self._deleted: dict[str, set[str]] = {}
        """UIDs by kind. The next listing may have begun before these objects were deleted, and still contain them."""

    def jobs(self) -> list[JobKey]:
        """All existing jobs."""
        return [key for key in self._objects if self.job(key)]

    def job(self, key: JobKey) -> Manifest | None:
        """One job as last seen."""
        return self._objects.get(key, {}).get((KIND, key[1]))

    def jobs_in(self, namespace: str) -> dict[str, Manifest]:
        """The jobs of a namespace, by name."""
        return {key[1]: job for key in self._objects if key[0] == namespace and (job := self.job(key))}

    def children(self, key: JobKey) -> list[Manifest]:
        """The job's objects, including pods, but without those of an earlier job with the same name."""
        job = self.job(key)
        uid = job["metadata"]["uid"] if job else ""
        labelled = [child for child in self._objects.get(key, {}).values() if child is not job]
        learners = [child["metadata"]["uid"] for child in labelled if child["kind"] == "Job" and _belongs(child, {uid})]
        return [child for child in labelled if _belongs(child, {uid, *learners})]  # a learner's Job owns the servers

    def store(self, manifest: Manifest) -> JobKey | None:
        """Store an existing object. Returns its job, or None if it has none or if something newer is known."""
        key = job_key(manifest)
        if key is None or manifest["metadata"]["uid"] in self._deleted.get(manifest["kind"], ()):
            return None
        cached = self._cached(key, manifest)
        if cached is not None and _version(cached) > _version(manifest):
            return None
        kept = manifest if manifest["kind"] == KIND else _trim_manifest(manifest)
        self._objects.setdefault(key, {})[_object_key(manifest)] = kept
        return key

    def remove(self, manifest: Manifest) -> JobKey | None:
        """Remove an object. Returns its job."""
        key = job_key(manifest)
        if key is None:
            return None
        self._deleted.setdefault(manifest["kind"], set()).add(manifest["metadata"]["uid"])
        cached = self._cached(key, manifest)
        if cached is not None and cached["metadata"]["uid"] != manifest["metadata"]["uid"]:
            return None  # a new object with the same name exists
        self._objects.get(key, {}).pop(_object_key(manifest), None)
        if not self._objects.get(key):
            self._objects.pop(key, None)
        return key

    def replace_all(
        self, kind: str, items: Iterable[Manifest], resource_version: int, *, unread: Collection[str] = ()
    ) -> set[JobKey]:
        """Replace all objects of a kind by a listing, except in namespaces that could not be read.

        Returns the jobs for which something changed.
        """
        listing = {(key, item["metadata"]["name"]): item for item in items if (key := job_key(item)) is not None}
        changed: set[JobKey] = set()
        for key, cached in self._of_kind(kind):
            is_listed = (key, cached["metadata"]["name"]) in listing or key[0] in unread
            if not is_listed and _version(cached) <= resource_version:
                self.remove(cached)
                changed.add(key)
        for (key, _), item in listing.items():
            before = self._cached(key, item)
            if (before is None or _version(before) < _version(item)) and self.store(item):
                changed.add(key)
        self._deleted.pop(kind, None)
        return changed

    def _of_kind(self, kind: str) -> list[tuple[JobKey, Manifest]]:
        return [(key, each) for key, known in self._objects.items() for each in known.values() if each["kind"] == kind]

    def _cached(self, key: JobKey, manifest: Manifest) -> Manifest | None:
        return self._objects.get(key, {}).get(_object_key(manifest))


def job_key(manifest: Manifest) -> JobKey | None:
    """The key of the object itself if it is a job, or else of the job that its label names."""
    metadata = manifest["metadata"]
    name = metadata["name"] if manifest["kind"] == KIND else (metadata.get("labels") or {}).get(JOB_LABEL)
    return (metadata["namespace"], name) if name else None


def _object_key(manifest: Manifest) -> _ObjectKey:
    return manifest["kind"], manifest["metadata"]["name"]


def _belongs(child: Manifest, owner_uids: Collection[str]) -> bool:
    owners = child["metadata"].get("ownerReferences") or []
    if child["kind"] == "Pod":  # owned by a ReplicaSet or a Job
        return True
    if not owners:  # a claim that outlives its job, or an object to adopt
        return child["kind"] == "PersistentVolumeClaim" or _is_generated(child)
    return any(owner.get("uid") in owner_uids for owner in owners)


def _is_generated(child: Manifest) -> bool:
    """Whether an object has the labels and the name that the operator gives, unlike a user's object for the job."""
    labels = child["metadata"]["labels"]
    job = labels[JOB_LABEL]
    generated_names = [names.config(job), names.defaults(job), names.workload(job)]
    generated_names += [names.child(job, role) for role in (*names.ROLES, names.MODEL_COPY)]
    generated_names.append(names.learner_attempt(job, attempt_of(child)))
    return MANAGED_BY.items() <= labels.items() and child["metadata"]["name"] in generated_names


def _version(manifest: Manifest) -> int:
    return int(manifest["metadata"].get("resourceVersion") or 0)


def _trim_manifest(manifest: Manifest) -> Manifest:
    kind = manifest["kind"]
    metadata = {key: value for key, value in manifest["metadata"].items() if key not in _METADATA_DROPPED}
    annotations = manifest["metadata"].get("annotations") or {}
    if kept := {key: annotations[key] for key in _ANNOTATIONS_KEPT if annotations.get(key)}:
        metadata["annotations"] = kept
    full_spec = manifest.get("spec") or {}
    spec = {key: full_spec[key] for key in _SPEC_KEPT.get(kind, ()) if key in full_spec}
    if kind == "Deployment" and "template" in full_spec:
        pods = full_spec["template"]["spec"]
        spec["template"] = {"spec": {key: pods[key] for key in ("containers", "affinity") if key in pods}}
    if kind == "Pod" and (
        claims := [volume for volume in full_spec.get("volumes") or () if "persistentVolumeClaim" in volume]
    ):
        spec["volumes"] = claims
    if uid := job_uid_in(manifest):
        spec.setdefault("template", {})["metadata"] = {"labels": {UID_LABEL: uid}}
    trimmed: Manifest = {"kind": kind, "metadata": metadata, "spec": spec, "status": manifest.get("status") or {}}
    return {**trimmed, "data": manifest["data"]} if kind == "ConfigMap" and "data" in manifest else trimmed
