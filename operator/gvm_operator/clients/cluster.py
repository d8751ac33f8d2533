"""Requests to the Kubernetes API, through the official client's transport.

Objects are dictionaries, because the client's typed models drop fields that they do not know. Every request has a
timeout, is counted, and is retried a few times if that is safe.
"""

import json
import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from typing import Any

import urllib3
from kubernetes import client

from gvm_api.base import Manifest as Manifest
from gvm_api.spec import API_VERSION, KIND
from gvm_operator.children.labels import JOB_LABEL
from gvm_operator.clients.connection import Connection
from gvm_operator.clients.kubeconfig import current_context, service_account
from gvm_operator.clients.login import PluginError

logger = logging.getLogger(__name__)

OnRequest = Callable[[str, str, int], None]
"""Called after each request with verb, resource and HTTP code (0 for none)."""

RESOURCES = {
    KIND: (API_VERSION, "gvmtrainingjobs"),
    "ConfigMap": ("v1", "configmaps"),
    "Secret": ("v1", "secrets"),
    "Service": ("v1", "services"),
    "PersistentVolumeClaim": ("v1", "persistentvolumeclaims"),
    "Pod": ("v1", "pods"),
    "Node": ("v1", "nodes"),
    "Event": ("v1", "events"),
    "Deployment": ("apps/v1", "deployments"),
    "Job": ("batch/v1", "jobs"),
    "NetworkPolicy": ("networking.k8s.io/v1", "networkpolicies"),
    "PodDisruptionBudget": ("policy/v1", "poddisruptionbudgets"),
    "PriorityClass": ("scheduling.k8s.io/v1", "priorityclasses"),
    "Workload": ("kueue.x-k8s.io/v1beta2", "workloads"),
    "ResourceFlavor": ("kueue.x-k8s.io/v1beta2", "resourceflavors"),
    "WorkloadPriorityClass": ("kueue.x-k8s.io/v1beta2", "workloadpriorityclasses"),
}
"""The API version and the plural of each kind."""
CHILD_KINDS = (
    "ConfigMap",
    "Service",
    "PersistentVolumeClaim",
    "Pod",
    "Deployment",
    "Job",
    "NetworkPolicy",
    "PodDisruptionBudget",
)
"""Kinds that the operator reads, in addition to Workloads if it supports Kueue. Secrets are not included."""

_CONNECT_SECONDS, _READ_SECONDS = 5.0, 30.0
_PAGE = 500
_METHODS = {"get": "GET", "list": "GET", "create": "POST", "patch": "PATCH", "delete": "DELETE"}
_RETRIES = urllib3.Retry(
    total=4,
    connect=4,
    read=2,
    backoff_factor=0.25,
    status_forcelist=(429, 502, 503, 504),
    allowed_methods=None,  # repeated creations fail with 409, and repeated merge patches change nothing
    raise_on_status=False,
)


