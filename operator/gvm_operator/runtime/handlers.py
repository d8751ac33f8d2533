"""The kopf watches that keep the cache up to date and wake up the job that an object belongs to.

There are only `on.event` handlers, because kopf then writes no annotations or finalizers, and a job can be deleted
while no operator is running.
"""

import ssl
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

import kopf

from gvm_api.spec import KIND
from gvm_operator.children.labels import JOB_LABEL
from gvm_operator.children.workload import KUEUE_WORKLOAD
from gvm_operator.clients.cluster import CHILD_KINDS, RESOURCES
from gvm_operator.clients.connection import Connection
from gvm_operator.clients.login import Login, PluginError
from gvm_operator.decision.observed import Manifest
from gvm_operator.runtime.controller import Controller

_WATCHED = [kind for kind in CHILD_KINDS if kind != "PodDisruptionBudget"]
"""PodDisruptionBudgets are only found by listing, because not every cluster supports policy/v1."""
_LOGIN_PAUSE_SECONDS = 5.0


@dataclass(frozen=True, kw_only=True)
class _WatchLogin(kopf.ConnectionInfo):
    """Gives kopf the login of all other requests. kopf ends if it gets one that is equal to a refused one."""

    headers: tuple[tuple[str, str], ...] = field(repr=False)
    ssl_context: ssl.SSLContext = field(compare=False)

    def as_http_headers(self) -> Any:
        return self.headers

    def as_ssl_context(self) -> ssl.SSLContext:
        return self.ssl_context


def registry(
    controller: Controller,
    connection: Connection,
    *,
    serves_queues: bool = False,
    on_stop: Callable[[], None] = lambda: None,
) -> kopf.OperatorRegistry:
    """Handlers that update a controller, including those for Kueue's objects if it `serves_queues`.

    `on_stop` is called when kopf ends, for whatever reason.
    """
    handlers = kopf.OperatorRegistry()

    watching_with: Login | None = None

    @kopf.on.login(registry=handlers, errors=kopf.ErrorsMode.PERMANENT)
    def login(**_: Any) -> kopf.ConnectionInfo:
        nonlocal watching_with
        try:
            watching_with = connection.login(refused=watching_with)  # kopf asks again when it has been refused
        except PluginError as error:
            raise kopf.TemporaryError(str(error), delay=_LOGIN_PAUSE_SECONDS) from error
        configuration = watching_with.configuration
        return _WatchLogin(
            server=configuration.host,
            proxy_url=configuration.proxy,
            certificate_path=configuration.cert_file,
            headers=watching_with.headers(),
            ssl_context=_expecting(configuration.tls_server_name, watching_with.ssl_context()),
        )

    @kopf.on.startup(registry=handlers)
    async def start(**_: Any) -> None:
        await controller.start()
        await controller.listed.wait()  # kopf only answers probes after this, so a pod that lists nothing is not ready

    @kopf.on.cleanup(registry=handlers)
    async def stop(**_: Any) -> None:
        on_stop()
        await controller.stop()

    @kopf.on.probe(registry=handlers, id="seconds_since_resync", errors=kopf.ErrorsMode.PERMANENT)
    async def seconds_since_resync(**_: Any) -> float:
        if controller.is_stale:
            raise RuntimeError(f"no complete listing for {controller.seconds_since_resync:.0f} s")
        return controller.seconds_since_resync

    for kind in (KIND, *_WATCHED, *((KUEUE_WORKLOAD,) if serves_queues else ())):
        labels = None if kind == KIND else {JOB_LABEL: kopf.PRESENT}
        kopf.on.event(*RESOURCES[kind], labels=labels, registry=handlers, id=kind)(_event_handler(controller, kind))
    return handlers


def _expecting(host: str | None, context: ssl.SSLContext) -> ssl.SSLContext:
    """The context for a kubeconfig's `tls-server-name`, if it has one. kopf cannot pass that name to aiohttp."""
    if host:
        wrap = context.wrap_bio

        def wrap_bio(*buffers: Any, **options: Any) -> ssl.SSLObject:
            options["server_hostname"] = host
            return wrap(*buffers, **options)

        context.wrap_bio = wrap_bio  # type: ignore[method-assign]
    return context


def _event_handler(controller: Controller, kind: str) -> Callable[..., Any]:
    async def tell(*, event: Mapping[str, Any], **_: Any) -> None:
        manifest: Manifest = {**event["object"], "kind": kind}
        if event["type"] == "DELETED":
            controller.on_deletion(manifest)
        else:
            controller.on_object(manifest)

    return tell


def settings() -> kopf.OperatorSettings:
    """kopf's settings."""
    settings = kopf.OperatorSettings()
    settings.scanning.disabled = True  # not needed, and requires cluster-wide permissions
    settings.posting.enabled = False  # our own events are deduplicated
    settings.persistence.finalizer = "gvm.rlhflow.dev/operator"
    settings.persistence.progress_storage = kopf.AnnotationsProgressStorage(prefix="gvm.rlhflow.dev")
    settings.persistence.diffbase_storage = kopf.AnnotationsDiffBaseStorage(prefix="gvm.rlhflow.dev")
    settings.networking.request_timeout = 30
    settings.networking.connect_timeout = 5
    settings.watching.server_timeout = 300
    settings.watching.client_timeout = 330
    settings.watching.connect_timeout = 5
    settings.queueing.worker_limit = 64
    for kind in (*_WATCHED, KUEUE_WORKLOAD):
        settings.watching.label_selectors[RESOURCES[kind]] = JOB_LABEL
    return settings
