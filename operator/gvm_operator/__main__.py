"""`python -m gvm_operator`: runs GVMTrainingJobs. Settings are GVM_OPERATOR_* variables."""

import argparse
import logging
import os
import sys
import threading

import kopf
from kubernetes.client.rest import is_socks_proxy_url
from prometheus_client import start_http_server

from gvm_operator.children.tokens import read_key
from gvm_operator.clients import cluster
from gvm_operator.clients.connection import Connection
from gvm_operator.clients.login import PluginError
from gvm_operator.clients.progress import ProgressReader
from gvm_operator.decision.configuration import Operator
from gvm_operator.decision.own_namespace import Credentials
from gvm_operator.runtime import handlers
from gvm_operator.runtime.controller import Controller
from gvm_operator.runtime.metrics import Metrics
from gvm_operator.settings import Settings, describe_settings, read_settings_to_serve

_EXIT_SECONDS = 10.0


def main() -> None:
    """Read the settings and start. Exits with 2 if they are invalid."""
    argparse.ArgumentParser(
        prog="gvm-operator",
        description="Run the GVMTrainingJobs of a cluster: the one that this pod is in, or that of KUBECONFIG.",
        epilog=f"Environment variables:\n\n{describe_settings()}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    ).parse_args()
    try:
        settings, defaults_problem = read_settings_to_serve()
        key = read_key(settings.token_key_file)
        api = cluster.connect()
        _check_login(api)
    except (ValueError, PluginError) as error:
        print(f"gvm-operator: {error}", file=sys.stderr)
        raise SystemExit(2) from error
    _log(settings)
    if defaults_problem:
        logging.getLogger(__name__).error("new jobs wait until jobDefaults are valid: %s", defaults_problem)
    metrics = Metrics()
    start_http_server(settings.metrics_port, registry=metrics.registry)
    jobs = cluster.Cluster(api, namespaces=settings.watch_namespaces, on_request=metrics.count_request)
    controller = Controller(
        jobs,
        operator=Operator(
            images=settings.images,
            neighbours=settings.neighbours,
            guarded_namespace=settings.guarded_namespace,
            credentials=Credentials(
                service_account=settings.service_account, token_key_secret=settings.token_key_secret
            ),
            serves_queues=settings.kueue,
            requires_queue=settings.require_queue,
            sets_user_id=settings.set_user_id,
            lost_node_seconds=settings.lost_node_seconds,
            job_defaults=settings.job_defaults,
            job_defaults_problem=defaults_problem,
        ),
        token_key=key,
        progress=ProgressReader(settings.allocator_url),
        metrics=metrics,
        num_workers=settings.workers,
        resync_seconds=settings.resync_seconds,
        progress_seconds=settings.progress_seconds,
    )
    kopf.run(
        registry=handlers.registry(controller, api, serves_queues=settings.kueue, on_stop=_exit_soon),
        settings=handlers.settings(),
        standalone=True,
        clusterwide=not settings.watch_namespaces,
        namespaces=jobs.readable_namespaces() if settings.watch_namespaces else (),  # kopf ends if it may not read one
        liveness_endpoint=f"http://0.0.0.0:{settings.health_port}/healthz",
    )


def _check_login(api: Connection) -> None:
    configuration = api.login().configuration
    if is_socks_proxy_url(configuration.proxy):
        raise ValueError(
            "the operator's watches cannot pass a SOCKS proxy; use an HTTP proxy, or run it in the cluster"
        )
    if not configuration.verify_ssl:
        logging.getLogger(__name__).warning(
            "certificates of %s are not verified (insecure-skip-tls-verify)", configuration.host
        )


def _exit_soon() -> None:
    """End the process if kopf does not, as after a failed watch. Until it has ended, no job is served."""
    timer = threading.Timer(_EXIT_SECONDS, os._exit, args=(1,))
    timer.daemon = True
    timer.start()


def _log(settings: Settings) -> None:
    kopf.configure(
        log_format=kopf.LogFormat.JSON if settings.log_format == "json" else kopf.LogFormat.PLAIN,
        debug=settings.log_level == "DEBUG",
    )
    logging.getLogger().setLevel(settings.log_level)
    logging.getLogger("httpx").setLevel(logging.WARNING)  # it would log every request for a job's progress
    # These would log every event of every object, and every probe.
    for name in ("kopf.objects", "kopf.activities.probe", "aiohttp.access"):
        logging.getLogger(name).setLevel(logging.WARNING)


if __name__ == "__main__":
    main()
