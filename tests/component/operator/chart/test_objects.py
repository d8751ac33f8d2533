"""The chart renders the recorded objects, with the right names and labels."""

import tomllib
from collections.abc import Callable
from typing import Any

import helm_python
import pytest
import yaml
from rendered_chart import CHART, EVERYTHING, GOLDENS, KEY, MONITORING, ROOT, objects, texts, the


def test_lint_asks_for_nothing_but_an_icon() -> None:
    report = helm_python.lint(CHART, GOLDENS["default"], strict=True)
    assert report["errors"] == []
    assert [message["error"] for message in report["messages"]] == ["icon is recommended"]


@pytest.mark.parametrize("kube_version", ["v1.20.0", "v1.25.0", "v1.34.0"])
@pytest.mark.parametrize("values", GOLDENS.values(), ids=GOLDENS)
def test_lint_passes_for_old_and_new_clusters(values: dict[str, Any], kube_version: str) -> None:
    assert helm_python.lint(CHART, values, strict=True, kube_version=kube_version)["errors"] == []


@pytest.mark.parametrize("name", GOLDENS)
def test_the_chart_renders_as_recorded(name: str, golden: Callable[[str, str], None]) -> None:
    rendered = texts({**GOLDENS[name], "tokenKey": {"value": KEY}})
    for file in ("crds.yaml", "dashboards.yaml"):  # long, and with tests of their own
        rendered.pop(file, None)
    golden(f"chart.{name}.yaml", "".join(f"---\n# {file}\n{text.strip()}\n" for file, text in rendered.items()))


def test_chart_and_package_have_one_version() -> None:
    package = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert (chart["version"], chart["appVersion"]) == (package, package)


def test_every_object_carries_the_recommended_labels_and_the_common_ones() -> None:
    for manifest in objects(EVERYTHING):
        labels = manifest["metadata"]["labels"]
        assert labels["app.kubernetes.io/name"] == "gvm-operator"
        assert labels["app.kubernetes.io/instance"] == "gvm-operator"
        assert labels["app.kubernetes.io/managed-by"] == "Helm"
        assert labels["team"] == "research"


def test_objects_are_unique_and_in_the_release_or_a_watched_namespace() -> None:
    manifests = objects(EVERYTHING)
    identities = [(o["kind"], o["metadata"].get("namespace"), o["metadata"]["name"]) for o in manifests]
    assert len(set(identities)) == len(identities)
    assert {namespace for _, namespace, _ in identities} == {None, "gvm-system", "red", "blue"}


@pytest.mark.parametrize(
    ("release", "values", "name"),
    [
        ("gvm-operator", {}, "gvm-operator"),
        ("my-gvm-operator", {}, "my-gvm-operator"),
        ("lab", {}, "lab-gvm-operator"),
        ("lab", {"nameOverride": "trainer"}, "lab-trainer"),
        ("lab", {"nameOverride": "my_gvmOperator"}, "lab-my-gvmoperator"),  # like a subchart's alias
        ("lab", {"fullnameOverride": "trainer"}, "trainer"),
    ],
)
def test_objects_are_named_after_the_release(release: str, values: dict[str, Any], name: str) -> None:
    manifests = objects(values, name=release)
    assert the("Deployment", manifests)["metadata"]["name"] == name
    assert the("Service", manifests)["metadata"]["name"] == f"{name}-metrics"
    assert the("Secret", manifests)["metadata"]["name"] == f"{name}-token-key"


def test_names_fit_a_dns_label_under_the_longest_release_name() -> None:
    manifests = objects({"monitoring": MONITORING}, name="r" * 53)
    namespaced = [o["metadata"]["name"] for o in manifests if "namespace" in o["metadata"]]
    assert max(map(len, namespaced)) <= 63


def test_releases_of_one_name_in_two_namespaces_share_no_object() -> None:
    values = {"rbac": {"clusterWide": True}, "crds": {"enabled": False}}

    def outside(namespace: str) -> set[tuple[str, str]]:
        manifests = objects(values, namespace=namespace)
        return {(o["kind"], o["metadata"]["name"]) for o in manifests if "namespace" not in o["metadata"]}

    red, blue = outside("red"), outside("blue")
    assert len(red) == 7
    assert not red & blue


def test_duplicate_labels_are_merged_and_never_override_selector_labels() -> None:
    both = {"team": "blue", "app.kubernetes.io/component": "platform", "app.kubernetes.io/managed-by": "Flux"}
    monitor = {"enabled": True, "labels": both}
    values = {
        "commonLabels": {**both, "team": "red"},
        "podLabels": both,
        "podAnnotations": {"kubectl.kubernetes.io/default-container": "proxy"},
        "monitoring": {
            "podMonitor": monitor,
            "prometheusRule": {**monitor, "alertLabels": {"severity": "page"}},
            "dashboards": monitor,
        },
    }
    for file, text in texts(values).items():
        for document in yaml.compose_all(text, Loader=yaml.SafeLoader) if file != "NOTES.txt" else ():
            assert twice(document) == []
    manifests = objects(values)
    deployment = the("Deployment", manifests)
    template = deployment["spec"]["template"]["metadata"]
    assert deployment["spec"]["selector"]["matchLabels"].items() <= template["labels"].items()
    assert template["labels"]["team"] == "blue"
    assert template["annotations"]["kubectl.kubernetes.io/default-container"] == "proxy"
    assert deployment["metadata"]["labels"]["app.kubernetes.io/managed-by"] == "Helm"
    assert deployment["metadata"]["labels"]["team"] == "red"
    groups = the("PrometheusRule", manifests)["spec"]["groups"]
    assert {rule["labels"]["severity"] for group in groups for rule in group["rules"]} == {"page"}


def twice(node: yaml.Node | None) -> list[str]:
    """Keys that a mapping has more than once. A parser would silently take the last."""
    if isinstance(node, yaml.SequenceNode):
        return [key for each in node.value for key in twice(each)]
    if not isinstance(node, yaml.MappingNode):
        return []
    keys = [key.value for key, _ in node.value]
    return [key for key in keys if keys.count(key) > 1] + [key for _, each in node.value for key in twice(each)]
