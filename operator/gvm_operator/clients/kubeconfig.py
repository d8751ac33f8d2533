"""Chooses the cluster as kubectl does, and reads a context's settings. Nothing here logs in or sends a request."""

import os
import ssl
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import yaml
from kubernetes import client, config
from kubernetes.config.kube_config import ConfigNode, KubeConfigMerger

_ACCOUNT_NAMESPACE = Path("/var/run/secrets/kubernetes.io/serviceaccount/namespace")


class Entries(NamedTuple):
    """What a context names, with the merged files that it is in. A node's `path` is that of its own file."""

    merged: KubeConfigMerger
    context: ConfigNode
    cluster: ConfigNode
    user: ConfigNode


@dataclass(frozen=True, kw_only=True, slots=True)
class Context:
    """A context of a kubeconfig, or the pod's service account, which has neither files nor a name."""

    server: str
    namespace: str
    files: tuple[Path, ...] = ()
    name: str = ""

    def read(self) -> Entries:
        """The entries as they are now, because a login may have renewed the credentials in the files.

        Raises:
            ValueError: they are invalid, or now name another server.
        """
        with as_invalid(self.files):
            entries = _entries(self.files, self.name)
            if (server := _server(entries)) != self.server:
                raise ValueError(f"its context {self.name} has changed from {self.server} to {server}; start again")
        return entries


def current_context() -> Context:
    """That of KUBECONFIG or ~/.kube/config, or without these files the pod's service account.

    Raises:
        ValueError: there is neither of them, or the kubeconfig is invalid.
    """
    # Like kubectl, leave a tilde in the variable as it is: the file that it seems to name may be of another cluster.
    listed = os.environ.get("KUBECONFIG") or str(Path("~/.kube/config").expanduser())
    paths = (Path(file).absolute() for file in listed.split(os.pathsep) if file)
    if not (files := tuple(path for path in paths if path.exists())):
        if (account := service_account()) is None:
            hint = ", with $HOME in place of ~" if "~" in listed else ""
            raise ValueError(f"there is no kubeconfig at {listed}; set KUBECONFIG to a kubeconfig file{hint}")
        return account
    with as_invalid(files):
        # The first file that has a current context decides. The Python client would take the last.
        names = ((yaml.safe_load(file.read_bytes()) or {}).get("current-context") for file in files)
        if not (name := next(filter(None, names), None)):
            raise ValueError("it has no current context; choose one with kubectl config use-context")
        entries = _entries(files, name)
        namespace = entries.context.safe_get("namespace") or "default"
        return Context(server=_server(entries), namespace=namespace, files=files, name=name)


def service_account() -> Context | None:
    """That of the pod in which this process runs, if any."""
    configuration = client.Configuration()
    try:
        config.load_incluster_config(client_configuration=configuration)
        return Context(server=configuration.host, namespace=_ACCOUNT_NAMESPACE.read_text().strip())
    except config.ConfigException, OSError:
        return None


@contextmanager
def as_invalid(files: Sequence[Path]) -> Iterator[None]:
    """Turn the many kinds of errors that the client raises for a bad kubeconfig into a ValueError."""
    unreadable = (FileNotFoundError, IsADirectoryError, PermissionError, ssl.SSLError)
    malformed = (ValueError, TypeError, AttributeError, KeyError)
    try:
        yield
    except (config.ConfigException, yaml.YAMLError, *unreadable, *malformed) as error:
        source = f"kubeconfig {os.pathsep.join(map(str, files))}" if files else "the pod's service account"
        raise ValueError(f"{source} cannot be used: {error}") from error


def _entries(files: Sequence[Path], name: str) -> Entries:
    filled = (str(file) for file in files if yaml.safe_load(file.read_bytes()))  # kubectl skips empty files
    merged = KubeConfigMerger(os.pathsep.join(filled))
    context = merged.config["contexts"].get_with_name(name)["context"]
    cluster = merged.config["clusters"].get_with_name(context["cluster"])["cluster"]
    user = merged.config["users"].get_with_name(context.safe_get("user"), safe=True)
    return Entries(merged, context, cluster, user["user"] if user else ConfigNode("user", {}))


def _server(entries: Entries) -> str:
    return str(entries.cluster["server"]).rstrip("/")
