"""Turns what `gvm_operator.children.manifests` renders into ports, GPUs and commands on this machine."""

import os
from pathlib import Path
from typing import Any

from gvm_api import env, names
from gvm_api.spec import GVMTrainingJob
from gvm_checks import local_gpus
from gvm_cli.records import local_runs
from gvm_cli.run import gpus, processes
from gvm_cli.run.page_address import PageAddress
from gvm_cli.run.ports import Reservation
from gvm_cli.terminal import invalid_job
from gvm_operator.children import manifests
from gvm_operator.children.site import Site
from gvm_runs.directory import RunDirectory


class Layout:
    """Where and how each process of a job runs. Processes are named by role and index, such as rollout-0.

    Raises:
        InvalidJobError: a variable refers to a value in the cluster and is not set in the environment, or the machine
            has fewer GPUs than the job requests.
    """

    def __init__(self, job: GVMTrainingJob, run_dir: Path, address: PageAddress, reservation: Reservation) -> None:
        self._job, self._token = job, address.token
        learners = [f"{names.LEARNER}-{i}" for i in range(job.spec.learner.replicas)]
        rollouts = [f"{names.ROLLOUT}-{i}" for i in range(job.spec.rollout.replicas)]
        self.servers = (names.ALLOCATOR, *rollouts)
        """The processes that are restarted one by one, unlike the learner's gang."""
        others = (*rollouts, *learners, "weights", "rendezvous")
        self.ports = {names.ALLOCATOR: address.port} | {name: reservation.take_any() for name in others}
        self.site = Site(
            allocator_url=f"http://{env.LOOPBACK}:{self.ports[names.ALLOCATOR]}",
            rollout_urls=tuple(f"http://{env.LOOPBACK}:{self.ports[name]}" for name in rollouts),
            weights_host=env.LOOPBACK,
            weights_port=self.ports["weights"],
            rendezvous_host=env.LOOPBACK,
            rendezvous_port=self.ports["rendezvous"],
            run_dir=str(run_dir.absolute()),
            job_file=str(local_runs.job_file(run_dir).absolute()),
            termination_log=str(RunDirectory(run_dir).termination_log.absolute()),
        )
        containers = manifests.main_containers(manifests.children(job, self.site, token=self._token))
        self._gpus = gpus.assign_gpus(job.spec, rollouts, learners)
        self.commands: dict[str, tuple[list[str], dict[str, str]]] = {}
        """Command and environment by name of the process."""
        for name in (*self.servers, *learners):
            container = containers[name.partition("-")[0]]
            command = [*container["command"], *container.get("args", [])]
            self.commands[name] = (command, self._environment(name, container))

    def _environment(self, name: str, container: dict[str, Any]) -> dict[str, str]:
        """A container's `env`. References to the job's own Secret are resolved; others only exist in a cluster."""
        role, _, index = name.partition("-")
        address = {env.HOST: env.LOOPBACK, env.PORT: str(self.ports[name])} if name in self.ports else {}
        variables = env.on_loopback() | ({"JOB_COMPLETION_INDEX": index} if role == names.LEARNER else {})
        if name in self._gpus:
            variables[local_gpus.VARIABLE] = self._gpus[name]
        for entry in container["env"]:
            key, reference = entry["name"], entry.get("valueFrom", {}).get("secretKeyRef", {})
            if reference.get("name") == names.token_secret(self._job.metadata.name):
                variables[key] = self._token
            elif key == env.LEARNER_ID and "fieldRef" in entry.get("valueFrom", {}):
                continue  # a pod field; `LocalRun` sets one for each gang
            elif "valueFrom" not in entry:
                variables[key] = address.get(key) or processes.expand([entry.get("value", "")], variables)[0]
            elif key not in os.environ:
                raise invalid_job(
                    f"spec.{role}.env", f"the value of {key} is in the cluster", f"export {key} before `gvm run`"
                )
        return variables
