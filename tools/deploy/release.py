"""The operator's Helm release in one context."""

import json
import re
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from tools.deploy.images import Images, Node
from tools.deploy.programs import CHART, DeployError, output, require, run, say

_OLDEST_HELM = (3, 14)
_JOBS = "gvmtrainingjobs.gvm.rlhflow.dev"
_LOCAL_PATH = "rancher.io/local-path"
"""The provisioner of kind and k3d, which refuses ReadWriteMany."""


@dataclass(frozen=True)
class Release:
    """Every command names the context, so that switching contexts during a long build changes nothing."""

    context: str
    name: str
    namespace: str

    @classmethod
    def locate(cls, context: str, name: str, namespace: str) -> "Release":
        """Check the tools, announce the context (by default the current one), and check that its cluster answers."""
        require("kubectl", "helm")
        version = output("helm", "version", "--short")
        if tuple(map(int, re.findall(r"\d+", version)[:2])) < _OLDEST_HELM:
            raise DeployError(f"Helm {version} is too old; install {'.'.join(map(str, _OLDEST_HELM))} or newer")
        context = context or output("kubectl", "config", "view", "--output=jsonpath={.current-context}")
        if not context:
            raise DeployError("kubectl has no current context; set KUBECONFIG or CONTEXT=, or run kind create cluster")
        release = cls(context, name, namespace)
        server = release.kubectl("config", "view", "--minify", "--output=jsonpath={..server}")
        say(f"context {context} ({server}): release {name} in namespace {namespace}")
        release.kubectl("get", "--raw=/version")
        return release

    def kubectl(self, *arguments: str) -> str:
        """The output of kubectl."""
        return output("kubectl", f"--context={self.context}", *arguments)

    def nodes(self) -> list[Node]:
        """The cluster's nodes."""
        nodes: list[Node] = json.loads(self.kubectl("get", "nodes", "--output=json"))["items"]
        return nodes

    def values_for(self, images: Images, job_namespace: str) -> dict[str, Any]:
        """The installed release's settings with new images. It goes on serving the namespaces that it has served."""
        is_installed = self._is_installed()
        values = self._values() if is_installed else {}
        if not is_installed and images.is_loaded and self._provisioners() == {_LOCAL_PATH}:
            say("the cluster's storage has no ReadWriteMany, so jobDefaults.accessModes defaults to [ReadWriteOnce]")
            values["jobDefaults"] = {"accessModes": ["ReadWriteOnce"]}
        if not values.get("rbac", {}).get("clusterWide"):
            served = (values.get("watchNamespaces") or [self.namespace]) if is_installed else []
            values["watchNamespaces"] = sorted({*filter(self._has_namespace, served), job_namespace})
        return values | {"images": images.values(values.get("images") or {})}

    def create_namespace(self, name: str) -> None:
        """Create a namespace unless it exists."""
        if not self._has_namespace(name):
            say(self.kubectl("create", "namespace", name))

    def upgrade(self, values: dict[str, Any], files: Sequence[str], *, dry_run: bool = False) -> None:
        """Install or upgrade the chart. The `files` override the `values`."""
        with tempfile.NamedTemporaryFile("w", suffix=".json") as generated:
            json.dump(values, generated)
            generated.flush()
            flags = [f"--values={file}" for file in (generated.name, *files)]
            flags += ["--dry-run=server"] if dry_run else ["--create-namespace"]
            self._helm("upgrade", "--install", self.name, str(CHART), *flags)

    def wait(self) -> None:
        """Wait until the operator is ready."""
        scope = (f"--context={self.context}", f"--namespace={self.namespace}")
        selector = f"--selector=app.kubernetes.io/instance={self.name},app.kubernetes.io/component=operator"
        remedy = (
            f"the operator is not ready: see kubectl {' '.join(scope)} describe pods. A private registry needs "
            "imagePullSecrets in a file for VALUES="
        )
        command = ("kubectl", *scope, "rollout", "status", "deployment", selector, "--timeout=5m")
        run("waiting for the operator", *command, remedy=remedy)

    def uninstall(self) -> None:
        """Remove the operator, but no job, claim or namespace."""
        if not self._is_installed():
            say("the release is not installed")
            return
        crds = self._values("--all")["crds"]
        if crds["enabled"] and not crds["keep"] and self.kubectl("get", _JOBS, "--all-namespaces", "--output=name"):
            raise DeployError(
                "the release has crds.keep=false, so removing it would delete all jobs and their claims; upgrade it "
                "with crds.keep=true, or delete the jobs first"
            )
        self._helm("uninstall", self.name)
        say("The operator was removed. Jobs and claims stay, and their pods keep running: kubectl get gvmjobs -A")

    def _has_namespace(self, name: str) -> bool:
        return bool(self.kubectl("get", "namespace", name, "--ignore-not-found"))

    def _provisioners(self) -> set[str]:
        return set(self.kubectl("get", "storageclasses", "--output=jsonpath={.items[*].provisioner}").split())

    def _is_installed(self) -> bool:
        return self.name in self._helm("list", "--short", "--deployed", "--failed", "--pending").split()

    def _values(self, *flags: str) -> dict[str, Any]:
        return json.loads(self._helm("get", "values", self.name, "--output=json", *flags)) or {}

    def _helm(self, *arguments: str) -> str:
        return output("helm", f"--kube-context={self.context}", f"--namespace={self.namespace}", *arguments)