class ClusterError(RuntimeError):
    """The API server did not fulfil a request. `code` is the HTTP status, or 0 if it did not respond."""

    def __init__(self, code: int, reason: str, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.reason = reason

    @property
    def is_refusal(self) -> bool:
        """Whether the request is at fault, and not an API server that is down or overloaded."""
        return 400 <= self.code < 500 and self.code != 429

    @property
    def is_unknown_kind(self) -> bool:
        """Whether the API server has no such kind. A missing object or namespace is named in JSON instead."""
        return self.code == 404 and self.reason == "NotJson"


@dataclass(frozen=True, kw_only=True, slots=True)
class Listing:
    """All objects of a kind at a resource version."""

    items: list[Manifest]
    resource_version: int
    unread: frozenset[str] = frozenset()
    """Namespaces that the operator may not read, because they were deleted with its permissions."""


def connect() -> Connection:
    """The operator's connection: with the pod's service account, or outside a cluster like kubectl.

    Raises:
        ValueError: there is neither an account nor a valid kubeconfig.
    """
    return Connection(service_account() or current_context(), _RETRIES)


def connect_as_user() -> Connection:
    """A connection to `current_context`, whose errors it raises. It gives up soon, because a user is waiting."""
    return Connection(current_context(), _RETRIES.new(total=1, connect=1, read=1))


class Cluster:
    """Requests to one API server. Each raises ClusterError if it is not fulfilled.

    `namespaces` are those to list; empty for all.
    """

    def __init__(
        self, api: client.ApiClient, *, namespaces: Sequence[str] = (), on_request: OnRequest = lambda *_: None
    ) -> None:
        self._api = api
        self._namespaces = tuple(namespaces)
        self._on_request = on_request

    def list(self, kind: str, selector: str = "") -> Listing:
        """All objects of a kind that belong to jobs, or the jobs themselves, perhaps only those of a label selector.

        Raises:
            ClusterError: the API server rejects the request for all namespaces, or does not know the kind (404).
        """
        pages: dict[str, Listing] = {}
        forbidden: dict[str, ClusterError] = {}
        for namespace in self._namespaces or [""]:
            try:
                pages[namespace] = self._list(kind, namespace, selector)
            except ClusterError as error:
                if error.code != 403:
                    raise
                forbidden[namespace] = error
        if not pages:
            raise next(iter(forbidden.values()))
        return Listing(
            items=[item for page in pages.values() for item in page.items],
            resource_version=min(page.resource_version for page in pages.values()),
            unread=frozenset(forbidden),
        )

    def readable_namespaces(self) -> tuple[str, ...]:
        """The configured namespaces that the operator may read, or all of them if the API server cannot be asked."""
        try:
            unread = self.list(KIND).unread
        except ClusterError as error:
            logger.warning("the namespaces to watch cannot be checked: %s", error)
            return self._namespaces
        return tuple(namespace for namespace in self._namespaces if namespace not in unread)

    def _list(self, kind: str, namespace: str, labels: str) -> Listing:
        terms = ",".join(filter(None, ("" if kind == KIND else JOB_LABEL, labels)))
        query: dict[str, Any] = {"limit": _PAGE, **({"labelSelector": terms} if terms else {})}
        first = page = self._request("list", kind, _path(kind, namespace), query=query)
        items = list(page.get("items") or ())
        while token := page["metadata"].get("continue"):
            page = self._request("list", kind, _path(kind, namespace), query=query | {"continue": token})
            items += page.get("items") or ()
        items = [{**item, "kind": kind, "apiVersion": first["apiVersion"]} for item in items]
        # The version of the first page, because the watch reports everything that changed since.
        return Listing(items=items, resource_version=int(first["metadata"]["resourceVersion"]))

    def get(self, kind: str, namespace: str, name: str) -> Manifest:
        """One object, or a ClusterError with code 404. `namespace` is empty for cluster-wide objects."""
        return self._request("get", kind, _path(kind, namespace, name))

    def find(self, kind: str, namespace: str, name: str) -> Manifest | None:
        """Like `get`, but None if the object does not exist."""
        try:
            return self.get(kind, namespace, name)
        except ClusterError as error:
            if error.code != 404 or error.is_unknown_kind:
                raise
            return None

    def log(self, namespace: str, pod: str, container: str) -> str:
        """The output of a container.

        Raises:
            ClusterError: code 400 if it has not started, and 404 if the pod is gone.
        """
        with _reaching("get Pod/log"):
            response = self._send("GET", f"{_path('Pod', namespace, pod)}/log", {"container": container}, None)
            content: bytes = response.read()
        if response.status not in (200, 204):  # a pod without a node has no content
            _answer(response.status, content, "get", "Pod/log")
        return content.decode(errors="replace")

    def watch(self, kind: str, namespace: str, name: str, *, version: str, seconds: int) -> Iterator[Manifest]:
        """The events of one object for some seconds: those after a resource version, or without one from now on.

        Raises:
            ClusterError: code 410 if the API server no longer remembers that version.
        """
        query = {"fieldSelector": f"metadata.name={name}", "resourceVersion": version, "timeoutSeconds": seconds}
        query |= {"watch": "true", "allowWatchBookmarks": "true"}
        with _reaching(f"watch {kind}"):
            response = self._send("GET", _path(kind, namespace), query, None, read_seconds=seconds + _READ_SECONDS)
            with closing(response.response) as lines:
                if response.status != 200:
                    _answer(response.status, response.read(), "watch", kind)
                for line in lines:
                    event = _answer(200, line, "watch", kind)
                    if event["type"] == "ERROR":
                        _answer(event["object"]["code"], json.dumps(event["object"]).encode(), "watch", kind)
                    yield event

    def events_of(self, manifest: Manifest) -> tuple[Manifest, ...]:
        """Events about an object, in no particular order."""
        metadata = manifest["metadata"]
        query = {"fieldSelector": f"involvedObject.uid={metadata['uid']}"}  # not earlier objects with this name
        page = self._request("list", "Event", _path("Event", metadata["namespace"]), query=query)
        return tuple(page.get("items") or ())

    def create(self, manifest: Manifest, *, dry_run: bool = False) -> Manifest:
        """Create an object. A job is refused if it has a field that the API server would drop.

        Raises:
            ClusterError: code 409 if an object with this name exists.
        """
        kind, namespace = manifest["kind"], manifest["metadata"]["namespace"]
        query = {"fieldValidation": "Strict"} if kind == KIND else {}
        if dry_run:
            query["dryRun"] = "All"
        return self._request("create", kind, _path(kind, namespace), query=query, body=manifest)

    def patch(self, kind: str, namespace: str, name: str, change: Manifest, *, subresource: str = "") -> Manifest:
        """Apply a JSON merge patch to an object, or to its `subresource` such as status."""
        resource, path = kind, _path(kind, namespace, name)
        if subresource:
            resource, path = f"{kind}/{subresource}", f"{path}/{subresource}"
        return self._request("patch", resource, path, body=change)

    def patch_status(self, job: Manifest, status: Manifest) -> Manifest:
        """Write a job's status, unless the job has changed since it was read.

        Raises:
            ClusterError: code 409 if it has changed.
        """
        metadata = job["metadata"]
        change = {"metadata": {"resourceVersion": metadata["resourceVersion"]}, "status": status}
        return self.patch(KIND, metadata["namespace"], metadata["name"], change, subresource="status")

    def delete(self, kind: str, namespace: str, name: str, *, uid: str = "", force: bool = False) -> None:
        """Delete an object and, in the background, everything that it owns. Does nothing if it is gone or was replaced.

        With `force`, a pod is removed without its node's confirmation.
        """
        body: Manifest = {"propagationPolicy": "Background", **({"gracePeriodSeconds": 0} if force else {})}
        if uid:
            body["preconditions"] = {"uid": uid}
        try:
            self._request("delete", kind, _path(kind, namespace, name), body=body)
        except ClusterError as error:
            if error.code not in (404, 409):
                raise

    def record(self, event: Manifest) -> None:
        """Record an Event. If it already exists, its count is increased."""
        try:
            self.create(event)
        except ClusterError as error:
            if error.code != 409:
                raise
            namespace, name = event["metadata"]["namespace"], event["metadata"]["name"]
            existing = self.get("Event", namespace, name)
            change = {"count": (existing.get("count") or 1) + 1, "lastTimestamp": event["lastTimestamp"]}
            self.patch("Event", namespace, name, change)

    def _request(
        self, verb: str, resource: str, path: str, *, query: dict[str, Any] | None = None, body: Manifest | None = None
    ) -> Manifest:
        code = 0
        try:
            with _reaching(f"{verb} {resource}"):
                response = self._send(_METHODS[verb], path, query or {}, body)
                code, content = response.status, response.read()
        finally:
            self._on_request(verb, resource, code)
        return _answer(code, content, verb, resource)

    def _send(
        self, method: str, path: str, query: dict[str, Any], body: Manifest | None, read_seconds: float = _READ_SECONDS
    ) -> Any:
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        serialized = self._api.param_serialize(
            method,
            f"/{path}",
            query_params=list(query.items()),
            header_params={"Accept": "application/json", "Content-Type": content_type},
            body=body,
            auth_settings=["BearerToken"],
        )
        return self._api.call_api(*serialized, _request_timeout=(_CONNECT_SECONDS, read_seconds))


@contextmanager
def _reaching(request: str) -> Iterator[None]:
    """Turn the errors of a request that gets no answer into a ClusterError."""
    try:
        yield
    except PluginError as error:
        raise ClusterError(0, "NoCredentials", str(error)) from error
    except (urllib3.exceptions.HTTPError, client.ApiException, OSError) as error:
        raise ClusterError(0, "Unreachable", f"{request}: no answer from the API server ({error})") from error


def _answer(code: int, content: bytes, verb: str, resource: str) -> Manifest:
    try:
        answer = json.loads(content)
    except ValueError:
        answer = None  # e.g. a proxy's error page
    if not isinstance(answer, dict):
        text = content[:200].decode(errors="replace")
        raise ClusterError(code, "NotJson", f"{verb} {resource}: HTTP {code}: {text}")
    if code >= 400:
        raise ClusterError(code, answer.get("reason") or str(code), answer.get("message") or f"HTTP {code}")
    return answer


def _path(kind: str, namespace: str, name: str = "") -> str:
    """/apis/GROUP/VERSION/namespaces/NAMESPACE/PLURAL/NAME, without empty parts."""
    version, plural = RESOURCES[kind]
    base = "api/v1" if version == "v1" else f"apis/{version}"
    scope = f"{base}/namespaces/{namespace}" if namespace else base
    return f"{scope}/{plural}" + (f"/{name}" if name else "")
