"""Works in a namespace with the caller's permissions, and runs the temporary pods through which a volume is reached.

Objects go through the operator's client. kubectl is only needed to run a program in a pod, and to forward a port.
"""

import os
import re
import secrets
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Self

from gvm_api import names
from gvm_api.base import Manifest as Manifest
from gvm_api.errors import NO_OPERATOR
from gvm_api.load import one_line
from gvm_api.spec import API_VERSION, KIND
from gvm_cli.cluster_choice import ClusterChoice
from gvm_cli.terminal import exit_on_problems, fail, printable
from gvm_operator.decision import claims
from gvm_operator.decision.objects import end_of, is_active, is_leaving, runs

if TYPE_CHECKING:
    from gvm_operator.clients.cluster import Cluster


ANSWER_SECONDS = 60.0
"""How long the operator or a program in a pod may be silent."""
_START_SECONDS = 300.0
"""How long a pod may take to get a node, its image and the volume."""
_PULL_SECONDS = 1800.0
"""The same with the learner's image, which can have 20 GB."""
LIFE_SECONDS = 6 * 3600
"""After this time a pod that nobody has deleted ends by itself."""
_QUIET_SECONDS = 10.0
_POLL_SECONDS = 0.5
_NAME = re.compile(r"[a-z0-9][a-z0-9.-]*")
_FATAL_REASONS = ("ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName", "CreateContainerConfigError")


class ClusterFilesError(RuntimeError):
    """Files in a cluster cannot be read or written. The message says why."""


class PlacementError(ClusterFilesError):
    """A pod asks for nodes, an account or a volume that the cluster does not offer."""


