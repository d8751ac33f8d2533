"""`gvm status`: the jobs of a cluster, or one of them with what to try next. Read-only."""

import re
import signal
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Console
from rich.live import Live
from rich.text import Text

from gvm_api.errors import NO_OPERATOR
from gvm_api.load import one_line
from gvm_api.spec import KIND
from gvm_cli.cluster_choice import Namespace
from gvm_cli.cluster_job import connection, jobs_with_labels, no_such_job
from gvm_cli.records.local_runs import current_status
from gvm_cli.records.process_record import runner_of
from gvm_cli.status.view import View, detail, table
from gvm_cli.terminal import fail, printable
from gvm_operator.clients.cluster import Cluster, ClusterError
from gvm_runs.directory import RunDirectory

_WATCH_SECONDS = 2.0
_WIDE = 10_000  # columns: readers of a pipe want complete lines
_OBJECT_NAME = re.compile(r"[a-z0-9]([-.a-z0-9]*[a-z0-9])?")


def status(
    name: Annotated[
        str | None, typer.Argument(help="A job, or the path of a run. Default: all jobs of the namespace.")
    ] = None,
    namespace: Namespace = None,
    all_namespaces: Annotated[
        bool, typer.Option("--all-namespaces", "-A", help="Show the jobs of all namespaces.")
    ] = False,
    selector: Annotated[
        str | None, typer.Option("--selector", "-l", help="Only show jobs with these labels, e.g. sweep=lr.")
    ] = None,
    watch: Annotated[bool, typer.Option("--watch", "-w", help="Keep updating every 2 s until Ctrl-C.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON; with --watch, one line per update.")] = False,
) -> None:
    """Show the jobs of a cluster.

    Shows phase, progress and pods, and what jobs are waiting for. With a NAME it
    also shows conditions, recent events, where the checkpoints are, and what to try
    if something is wrong. Uses the kubeconfig like kubectl does.

    Exits with 1 if the cluster does not answer or rejects the request, and with 2
    if there is no such job or no kubeconfig.

    Example: gvm status arithmetic --watch

    Example: gvm status -l sweep=lr
    """
    try:
        if name and selector is not None:
            raise ValueError("--selector cannot be combined with NAME; remove one of them")
        with ExitStack() as stack:
            if name and not _OBJECT_NAME.fullmatch(name) and RunDirectory(Path(name)).job.exists():
                look = partial(_run_view, Path(name))
            else:
                _check(name, namespace, all_namespaces)
                cluster, place = stack.enter_context(connection(namespace, everywhere=all_namespaces))
                look = partial(_table_view, cluster, place, selector)
                look = partial(_job_view, cluster, place, name) if name else look
            if watch:
                _watch(look, as_json=as_json)
            else:
                _draw(look(), _console(), as_json=as_json)
    except ValueError as error:
        fail(one_line(str(error)), 2)
    except ClusterError as error:
        fail(_explain_error(error))


def _check(name: str | None, namespace: str | None, all_namespaces: bool) -> None:
    if all_namespaces and (name or namespace):
        raise ValueError("--all-namespaces cannot be combined with NAME or --namespace; remove one of them")
    for argument, text in (("NAME", name), ("--namespace", namespace)):
        if text is not None and not _OBJECT_NAME.fullmatch(text):
            raise ValueError(f"{argument}: {text!r} is not a valid name; use lower-case letters, digits and '-'")


def _table_view(cluster: Cluster, place: str, selector: str | None) -> View:
    return table(jobs_with_labels(cluster, selector), place, datetime.now(UTC), selector=selector)


def _job_view(cluster: Cluster, namespace: str, name: str) -> View:
    if (job := cluster.find(KIND, namespace, name)) is None:
        raise ValueError(no_such_job(cluster, name, namespace))
    try:
        events, remark = cluster.events_of(job), ""
    except ClusterError as error:  # permission to read jobs does not include events
        events, remark = (), f"events cannot be read: {_explain_error(error)}"
    return replace(detail(job, events, datetime.now(UTC)), remark=remark)


def _run_view(path: Path) -> View:
    status = current_status(path, has_ended=runner_of(RunDirectory(path).processes) is None)
    shown = Text(printable(f"{path}: {status.heading}: {status.message}".removesuffix(": ")))
    return View(shown=shown, data={"path": str(path), "status": status.model_dump(mode="json")})


def _explain_error(error: ClusterError) -> str:
    if error.code == 404:
        return NO_OPERATOR
    if error.code == 401:
        return "access denied: the credentials in the kubeconfig are invalid or have expired"
    if error.code:
        return one_line(f"the cluster rejected the request: {error}")
    if error.reason == "NoCredentials":
        return str(error)
    cause = error.__cause__
    return one_line(f"the API server does not answer: {getattr(cause, 'reason', cause)}")


def _watch(look: Callable[[], View], *, as_json: bool) -> None:
    # Shells start background jobs with SIGINT ignored, but whoever sends it to a watch wants it to end.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    console, view = _console(), look()
    with suppress(KeyboardInterrupt):
        if not console.is_terminal or as_json:
            while True:
                _draw(view, console, as_json=as_json)
                view = _refresh_view(look, view)
        with Live(view, console=console, auto_refresh=False) as live:
            while True:
                view = _refresh_view(look, view)
                live.update(view, refresh=True)


def _refresh_view(look: Callable[[], View], before: View) -> View:
    """Read the jobs again. If the cluster does not respond for a while, return the previous result with a remark."""
    time.sleep(_WATCH_SECONDS)
    try:
        return look()
    except ClusterError as error:
        if error.is_refusal:
            raise
        return replace(before, remark=f"{datetime.now():%H:%M:%S} {_explain_error(error)}")


def _console() -> Console:
    console = Console()
    return console if console.is_terminal else Console(width=_WIDE)


def _draw(view: View, console: Console, *, as_json: bool) -> None:
    if as_json:
        typer.echo(view.as_json())
    elif console.is_terminal:
        console.print(view)
    else:
        with console.capture() as captured:
            console.print(view)
        typer.echo("\n".join(line.rstrip() for line in captured.get().splitlines()))
