"""Runs the credential plug-in of a kubeconfig. The official client would wait for it for ever."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

from kubernetes.config.exec_provider import ExecProvider

from gvm_api.load import one_line
from gvm_operator.clients.kubeconfig import Entries

DEADLINE_SECONDS = 300.0
"""Enough to log in with a browser."""
_SETTINGS = "client.authentication.k8s.io/exec"
"""The extension of a cluster that is meant for plug-ins."""


class PluginError(OSError):
    """A credential plug-in failed, as it does while the network is down."""


def ask_plugin(entries: Entries) -> dict[str, Any]:
    """The `status` of the ExecCredential that the user's plug-in gives, with a token or a certificate.

    Raises:
        ValueError: it is not installed.
        PluginError: it failed, or did not end in time.
    """
    plugin = ExecProvider(entries.user["exec"], Path(entries.user.path).parent, entries.cluster)
    name, is_interactive = f"credential plug-in {plugin.args[0]}", sys.stdout is not None and sys.stdout.isatty()
    try:
        done = subprocess.run(
            plugin.args,
            stdout=subprocess.PIPE,
            stderr=None if is_interactive else subprocess.PIPE,
            cwd=plugin.cwd,
            env=plugin.env | {"KUBERNETES_EXEC_INFO": _request(plugin, is_interactive=is_interactive)},
            shell=plugin.shell,
            text=True,
            errors="replace",
            timeout=DEADLINE_SECONDS,
            check=False,
        )
    except FileNotFoundError as error:
        raise ValueError(f"its {name} was not found; install it") from error
    except subprocess.TimeoutExpired:  # which would show the arguments, and they may have a key
        raise PluginError(f"the {name} did not end within {DEADLINE_SECONDS:g} s") from None
    if done.returncode:
        cause = ": ".join(filter(None, (f"exit code {done.returncode}", (done.stderr or "").strip())))
        raise PluginError(one_line(f"the {name} failed ({cause})", 500))
    try:
        answer = json.loads(done.stdout)
    except ValueError as error:
        raise PluginError(f"the {name} did not answer with JSON ({error})") from error
    match answer:
        case {"apiVersion": plugin.api_version, "status": dict(status)}:
            if status.get("token") or status.get("clientCertificateData"):
                return status
    raise PluginError(f"the {name} gave neither a token nor a certificate in a {plugin.api_version} ExecCredential")


def _request(plugin: ExecProvider, *, is_interactive: bool) -> str:
    spec: dict[str, Any] = {"interactive": is_interactive}
    if plugin.cluster:  # with provideClusterInfo
        cluster = spec["cluster"] = dict(plugin.cluster.value)
        for each in cluster.get("extensions") or ():
            if each["name"] == _SETTINGS:
                cluster["config"] = each["extension"]
    return json.dumps({"apiVersion": plugin.api_version, "kind": "ExecCredential", "spec": spec})
