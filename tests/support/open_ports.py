"""Watches what a run that the test has started offers to others: its listening sockets, and its server's routes."""

import re
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

import httpx2
import psutil
from probes import migrated_probe, requests_to

from gvm_api import env, names


@dataclass
class OpenPorts:
    listeners: set[tuple[str, int]] = field(default_factory=set)
    """Address and port of every socket on which one of the run's processes has listened."""
    rendezvous_port: int = 0
    answers: dict[tuple[str, str], set[int]] = field(default_factory=dict)
    """By method and path of the server's routes, the statuses of a request without a token and with a wrong one."""
    probed: dict[str, dict[str, int]] = field(default_factory=dict)
    """By role and path, the status of each probe and scrape that a pod of that role gets."""
    migrated_probe_exits: tuple[int, ...] = ()
    """With the server's token, and with another one."""

    def look(self, process: psutil.Process) -> None:
        sockets = {tuple(each.laddr) for each in process.net_connections("tcp") if each.status == psutil.CONN_LISTEN}
        self.listeners |= sockets
        variables = process.environ() if sockets else {}
        self.rendezvous_port = int(variables.get(env.RENDEZVOUS_PORT, self.rendezvous_port))
        role, address = _role(variables), (env.LOOPBACK, int(variables.get(env.PORT, 0)))
        if address not in sockets or role in self.probed:
            return
        url = "http://{}:{}".format(*address)
        if role == names.ROLLOUT:
            self.answers = _answers(url, variables[env.ALLOCATOR_TOKEN])
            self.migrated_probe_exits = tuple(
                subprocess.call([sys.executable, *migrated_probe()[1:]], env=variables | token, timeout=60)
                for token in ({}, {env.ALLOCATOR_TOKEN: "other"})
            )
        with httpx2.Client(base_url=url, trust_env=False, timeout=60) as http:
            self.probed[role] = {path: http.get(path).status_code for _, path in requests_to(role)}


def _role(variables: dict[str, str]) -> str:
    if "VLLM_SERVER_DEV_MODE" in variables:
        return names.ROLLOUT
    return names.LEARNER if env.RENDEZVOUS_PORT in variables else names.ALLOCATOR


def _answers(url: str, token: str) -> dict[tuple[str, str], set[int]]:
    with httpx2.Client(base_url=url, trust_env=False, timeout=60) as http:
        described = http.get("/openapi.json", headers={"Authorization": f"Bearer {token}"}).json()["paths"]
        routes = [(method.upper(), re.sub(r"{.*?}", "1", path)) for path in described for method in described[path]]
        routes += [("GET", path) for path in ("/openapi.json", "/docs", "/metrics", "/gvm/v1/fingerprints")]
        routes += [("POST", "/gvm/v1/samples"), ("POST", "/gvm/v1/prefetch")]
        others = ({}, {"Authorization": f"Bearer {token[:-1]}"})
        return {route: {http.request(*route, headers=headers).status_code for headers in others} for route in routes}


@contextmanager
def watching_ports(pid: int) -> Iterator[OpenPorts]:
    """Look at a process and its descendants every second."""
    seen, runner, has_ended = OpenPorts(), psutil.Process(pid), threading.Event()

    def watch() -> None:
        while not has_ended.wait(1.0):
            with suppress(psutil.NoSuchProcess, psutil.AccessDenied, httpx2.TransportError):  # they start and end
                for process in (runner, *runner.children(recursive=True)):
                    seen.look(process)

    thread = threading.Thread(target=watch)
    thread.start()
    try:
        yield seen
    finally:
        has_ended.set()
        thread.join()
