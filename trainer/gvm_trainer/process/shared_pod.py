"""Runs the vLLM servers and the learner in one container, for `rollout.colocate` in a cluster.

The servers start first, because vLLM needs its share of a GPU to be free. For the same reason a server that dies is not
restarted alone: the container ends, and the operator starts the next attempt.
"""

import json
import os
import signal
import subprocess
import sys
import threading
import time
from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from urllib.parse import urlsplit

import httpx2

from gvm_api import env
from gvm_api.errors import InvalidInputError
from gvm_api.grace_period import stop_seconds
from gvm_api.spec import JobSpec
from gvm_host import gpus
from gvm_host.root_cause import last_line, root_cause
from gvm_trainer.process.termination import report_to_doctor

_VISIBLE = "CUDA_VISIBLE_DEVICES"
_COMMON = ("PATH", "LD_LIBRARY_PATH", "HOME", env.ALLOCATOR_TOKEN)
"""Variables that the servers need even if `learner.env` has replaced their values."""
_POLL_SECONDS = 0.25
_OUTPUT = threading.Lock()


class _Child:
    """A process group whose output is copied to ours in whole lines, because commands parse the learner's."""

    def __init__(self, command: Sequence[str], variables: Mapping[str, str], *, prefix: str = "") -> None:
        self.process = subprocess.Popen(
            command, env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True
        )
        self._tail: deque[bytes] = deque(maxlen=500)
        self._copying = threading.Thread(target=self._copy, args=(prefix.encode(),), daemon=True)
        self._copying.start()

    def _copy(self, prefix: bytes) -> None:
        assert self.process.stdout is not None
        with self.process.stdout as lines:
            for line in lines:
                with _OUTPUT:
                    self._tail.append(line)
                    sys.stdout.buffer.write(prefix + line.removesuffix(b"\n") + b"\n")
                    sys.stdout.buffer.flush()

    def terminate(self, seconds: float) -> None:
        """Ask the process to end, and kill it if it has not ended after `seconds`."""
        self.process.terminate()
        with suppress(subprocess.TimeoutExpired):
            self.process.wait(seconds)
        self.kill()

    def kill(self) -> None:
        """Kill the group, and copy the rest of its output."""
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        self._copying.join(2.0)  # a descendant in another group may keep the pipe open

    def cause_of_end(self) -> str:
        """How and why the process has ended."""
        self.kill()
        if (code := self.process.returncode) < 0:
            return f"was stopped by {signal.Signals(-code).name}"
        with _OUTPUT:
            tail = b"".join(self._tail).decode(errors="replace")
        return f"ended with exit code {code}: {root_cause(tail) or last_line(tail)}"


def run_with_servers(learner_command: Sequence[str], spec: JobSpec, urls: Sequence[str]) -> int:
    """Start a server for each URL, then the learner, and return the learner's exit code.

    The operator's startup deadline limits the wait for the servers.

    Raises:
        RuntimeError: a server has ended.
        InvalidInputError: the image's vLLM cannot use GPUs.
    """
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    with ExitStack() as stack:
        servers = []
        for index, url in enumerate(urls):
            servers.append(_start_server(spec, index, url))
            stack.callback(servers[-1].kill)
        with httpx2.Client(timeout=5.0, trust_env=False) as http:
            for url in urls:
                while not _is_up(http, url):
                    _check(servers)
                    time.sleep(_POLL_SECONDS)
        learner = _Child(learner_command, _learner_variables())
        stack.callback(learner.terminate, stop_seconds(spec.learner))
        while (code := learner.process.poll()) is None:
            _check(servers)
            time.sleep(_POLL_SECONDS)
    return code if code >= 0 else 128 - code


def _learner_variables() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if not name.startswith(env.FOR_SERVERS)}


def _start_server(spec: JobSpec, index: int, url: str) -> _Child:
    # Settings for the learner can break a server: vLLM cannot sleep with torch's expandable segments, for example.
    hidden = {entry["name"] for entry in spec.learner.env}.difference(_COMMON)
    variables = {name: value for name, value in _learner_variables().items() if name not in hidden}
    for name, value in os.environ.items():
        if name.startswith(env.FOR_SERVERS):
            variables[name.removeprefix(env.FOR_SERVERS)] = value
    if num_gpus := spec.rollout.resources.num_gpus:
        visible = os.environ.get(_VISIBLE) or ",".join(map(str, range(spec.learner.resources.num_gpus)))
        variables[_VISIBLE] = ",".join(visible.split(",")[index * num_gpus : (index + 1) * num_gpus])
    host, _, port = urlsplit(url).netloc.partition(":")
    command = [*json.loads(env.require(env.SERVER_COMMAND)), "--host", host, "--port", port]
    return _Child(command, variables | {env.PORT: port}, prefix=f"[server {index}] ")


def _is_up(http: httpx2.Client, url: str) -> bool:
    try:
        return http.get(f"{url}/health").is_success
    except httpx2.TransportError:
        return False


def _check(servers: Sequence[_Child]) -> None:
    for index, server in enumerate(servers):
        if server.process.poll() is None:
            continue
        cause = server.cause_of_end()
        if server.process.returncode == gpus.CpuBuildError.exit_code or "No module named 'vllm'" in cause:
            raise InvalidInputError(
                "spec.learner.image",
                "with rollout.colocate the servers run in this image, but it has no vLLM for the job's devices",
                "remove the field, or build on the image gvm-cuda (on CPUs: gvm-rollout)",
            )
        report_to_doctor("servers", f"server {index} {cause}", f"see the lines [server {index}] in the learner's log")
        raise RuntimeError(f"server {index} {cause}")