class ClusterSession:
    """One namespace, for the duration of a `with` block, after which its temporary objects are deleted.

    Entering it and all methods raise `ClusterFilesError`.
    """

    def __init__(self, namespace: str | None = None) -> None:
        self._namespace, self._choice = namespace, ClusterChoice.current()
        self._stack = ExitStack()

    def __enter__(self) -> Self:
        if shutil.which("kubectl") is None:
            raise ClusterFilesError("kubectl was not found; install it to reach a job's files in a cluster")
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def kubectl(self, *arguments: str, **options: Any) -> subprocess.Popen[Any]:
        """Start kubectl in the same context and namespace. `options` are those of `Popen`."""
        with self._connection() as (_, namespace):
            context = self._choice.connection.context
            if context.files:
                context.read()  # which refuses a context that now names another server
        scope = [f"--namespace={namespace}", *([f"--context={context.name}"] if context.name else [])]
        files = os.pathsep.join(map(str, context.files)) or os.devnull
        return subprocess.Popen(["kubectl", *scope, *arguments], env=os.environ | {"KUBECONFIG": files}, **options)

    def get(self, kind: str, name: str) -> Manifest | None:
        """An object, or None if it does not exist."""
        with self._connection() as (cluster, namespace):
            return cluster.find(kind, namespace, name) if _NAME.fullmatch(name) else None

    def select(self, kind: str, selector: str) -> list[Manifest]:
        """The objects of jobs that match a label selector."""
        with self._connection() as (cluster, _):
            return cluster.list(kind, selector).items

    def create(self, manifest: Manifest) -> Manifest:
        """Create an object that stays, and return it as it is stored."""
        with self._connection() as (cluster, namespace):
            return cluster.create(manifest | {"metadata": manifest["metadata"] | {"namespace": namespace}})

    def patch(self, kind: str, name: str, change: Manifest) -> None:
        """Apply a JSON merge patch."""
        with self._connection() as (cluster, namespace):
            cluster.patch(kind, namespace, name, change)

    @contextmanager
    def _connection(self) -> Iterator[tuple[Cluster, str]]:
        """The cluster and the namespace, for requests whose errors become `ClusterFilesError`."""
        # Imported here, so that commands on local runs do not have to wait for the Kubernetes client.
        from gvm_cli.cluster_job import connection
        from gvm_operator.clients.cluster import ClusterError

        try:
            with connection(self._namespace, self._choice) as connected:
                yield connected
        except ClusterError as error:
            raise ClusterFilesError(NO_OPERATOR if error.is_unknown_kind else one_line(str(error), 1000)) from error
        except ValueError as error:  # there is no usable kubeconfig
            raise ClusterFilesError(one_line(str(error), 1000)) from error

    def start(self, manifest: Callable[..., Manifest], purpose: str, *, has_fallback: bool = False) -> str:
        """Start a temporary pod, and return its name. `manifest` makes it, given the flag `sets_user_id`.

        With `has_fallback`, a pod that cannot be placed is given up after a few seconds, with a `PlacementError`.
        """
        name = self._create_pod(manifest)
        self._wait_for(name, f"the pod that {purpose}", is_running, _START_SECONDS, has_fallback=has_fallback)
        return name

    def run(self, manifest: Callable[..., Manifest], purpose: str) -> tuple[int, str]:
        """Like `start`, for a pod whose container `learner` ends by itself. Returns its exit code and its output."""
        name, description = self._create_pod(manifest), f"the pod that {purpose}"
        self._wait_for(name, description, _has_begun, _PULL_SECONDS)
        begun = time.monotonic()
        while (pod := self.get("Pod", name)) is not None and (waited := time.monotonic() - begun) < LIFE_SECONDS:
            if (end := end_of(pod, names.LEARNER)) is not None:
                if end.get("reason") == "OOMKilled":
                    raise ClusterFilesError(f"{description} needs more than the learner's limit of memory")
                with self._connection() as (cluster, namespace):
                    return end["exitCode"], cluster.log(namespace, name, names.LEARNER)
            if not is_active(pod):
                break
            time.sleep(min(_POLL_SECONDS + waited / 30, 15))
        why = ": ".join(filter(None, _obstacle(pod))) if pod else "it was deleted"
        raise ClusterFilesError(f"{description} did not finish ({why})")

    def _create_pod(self, manifest: Callable[..., Manifest]) -> str:
        try:
            return self._create_temporary("Pod", manifest(sets_user_id=True))
        except ClusterFilesError as error:
            if re.search(r"serviceaccount \S+ not found|no PriorityClass", str(error)):
                raise PlacementError(str(error)) from error
            if "security context constraint" not in str(error):
                raise
            return self._create_temporary("Pod", manifest(sets_user_id=False))  # OpenShift assigns the user itself

    def _wait_for(
        self,
        name: str,
        description: str,
        is_up: Callable[[Manifest], bool],
        seconds: float,
        *,
        has_fallback: bool = False,
    ) -> None:
        """Return when the pod runs. If that takes long, say on standard error what it waits for."""
        begun, reported = time.monotonic(), ""
        while (pod := self.get("Pod", name)) is not None:
            if is_up(pod):
                return
            (reason, message), waited = _obstacle(pod), time.monotonic() - begun
            is_slow = waited > _QUIET_SECONDS
            if is_slow:
                reason, message = self._claim_problem(pod) or (reason, message or self._last_warning(pod))
            why = one_line(f"{reason}: {message}" if message else reason, 1000)
            is_lasting = re.search(r"persistentvolumeclaim \S+ (not found|is being deleted)", message)
            is_misplaced = reason == "Unschedulable" or re.search(r"MountVolume.* not found", message)
            if has_fallback and is_misplaced and (is_slow or is_lasting) and not _lacks_run_claim(pod, message):
                self._delete("Pod", name)
                raise PlacementError(f"{description} did not start ({why})")
            if not is_active(pod) or is_lasting or reason in (*_FATAL_REASONS, claims.UNSUPPORTED) or waited > seconds:
                raise ClusterFilesError(f"{description} did not start ({why})")
            if is_slow and why != reported:
                reported = why
                sys.stderr.write(f"gvm: waiting up to {seconds:g} s for {description} ({printable(why)})\n")
            time.sleep(4 * _POLL_SECONDS if is_slow else _POLL_SECONDS)
        raise ClusterFilesError(f"{description} did not start (it was deleted)")

    def _claim_problem(self, pod: Manifest) -> tuple[str, str] | None:
        """Reason and message if one of the pod's claims gets no volume."""
        with suppress(ClusterFilesError):  # without the permission to read these, the pod may still start
            for name in claims.claim_names(pod):
                claim = self.get("PersistentVolumeClaim", name)
                if claim and (trouble := claims.claim_trouble(claim, self._events(claim), pod, datetime.now(UTC))):
                    return trouble.reason, trouble.message
        return None

    def _last_warning(self, pod: Manifest) -> str:
        """Only an Event says that a volume cannot be mounted, e.g. because it is attached to another node."""
        try:
            return cause("\n".join(event["message"] for event in self._events(pod) if event["type"] == "Warning"))
        except ClusterFilesError as error:
            return f"its Events cannot be read: {error}"

    def _events(self, manifest: Manifest) -> list[Manifest]:
        with self._connection() as (cluster, _):
            return list(cluster.events_of(manifest))

    def operator_defaults(self) -> Manifest | None:
        """A temporary job whose status names the operator's image. None if no operator answers.

        Users may rarely read the operator's own settings. The job is suspended, so nothing is created for it.
        """
        spec = {"suspend": True, "model": {"path": "none"}, "dataset": {"path": "none"}}
        metadata = {"name": f"gvm-transfer-{secrets.token_hex(3)}"}
        job = {"apiVersion": API_VERSION, "kind": KIND, "metadata": metadata, "spec": spec}
        name, deadline = self._create_temporary(KIND, job), time.monotonic() + ANSWER_SECONDS
        while (resource := self.get(KIND, name)) is not None and time.monotonic() < deadline:
            if (resource.get("status") or {}).get("observedGeneration", -1) > 0:
                return resource
            time.sleep(_POLL_SECONDS)
        return None

    def _create_temporary(self, kind: str, manifest: Manifest) -> str:
        name: str = manifest["metadata"]["name"]
        if threading.current_thread() is threading.main_thread() and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
            # The default ends the process without leaving its `with` blocks, which would leave the object behind.
            signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
            self._stack.callback(signal.signal, signal.SIGTERM, signal.SIG_DFL)
        self._stack.callback(self._delete, kind, name)
        self.create(manifest)
        return name

    def _delete(self, kind: str, name: str) -> None:
        # A pod that remains ends by itself, and is deleted with its owner.
        with suppress(ClusterFilesError), self._connection() as (cluster, namespace):
            cluster.delete(kind, namespace, name)


