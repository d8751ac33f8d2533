"""Starts a job's rollout servers for benchmarks, like the local runner."""

import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import httpx2
from benchmarks.devices import Device
from tests.support.job_files import set_fields

from gvm_api import env
from gvm_api.spec import GVMTrainingJob
from gvm_cli.run import processes
from gvm_cli.run.ports import free_ports
from gvm_operator.children import containers
from gvm_operator.children.site import Images, cluster_site

ONE_GPU = {"limits": {"nvidia.com/gpu": 1}}
SHARED_GPU = {"gpu-memory-utilization": 0.2, "kv-cache-memory-bytes": 2 * 10**9}
"""Arguments of a server that leaves most of its GPU to a learner. Without a fixed cache, vLLM would subtract whatever
the learner allocates while the server is starting."""


@contextmanager
def rollout_server(job: GVMTrainingJob, log: Path, device: Device = "cpu") -> Iterator[str]:
    """One vLLM server with the job's policy. Yields its URL when it is ready.

    Raises:
        ChildProcessError: it ended, or was not ready in time. The message has the end of its log.
    """
    if device == "cuda":
        manifest = job.model_dump(mode="json", by_alias=True, exclude_unset=True)
        set_fields(manifest["spec"], {"rollout.resources": ONE_GPU, "rollout.engineArgs": SHARED_GPU})
        job = GVMTrainingJob.model_validate(manifest)
    (port,) = free_ports(1)
    container = containers.rollout(job, cluster_site(job, Images()))
    variables = {entry["name"]: entry["value"] for entry in container["env"] if "value" in entry}
    del variables[env.ALLOCATOR_URL]  # there is no run whose commits it could ask for
    variables |= {env.HOST: "127.0.0.1", env.PORT: str(port), "TMPDIR": str(log.parent)}  # vLLM leaves sockets there
    process = processes.start("rollout", container["command"], variables, log=log)
    url = f"http://127.0.0.1:{port}"
    try:
        _wait(process, url, 300.0)
        yield url
    finally:
        processes.stop([process])


def _wait(process: processes.Process, url: str, seconds: float) -> None:
    until = time.monotonic() + seconds
    while True:
        with suppress(httpx2.HTTPError):
            if httpx2.get(f"{url}/health", timeout=5.0, trust_env=False).is_success:
                return
        if process.exit_code is not None or time.monotonic() > until:
            fault = f"is not ready after {seconds:g} s" if process.exit_code is None else "ended while starting"
            raise ChildProcessError(f"rollout server {url} {fault}; its log ends with:\n{process.last_lines()}")
        time.sleep(0.25)
