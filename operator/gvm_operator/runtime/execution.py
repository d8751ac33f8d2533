"""Carries out a decision about a job, and writes its status. Blocking, and independent of the cache."""

import logging
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from typing import Any

from gvm_api.base import Manifest
from gvm_api.spec import KIND
from gvm_api.status import TERMINAL, JobStatus
from gvm_operator.children.manifests import WORKLOADS
from gvm_operator.clients.cluster import Cluster, ClusterError
from gvm_operator.decision import events, job_status
from gvm_operator.decision.actions import Action, Adopt, Create, Delete, Patch, ReconcileResult, Refusal, makes_pods
from gvm_operator.decision.adoption import owner_reference
from gvm_operator.decision.objects import job_uid_in
from gvm_operator.decision.observed import Observed

logger = logging.getLogger(__name__)

Saw = Callable[[Manifest], object]
"""Called with every object that the API server returns."""


def carry_out(
    cluster: Cluster, observed: Observed, decision: ReconcileResult, saw: Saw, unknown_kinds: Collection[str] = ()
) -> tuple[JobStatus, ActionResults]:
    """Execute the decision, as `Executor.perform` does, and write the status. Returns the outcomes of both.

    Raises:
        ClusterError: the status cannot be written, e.g. (409) because the job has changed since.
    """
    if decision.status.phase in TERMINAL:  # first, so that the end is recorded even if cleaning up fails
        _write_status(cluster, observed, decision.status, saw)
    done = Executor(cluster, observed.job).perform(decision.actions, unknown_kinds)
    for manifest in done.seen:
        saw(manifest)
    for refusal in done.refusals:
        logger.warning("%s: %s", _name(observed), refusal.message)
    status = job_status.with_refusals(observed, decision.status, done.refusals)
    if status.phase not in TERMINAL:
        _write_status(cluster, observed, status, saw)
    return status, done


def _write_status(cluster: Cluster, observed: Observed, status: JobStatus, saw: Saw) -> None:
    job = observed.job
    if status == observed.status:
        return
    try:
        written = cluster.patch_status(job, status_patch(status))
    except ClusterError as error:
        if error.code == 404:
            return  # deleted; the watch reports it
        if error.code == 409:  # changed; the next pass decides again
            saw({**cluster.get(KIND, job["metadata"]["namespace"], observed.name), "kind": KIND})
        raise
    saw({**written, "kind": KIND})
    for event in events.transitions(observed.status, status):
        try:
            cluster.record(events.manifest(event, job, observed.now))
        except ClusterError as error:  # events are only for people
            logger.warning("%s: the event %s was not recorded: %s", _name(observed), event.reason, error)
        logger.info("%s: %s: %s", _name(observed), event.reason, event.message)


def _name(observed: Observed) -> str:
    return f"{observed.job['metadata']['namespace']}/{observed.name}"


@dataclass(kw_only=True, slots=True)
class ActionResults:
    """Results of executed actions."""

    seen: list[Manifest] = field(default_factory=list)
    """The objects as returned by the API server."""
    refusals: list[Refusal] = field(default_factory=list)
    error: ClusterError | None = None
    """The last failure that was not the request's fault, e.g. of a webhook that is down."""


