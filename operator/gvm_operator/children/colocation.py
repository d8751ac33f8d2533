"""The pod that learner and servers share with `rollout.colocate`. Pure.

Kubernetes gives a GPU to one container, so the learner's launcher starts the servers in its own container. It gets
their command and their variables through the environment.
"""

import json
import math
import re

from gvm_api import env
from gvm_api.base import Manifest
from gvm_api.paths import with_value
from gvm_api.spec import GVMTrainingJob, LearnerSpec
from gvm_operator.children import containers
from gvm_operator.children.merge import merge
from gvm_operator.children.site import CODE_DIR, RUN_DIR, Site

_ADDED = ("cpu", "memory", "ephemeral-storage")
"""Resources that servers and learner both hold. Devices are shared, and only the learner's count."""
_REFERENCE = re.compile(r"(?<!\$)\$\(([\w.-]+)\)")
_READINESS = {"tcpSocket": {"port": "http"}, "periodSeconds": 5}
"""The learner opens this port, and only starts when all servers are up."""


def shared_pod(job: GVMTrainingJob, site: Site) -> tuple[GVMTrainingJob, Manifest]:
    """The job with a learner that has the servers' resources and volumes too, and the container for both."""
    job = with_value(job, "spec.learner", _enlarged_learner(job))
    learner, server = containers.learner(job, site), containers.rollout(job, site)
    container = {**learner, "env": [*learner["env"], *_server_variables(server)], "readinessProbe": _READINESS}
    if sources := [
        source | {"prefix": env.FOR_SERVERS + source.get("prefix", "")} for source in server.get("envFrom", ())
    ]:
        container["envFrom"] = [*learner.get("envFrom", ()), *sources]
    return job, container


def _server_variables(server: Manifest) -> list[Manifest]:
    """The servers' command and variables for the launcher, without the address, which it chooses for each server."""
    variables = [entry for entry in server["env"] if not entry["name"].startswith("GVM_")]
    renamed = {entry["name"]: env.FOR_SERVERS + entry["name"] for entry in variables}

    def with_new_names(text: str) -> str:
        return _REFERENCE.sub(lambda match: f"$({renamed.get(match[1], match[1])})", text)

    command = list(server["command"])
    for option in ("--host", "--port"):
        index = command.index(option)
        del command[index : index + 2]
    entries = [entry | {"name": renamed[entry["name"]]} for entry in variables]
    entries.append({"name": env.SERVER_COMMAND, "value": json.dumps(command)})
    return [entry | {"value": with_new_names(entry["value"])} if "value" in entry else entry for entry in entries]


def _enlarged_learner(job: GVMTrainingJob) -> LearnerSpec:
    from kubernetes.utils.quantity import parse_quantity  # slow to import, and most commands do not need it

    learner, servers = job.spec.learner, job.spec.rollout

    def total(name: str, learner_amount: str | int, server_amount: str | int) -> str:
        amount = parse_quantity(learner_amount) + servers.replicas * parse_quantity(server_amount)
        return f"{math.ceil(amount * 1000)}m" if name == "cpu" else f"{math.ceil(amount / 2**20)}Mi"

    requests, limits = dict(learner.resources.requests), dict(learner.resources.limits)
    for name in _ADDED:
        # As in Kubernetes, a request defaults to the limit, and a role without a limit may use any amount.
        wanted = [role.resources.requests.get(name, role.resources.limits.get(name, 0)) for role in (learner, servers)]
        if any(wanted):
            requests[name] = total(name, *wanted)
        if name in limits and name in servers.resources.limits:
            limits[name] = total(name, limits[name], servers.resources.limits[name])
        else:
            limits.pop(name, None)
    # The learner has these already, and must not get the servers' read-only view of the run directory.
    mounts = [mount for mount in servers.volume_mounts if mount["mountPath"] not in (RUN_DIR, CODE_DIR)]
    changes = {
        "resources": learner.resources.model_copy(update={"requests": requests, "limits": limits}),
        "shared_memory": total("memory", learner.shared_memory, servers.shared_memory),
        "volumes": tuple(merge(list(servers.volumes), list(learner.volumes), replaces_items=True)),
        "volume_mounts": tuple(merge(mounts, list(learner.volume_mounts), replaces_items=True)),
    }
    return learner.model_copy(update=changes)
