"""`gvm page`: open the live page of a job in a cluster, through kubectl's port-forward."""

import base64
import re
import shutil
import signal
import subprocess
import threading
import time
from contextlib import suppress
from dataclasses import dataclass
from typing import IO, Annotated

import typer

from gvm_api import names
from gvm_api.load import one_line
from gvm_api.spec import KIND
from gvm_api.status import TERMINAL
from gvm_api.tokens import read_token
from gvm_cli.cluster_choice import Namespace
from gvm_cli.records.cluster_session import ClusterFilesError, ClusterSession
from gvm_cli.status.view import read_status
from gvm_cli.terminal import printable
from gvm_host.parent_end import end_with_this_process

_WAIT_SECONDS = 60.0
"""How long the page may be unavailable, which is enough for an allocator to start or restart."""
_RETRY_SECONDS = 2.0
_CHECK_SECONDS = 10.0
_FORWARDING = re.compile(r"Forwarding from 127\.0\.0\.1:(\d+) ->")


def page(
    name: Annotated[str, typer.Argument(help="Name of the job.")],
    namespace: Namespace = None,
    port: Annotated[int, typer.Option(min=0, max=65535, help="Local port. 0 uses a free one.")] = 0,
) -> None:
    """Open a job's live page from a cluster.

    Prints the page's address, and forwards a port until Ctrl-C or the job's end.
    Whoever has the address can read the job's samples meanwhile, but cannot change
    anything. Needs kubectl, and permission to read the Secret NAME-allocator-token
    and to forward ports. For local runs, gvm run prints the address.

    Example: gvm page arithmetic -n research
    """
    # Shells start background jobs with SIGINT ignored.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    forwarder = _Forwarder(ClusterSession(namespace), name, f"{name} -n {namespace}" if namespace else name, port)
    try:
        if shutil.which("kubectl") is None:
            raise ValueError("kubectl was not found; install it, because it forwards the port")
        with suppress(KeyboardInterrupt):
            forwarder.serve()
    except (ValueError, ClusterFilesError) as error:
        typer.echo(f"gvm: {printable(one_line(str(error), 1000))}", err=True)
        if not isinstance(error, _NoPageError) or not forwarder.num_connections:
            raise typer.Exit(2 if isinstance(error, ValueError) else 1) from error


class _NoPageError(ValueError):
    """The job has no allocator, and waiting would not bring one."""


@dataclass(slots=True)
class _Forwarder:
    """Keeps a local port connected to a job's allocator, which is a new pod after each restart."""

    session: ClusterSession
    name: str
    arguments: str
    """How to name the job in another command."""
    port: int
    num_connections: int = 0
    last_output: str = ""

    def serve(self) -> None:
        """Forward until the job ends (`_NoPageError`), or the page is unavailable for too long."""
        deadline, reported, token = time.monotonic() + _WAIT_SECONDS, "", ""
        while True:
            if not (obstacle := self._obstacle()):
                token, before = token or self._token(), self.num_connections
                self._forward(token)
                obstacle = f"the port is not forwarded ({self.last_output})"
                if self.num_connections > before:
                    deadline = time.monotonic() + _WAIT_SECONDS
            if time.monotonic() > deadline:
                raise ClusterFilesError(f"{obstacle}; see gvm status {self.arguments}, and try again")
            if obstacle != reported:
                typer.echo(f"waiting: {printable(reported := obstacle)}", err=True)
            time.sleep(_RETRY_SECONDS)

    def _obstacle(self) -> str:
        """What the job waits for, if its allocator is not ready. Raises `_NoPageError`."""
        try:
            job = self.session.get(KIND, self.name)
        except ClusterFilesError:  # forwarding needs no permission to read jobs, and reports its own errors
            return ""
        if job is None:
            raise self._no_job_error()
        status, report = read_status(job), f"gvm report {self.arguments}"
        allocator = status.role(names.ALLOCATOR)
        if allocator.ready and allocator.desired:  # also after the end, if cleanupPolicy keeps it
            return ""
        if status.phase in TERMINAL:
            raise _NoPageError(f"job {self.name} has ended ({status.heading}), and its page with it; use {report}")
        if status.phase == "Suspended" and job["spec"].get("suspend"):  # and not by a queue
            raise _NoPageError(f"job {self.name} is suspended; set spec.suspend: false, or use {report}")
        return f"job {self.name} is {status.phase}: {status.message}".removesuffix(": ")

    def _no_job_error(self) -> _NoPageError:
        return _NoPageError(
            f"there is no running job {self.name!r} in that namespace; gvm status -A lists all jobs, and gvm report "
            "reads the retained claim of a deleted one"
        )

    def _token(self) -> str:
        if (secret := self.session.get("Secret", names.token_secret(self.name))) is None:
            raise self._no_job_error()
        return read_token(base64.b64decode(secret["data"]["token"]).decode())

    def _forward(self, token: str) -> None:
        """Run kubectl once. It only notices that its pod is gone when a browser connects, so the job is checked too."""
        service = f"service/{names.child(self.name, names.ALLOCATOR)}"
        command = ("port-forward", "--pod-running-timeout=5s", service, f"{self.port}:8000")
        before, deadline = self.num_connections, time.monotonic() + _WAIT_SECONDS
        self.last_output = "kubectl does not answer"
        with self.session.kubectl(
            *command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, preexec_fn=end_with_this_process()
        ) as process:
            reader = threading.Thread(target=self._read, args=(process.stdout, token), daemon=True)
            try:
                reader.start()
                while self.num_connections > before or time.monotonic() < deadline:
                    reader.join(_CHECK_SECONDS)
                    if not reader.is_alive() or self._obstacle():
                        break
            finally:
                process.terminate()
                process.wait()

    def _read(self, output: IO[str], token: str) -> None:
        for line in output:
            if forwarding := _FORWARDING.search(line):
                self.port = int(forwarding[1])
                self.num_connections += 1
                typer.echo(f"live page: http://127.0.0.1:{self.port}/#token={token}")
            is_routine = line.startswith(("Forwarding from", "Handling connection"))
            self.last_output = "the connection has ended" if is_routine else line.strip() or self.last_output
