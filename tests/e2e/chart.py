"""Installs the chart for a restricted namespace with a quota, looks into the operator, and removes everything."""

import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness import NAMESPACE, RELEASE, ROOT, SYSTEM, names, run

LIMITS = """
{apiVersion: v1, kind: ResourceQuota, metadata: {name: team}, spec: {hard: {requests.cpu: "4", limits.memory: 48Gi}}}
---
{apiVersion: v1, kind: LimitRange, metadata: {name: team}, spec: {limits: [{type: Container, default: {cpu: "1", memory: 512Mi}}]}}
"""  # noqa: E501
KINDS = "gvmjobs,pods,deployments,replicasets,jobs,services,configmaps,secrets,pvc,networkpolicies"


@contextmanager
def tidied() -> Iterator[Path]:
    """A folder for job files; removes all at the end, and exits 1 if something failed."""
    with tempfile.TemporaryDirectory() as folder:
        try:
            yield Path(folder)
        except AssertionError as error:
            explain(error)
            raise SystemExit(1) from error
        finally:
            run("kubectl", "delete", "gvmjobs", "-n", NAMESPACE, "--all", "--timeout=60s", check=False)
            uninstall()
            run("kubectl", "delete", "namespace", NAMESPACE, SYSTEM, "--timeout=120s", "--ignore-not-found")


def install(folder: Path, *options: str) -> None:
    """Build the images and install the chart, with the code of `make deploy`."""
    prepare(folder)
    deploy(folder, *options)


def prepare(folder: Path, **more_values: object) -> None:
    """Create the namespaces, and write the chart's values into `folder`."""
    has_definition = bool(run("kubectl", "get", "crd", "gvmtrainingjobs.gvm.rlhflow.dev", "--ignore-not-found"))
    values = {
        "crds": {"enabled": not has_definition, "keep": False},
        "settings": {"progressSeconds": 2},
        **more_values,
    }
    for namespace in (NAMESPACE, SYSTEM):
        run("kubectl", "create", "namespace", namespace)
        run("kubectl", "label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
    run("kubectl", "apply", "-n", NAMESPACE, "-f", "-", stdin=LIMITS)
    (folder / "values.json").write_text(json.dumps(values))


def deploy(folder: Path, *options: str, source: Path = ROOT) -> None:
    """Install the release whose code is in `source`, or upgrade to it, with the values in `folder`."""
    values = f"--values={folder / 'values.json'}"
    deployment_tool("deploy", f"--namespace={NAMESPACE}", values, "--cuda=0", *options, source=source)


def uninstall() -> None:
    """Remove the release, if there is one."""
    deployment_tool("undeploy")


def deployment_tool(action: str, *options: str, source: Path = ROOT) -> None:
    """Run what `make deploy` and `make undeploy` run, on the tests' release."""
    command = [sys.executable, "-m", "tools.deploy", action, f"--release={RELEASE}", f"--operator-namespace={SYSTEM}"]
    assert subprocess.call([*command, *options], cwd=source, stdout=sys.stderr) == 0, f"make {action} has failed"


def leftovers() -> list[str]:
    """What is left in both namespaces, but for what every namespace has and what the chart keeps by its promise."""
    given = ("configmap/kube-root-ca.crt", "configmap/openshift-service-ca.crt")
    kept = (*given, f"secret/{RELEASE}-gvm-operator-token-key", "secret/default-token-")
    has_definition = run("kubectl", "get", "crd", "gvmtrainingjobs.gvm.rlhflow.dev", "--ignore-not-found")
    kinds = KINDS if has_definition else KINDS.removeprefix("gvmjobs,")
    left = [name for namespace in (NAMESPACE, SYSTEM) for name in names(kinds, namespace)]
    return [name for name in left if not name.startswith(kept)]


def operator_memory_mib() -> float:
    """Resident memory of the operator's process, by its own word."""
    code = "print([l.split()[1] for l in open('/proc/1/status') if l.startswith('VmRSS')][0])"
    return round(int(in_operator(code)) / 1024, 1)


def operator_requests() -> int:
    """Requests of the operator to the API so far, full listings and watches left out."""
    lines = [line for line in operator_metrics().splitlines() if line.startswith("gvm_operator_api_requests_total{")]
    return int(sum(float(line.rpartition(" ")[2]) for line in lines if 'verb="list"' not in line))


def operator_metrics() -> str:
    """What Prometheus would get from the operator."""
    return in_operator("import urllib.request as u; print(u.urlopen('http://localhost:9090/metrics').read().decode())")


def in_operator(code: str) -> str:
    """What a piece of Python prints in the operator's container."""
    deployment = f"deployment/{RELEASE}-gvm-operator"
    return run("kubectl", "exec", "-n", SYSTEM, deployment, "--", "python", "-c", code)


def explain(error: AssertionError) -> None:
    """All that may tell why a step failed."""
    print(f"e2e: FAILED: {error}", file=sys.stderr)
    run("kubectl", "describe", "gvmjobs,pods", "-n", NAMESPACE, check=False, show=True)
    for namespace in (NAMESPACE, SYSTEM):
        for name in names("pods", namespace):
            run("kubectl", "logs", "--tail=60", "-n", namespace, name, check=False, show=True)
