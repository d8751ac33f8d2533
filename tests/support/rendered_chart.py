"""Renders the Helm chart with given values, and finds objects in the result."""

import copy
import functools
from pathlib import Path
from typing import Any

import helm_python
import pytest
import yaml

from gvm_api import yaml_format
from gvm_operator.settings import PREFIX, Settings, read_settings

ROOT = Path(__file__).parents[2]
CHART = ROOT / "charts/gvm-operator"
KEY = "not-a-secret-not-a-secret-not-a-secret-not-a-sec"
MONITORING = {
    "podMonitor": {"enabled": True},
    "prometheusRule": {"enabled": True},
    "dashboards": {"enabled": True},
}
EVERYTHING: dict[str, Any] = {
    "fullnameOverride": "gvm",
    "commonLabels": {"team": "research"},
    "imagePullSecrets": [{"name": "registry"}, {"name": "mirror"}],
    "images": {
        "registry": "registry.example/team/",
        "pullPolicy": "IfNotPresent",
        "operator": {"digest": "sha256:" + "0" * 64, "pullPolicy": "Always"},
        "rollout": {"repository": "vllm-gvm", "tag": "1.2"},
    },
    "jobDefaults": {"env": [{"name": "HF_HOME", "value": "$(HOME)/models"}], "storageClassName": "fast"},
    "watchNamespaces": ["red", "blue"],
    "rbac": {"aggregate": False},
    "serviceAccount": {"name": "trainer", "annotations": {"example/role": "gvm"}},
    "settings": {
        "serveOwnNamespace": True,
        "kueue": True,
        "networkPolicies": False,
        "monitoringNamespace": "monitoring",
        "lostNodeSeconds": 600,
        "resyncSeconds": 30,
        "progressSeconds": 2.5,
        "workers": 16,
        "healthPort": 8081,
        "metricsPort": 9091,
        "logFormat": "json",
        "logLevel": "DEBUG",
    },
    "extraEnv": [{"name": "HTTPS_PROXY", "value": "http://proxy.example:3128"}],
    "resources": {"limits": {"memory": "1Gi"}},
    "podAnnotations": {"example/note": "one"},
    "podLabels": {"example/pod": "two"},
    "nodeSelector": {"pool": "system"},
    "tolerations": [{"key": "system", "operator": "Exists"}],
    "affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": []}},
    "topologySpreadConstraints": [
        {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": {}}
    ],
    "priorityClassName": "system",
    "service": {"port": 80, "annotations": {"example/service": "three"}},
    "monitoring": {
        "podMonitor": {"enabled": True, "interval": "15s", "scrapeTimeout": "10s", "labels": {"release": "prom"}},
        "prometheusRule": {
            "enabled": True,
            "labels": {"release": "prom"},
            "alertLabels": {"team": "research"},
            "runbookUrl": "https://wiki.example/operations",
            "thresholds": {"klNats": 0.2},
        },
        "dashboards": {"enabled": True, "annotations": {"grafana_folder": "GVM"}},
    },
    "networkPolicy": {"enabled": True, "apiServerPorts": [6443]},
}
GOLDENS: dict[str, dict[str, Any]] = {
    "default": {"watchNamespaces": ["research"]},
    "cluster-wide": {"rbac": {"clusterWide": True}, "monitoring": {"podMonitor": {"enabled": True}}},
    "watch-namespaces": {"watchNamespaces": ["red", "blue"], "monitoring": {"podMonitor": {"enabled": True}}},
    "monitoring": {
        "watchNamespaces": ["research"],
        "monitoring": MONITORING,
        "settings": {"monitoringNamespace": "monitoring"},
    },
    "everything": EVERYTHING,
}
# What the operator does to the cluster, and no more.
RIGHTS = {
    ("gvm.rlhflow.dev", "gvmtrainingjobs"): "get list watch delete",
    ("gvm.rlhflow.dev", "gvmtrainingjobs/status"): "get patch",
    ("gvm.rlhflow.dev", "gvmtrainingjobs/finalizers"): "update",
    ("", "configmaps"): "get list watch create patch delete",
    ("", "services"): "get list watch create patch delete",
    ("", "persistentvolumeclaims"): "get list watch create patch delete",
    ("", "secrets"): "create delete",
    ("", "pods"): "get list watch delete",
    ("", "events"): "create get list patch",
    ("apps", "deployments"): "get list watch create patch delete",
    ("batch", "jobs"): "get list watch create patch delete",
    ("batch", "jobs/finalizers"): "update",
    ("networking.k8s.io", "networkpolicies"): "get list watch create patch delete",
    ("policy", "poddisruptionbudgets"): "get list watch create patch delete",
}


def texts(values: dict[str, Any], name: str = "gvm-operator", namespace: str = "gvm-system") -> dict[str, str]:
    """Template file → rendered text. Jobs run in namespace research, unless the values say where."""
    if not values.get("rbac", {}).get("clusterWide"):
        values = {"watchNamespaces": ["research"], **values}
    with helm_python.Chart.load(CHART) as chart:
        rendered = chart.render(values, name=name, namespace=namespace)
    return {path.rsplit("/", 1)[1]: text for path, text in sorted(rendered.items()) if text.strip()}


def objects(values: dict[str, Any] | None = None, **release: str) -> list[dict[str, Any]]:
    rendered = texts(values or {}, **release)
    documents = (_documents(file, text) for file, text in rendered.items() if file.endswith(".yaml"))
    return copy.deepcopy([document for each in documents for document in each if document])


class _FastLoader(yaml.CSafeLoader):
    yaml_implicit_resolvers = yaml_format._Loader.yaml_implicit_resolvers


@functools.cache
def _documents(file: str, text: str) -> list[Any]:
    """Most files are the same whatever the values. The definition is long, and has no key twice: toYaml writes it."""
    return list(yaml.load_all(text, _FastLoader) if file == "crds.yaml" else yaml_format.load_all(text))


def of_kind(kind: str, manifests: list[dict[str, Any]]) -> list[dict[str, Any]]:
    return [each for each in manifests if each["kind"] == kind]


def the(kind: str, manifests: list[dict[str, Any]]) -> dict[str, Any]:
    (one,) = of_kind(kind, manifests)
    return one


def pod(manifests: list[dict[str, Any]]) -> dict[str, Any]:
    return the("Deployment", manifests)["spec"]["template"]


def container(manifests: list[dict[str, Any]]) -> dict[str, Any]:
    (one,) = pod(manifests)["spec"]["containers"]
    return one


def environment(manifests: list[dict[str, Any]]) -> dict[str, str | None]:
    return {entry["name"]: entry.get("value") for entry in container(manifests)["env"]}


def rights(role: dict[str, Any]) -> dict[tuple[str, str], str]:
    return {
        (group, resource): " ".join(rule["verbs"])
        for rule in role["rules"]
        for group in rule["apiGroups"]
        for resource in rule["resources"]
    }


def refusal(values: dict[str, Any]) -> str:
    with pytest.raises((helm_python.HelmValuesError, helm_python.HelmRenderError)) as refused:
        texts(values)
    return str(refused.value)


def settings(values: dict[str, Any]) -> Settings:
    """What the operator reads from its pod's environment."""
    variables = environment(objects(values))
    assert variables[PREFIX + "NAMESPACE"] is None, "it is a reference, tested below"
    return read_settings({name: value for name, value in variables.items() if value is not None})