def is_running(pod: Manifest) -> bool:
    """Whether programs can be run in a pod."""
    return runs(pod, names.ALLOCATOR) and not is_leaving(pod)


def _has_begun(pod: Manifest) -> bool:
    return runs(pod, names.LEARNER) or end_of(pod, names.LEARNER) is not None


def _obstacle(pod: Manifest) -> tuple[str, str]:
    """Reason and message why a pod does not run."""
    status = pod["status"]
    states = [state for container in status.get("containerStatuses") or () for state in container["state"].values()]
    conditions = [condition for condition in status.get("conditions") or () if condition["status"] == "False"]
    with_reason: dict[str, str] = next((part for part in (*states, *conditions, status) if part.get("reason")), {})
    return with_reason.get("reason", status.get("phase", "Pending")), with_reason.get("message", "")


def _lacks_run_claim(pod: Manifest, message: str) -> bool:
    """Whether the scheduler complains about the very claim that the pod is to read."""
    volumes = [volume for volume in pod.get("spec", {}).get("volumes", ()) if volume["name"] != "run"]
    named = re.search(r'persistentvolumeclaim "([^"]+)"', message)
    return named is not None and named[1] not in claims.claim_names({"spec": {"volumes": volumes}})


def cause(errors: str) -> str:
    """The last line that says more than that a command failed."""
    lines = [line for line in errors.splitlines() if line.strip()]
    telling = [line for line in lines if not line.startswith("command terminated with exit code")]
    return one_line((telling or lines or [""])[-1])


@contextmanager
def exit_on_transfer_errors() -> Iterator[None]:
    """Print the error of an upload or a download. Invalid input exits with 2, and a failure in the cluster with 1."""
    with exit_on_problems():
        try:
            yield
        except FileExistsError as error:
            raise ValueError(str(error)) from error
        except ClusterFilesError as error:
            fail(str(error))
