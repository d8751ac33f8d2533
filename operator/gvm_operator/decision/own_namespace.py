"""Keeps jobs in the operator's own namespace away from its service account and its token key. Pure.

The operator creates pods for whoever may create a job, and a pod can use any account or Secret of its namespace.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from gvm_api import names
from gvm_api.load import one_line
from gvm_api.spec import GVMTrainingJob

_HELM_RELEASES = "sh.helm.release."
"""Helm keeps everything that it rendered, and so the key, in Secrets or ConfigMaps whose names start with this."""
_ON_THE_NODE = ("hostpath", "hostpid", "privileged", "hostprocess")
"""Fields with which a pod can read the files of the other pods on its node."""
_HARMLESS_CAPABILITIES = ("IPC_LOCK", "NET_BIND_SERVICE")


@dataclass(frozen=True, kw_only=True, slots=True)
class Credentials:
    """Names of the operator's service account and key Secret. Empty: unknown."""

    service_account: str = ""
    token_key_secret: str = ""


def objection(job: GVMTrainingJob, credentials: Credentials) -> str | None:
    """Why the job may not run in the operator's namespace, with the field and the fix. None if it may."""
    danger = (
        f"namespace {job.metadata.namespace} belongs to the operator, and a job's pods there could use its service "
        "account and token key"
    )
    if credentials.service_account in ("", "default") or not credentials.token_key_secret:
        return f"{danger}; create the job in another namespace"
    if names.token_secret(job.metadata.name) == credentials.token_key_secret:
        return f"metadata.name: {danger} under this name; choose another"
    spec = job.spec.model_dump(mode="json", include={*names.ROLES, "storage", "code"})
    for path, value in _values(spec, ("spec",)):
        if _reaches(path, value, credentials):
            field = ".".join(path).replace(".[", "[")
            fix = "remove it, or create the job in another namespace"
            return one_line(f"{field}: {value!r} is not allowed, because {danger}; {fix}", 1000)
    return None


def _values(value: Any, path: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], Any]]:
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from _values(inner, (*path, key))
    elif isinstance(value, list):
        for index, inner in enumerate(value):
            yield from _values(inner, (*path, f"[{index}]"))
    elif value:
        yield path, value


def _reaches(path: tuple[str, ...], value: Any, credentials: Credentials) -> bool:
    """Whether a field could give a pod access to the operator's credentials.

    This goes by the names of keys, not by a list of paths, because Kubernetes has dozens that name a Secret.
    """
    keys = [key.lower() for key in path]
    if keys[-1] in ("serviceaccount", "serviceaccountname"):
        return bool(value != "default")  # the operator cannot see what another account may read
    if "capabilities" in keys and "add" in keys:
        return value not in _HARMLESS_CAPABILITIES
    if any(key in _ON_THE_NODE for key in keys):
        return True
    if keys[-1] in ("key", "path") or not any("secret" in key or "configmap" in key for key in keys):
        return False
    account = credentials.service_account
    starts = (_HELM_RELEASES, f"{account}-token", f"{account}-dockercfg")
    # The last is the key of another release in this namespace.
    return value == credentials.token_key_secret or str(value).startswith(starts) or str(value).endswith("-token-key")