class Executor:
    """Executes the actions of one job."""

    def __init__(self, cluster: Cluster, job: Manifest) -> None:
        self._cluster = cluster
        self._job = job
        self._namespace: str = job["metadata"]["namespace"]

    def perform(self, actions: Iterable[Action], unknown_kinds: Collection[str] = ()) -> ActionResults:
        """Execute all actions in order. A rejected one does not stop the rest, but pods are only created once all
        that they need exists, because they would otherwise hold GPUs for nothing.

        A job goes without objects of the `unknown_kinds`, which this API server does not serve.
        """
        done, lacks_dependency = ActionResults(), False
        for action in actions:
            created_kind = action.manifest["kind"] if isinstance(action, Create) else ""
            if created_kind in unknown_kinds or (lacks_dependency and makes_pods(action)):
                continue
            try:
                if (seen := self._perform(action)) is not None:
                    done.seen.append(seen)
            except ClusterError as error:
                is_for_good = error.code in (400, 422)
                lacks_dependency |= bool(created_kind) and (created_kind not in WORKLOADS or is_for_good)
                lacks_dependency |= isinstance(action, Patch) and action.kind in ("ConfigMap", "NetworkPolicy")
                done.refusals.append(Refusal(action=action, cause=str(error)))
                if not error.is_refusal:
                    done.error = error
                if error.code in (0, 429):  # more requests would only add to the server's load, and wait as long
                    break
                if isinstance(action, Adopt) and error.code in (404, 409):  # the job is going; leave its objects
                    break
        return done

    def _perform(self, action: Action) -> Manifest | None:
        match action:
            case Create(manifest=manifest):
                return self._create(manifest)
            case Patch():
                return self._patch(action)
            case Adopt():
                return self._adopt(action)
            case Delete(kind=kind, name=name, uid=uid, force=force):
                if force:
                    logger.warning("%s/%s: its node is lost, so it is force-deleted", self._namespace, name)
                self._cluster.delete(kind, self._namespace, name, uid=uid, force=force)
        return None

    def _adopt(self, orphan: Adopt) -> Manifest | None:
        # The cache may not show yet that the job is being deleted with --cascade=orphan.
        job = self._cluster.get(KIND, self._namespace, self._job["metadata"]["name"])["metadata"]
        if job["uid"] != self._job["metadata"]["uid"] or "deletionTimestamp" in job:
            raise ClusterError(409, "Conflict", "the job is being deleted")
        change = {"metadata": {"resourceVersion": orphan.version, "ownerReferences": [owner_reference(self._job)]}}
        return self._patch(Patch(kind=orphan.kind, name=orphan.name, change=change))

    def _patch(self, patch: Patch) -> Manifest | None:
        try:
            patched = self._cluster.patch(
                patch.kind, self._namespace, patch.name, patch.change, subresource=patch.subresource
            )
        except ClusterError as error:
            if error.code not in (404, 409):
                raise
            return None  # just deleted or changed; the watch reports it, and the next pass handles it
        return {**patched, "kind": patch.kind}

    def _create(self, manifest: Manifest) -> Manifest | None:
        kind, name = manifest["kind"], manifest["metadata"]["name"]
        try:
            created = self._cluster.create(manifest)
        except ClusterError as error:
            if error.code != 409 or error.reason != "AlreadyExists":
                raise
            if kind == "Secret":  # cannot be read, but a job's token is always the same
                return None
            created = self._get_if_ours(kind, name, error) or self._cluster.create(manifest)
        return None if kind == "Secret" else {**created, "kind": kind}

    def _get_if_ours(self, kind: str, name: str, error: ClusterError) -> Manifest | None:
        """The existing object with that name if it belongs to this job. Another operator may have created it."""
        if (existing := self._cluster.find(kind, self._namespace, name)) is None:
            return None  # it belonged to an earlier job, and has just been deleted
        owners = existing["metadata"].get("ownerReferences") or []
        if self._job["metadata"]["uid"] in (*(owner.get("uid") for owner in owners), job_uid_in(existing)):
            return existing
        if kind == "PersistentVolumeClaim" and not owners:  # an earlier job left it to be kept
            return existing
        if "deletionTimestamp" in existing["metadata"]:
            raise ClusterError(409, "NotOurs", "that of an earlier job is still being deleted") from error
        message = "exists and does not belong to this job; delete it, unless a job of the same name is being deleted"
        raise ClusterError(409, "NotOurs", message) from error


def status_patch(status: JobStatus) -> Manifest:
    """The status as a merge patch. Fields that are None or empty are removed, and lists are replaced as a whole.

    Empty strings are never sent, because old API servers treat them as null in a patch and reject them.
    """
    absent = {field.alias or name: None for name, field in JobStatus.model_fields.items()}
    return absent | {key: _patch(value) for key, value in status.model_dump(mode="json").items()}


def _patch(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _patch(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [_without_empty(element) if isinstance(element, dict) else element for element in value]
    return None if value == "" else value


def _without_empty(entry: Manifest) -> Manifest:
    return {key: value for key, value in entry.items() if value not in (None, "")}
