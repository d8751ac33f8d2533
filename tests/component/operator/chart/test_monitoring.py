"""PodMonitors, alerts and dashboards."""

import json
import re
from typing import Any

import pytest
import yaml
from rendered_chart import CHART, MONITORING, objects, of_kind, the


def test_monitoring_makes_nothing_unless_asked() -> None:
    kinds = {o["kind"] for o in objects()}
    assert not {"PodMonitor", "PrometheusRule", "ConfigMap", "NetworkPolicy"} & kinds


@pytest.mark.parametrize(
    ("values", "selector"),
    [
        ({"watchNamespaces": []}, {"matchNames": ["gvm-system"]}),
        ({"watchNamespaces": ["red", "blue"]}, {"matchNames": ["red", "blue"]}),
        ({"rbac": {"clusterWide": True}}, {"any": True}),
    ],
)
def test_jobs_are_scraped_where_they_run(values: dict[str, Any], selector: dict[str, Any]) -> None:
    manifests = objects({**values, "monitoring": {"podMonitor": {"enabled": True}}})
    jobs = of_kind("PodMonitor", manifests)[1]["spec"]
    assert jobs["namespaceSelector"] == selector
    (endpoint,) = jobs["podMetricsEndpoints"]
    assert (endpoint["port"], endpoint["path"], endpoint["honorLabels"]) == ("http", "/metrics", True)
    (roles,) = jobs["selector"]["matchExpressions"]
    assert roles["values"] == ["allocator", "learner", "rollout"]


@pytest.mark.parametrize(
    ("role", "index", "is_scraped"),
    [
        ("learner", "0", True),
        ("learner", "1", False),
        ("learner", "12", False),
        ("learner", "", True),
        ("rollout", "", True),
        ("allocator", "", True),
    ],
)
def test_of_a_learner_s_pods_the_first_is_scraped(role: str, index: str, is_scraped: bool) -> None:
    manifests = objects({"monitoring": {"podMonitor": {"enabled": True}}})
    (endpoint,) = of_kind("PodMonitor", manifests)[1]["spec"]["podMetricsEndpoints"]
    (drop,) = (each for each in endpoint["relabelings"] if each.get("action") == "drop")
    assert [label.rpartition("_kubernetes_io_")[2] for label in drop["sourceLabels"]] == [
        "component",
        "job_completion_index",
    ]
    assert (re.fullmatch(drop["regex"], f"{role};{index}") is None) == is_scraped


def test_the_jobs_monitor_can_be_left_out() -> None:
    values = {"monitoring": {"podMonitor": {"enabled": True, "jobs": False}}}
    assert [m["metadata"]["name"] for m in of_kind("PodMonitor", objects(values))] == ["gvm-operator"]


def groups(**prometheus_rule: Any) -> dict[str, list[dict[str, Any]]]:
    values = {"monitoring": {"prometheusRule": {"enabled": True, **prometheus_rule}}}
    return {group["name"]: group["rules"] for group in the("PrometheusRule", objects(values))["spec"]["groups"]}


def test_every_alert_has_a_description_severity_and_runbook_link() -> None:
    rules_by_group = groups(runbookUrl="https://wiki.example/operations", alertLabels={"team": "research"})
    assert list(rules_by_group) == ["gvm-operator", "gvm-jobs"]
    for rule in (rule for rules in rules_by_group.values() for rule in rules):
        assert rule["labels"]["severity"] in ("info", "warning", "critical")
        assert rule["labels"]["team"] == "research"
        assert rule["annotations"].keys() == {"summary", "description", "runbook_url"}
        assert rule["annotations"]["runbook_url"] == f"https://wiki.example/operations#{rule['alert'].lower()}"


def test_alerts_have_no_runbook_unless_one_is_named() -> None:
    assert all(
        rule["annotations"].keys() == {"summary", "description"} for rules in groups().values() for rule in rules
    )


def test_thresholds_come_from_the_values() -> None:
    thresholds = {
        "waitingSeconds": 11, "restarts": 12, "stalledIterations": 13, "stalledSeconds": 14, "klNats": 0.15,
        "accuracyDrop": 0.16, "entropyShare": 0.22, "truncatedShare": 0.23,
        "parityShare": 0.17, "unjudgedShare": 0.18, "retries": 19, "varianceRatio": 1.21,
    }  # fmt: skip
    expressions = " ".join(rule["expr"] for rule in groups(thresholds=thresholds)["gvm-jobs"])
    assert all(re.search(rf"(?<![\d.]){value}(?![\d.])", expressions) for value in thresholds.values()), expressions
    assert list(yaml.safe_load((CHART / "values.yaml").read_text())["monitoring"]["prometheusRule"]["thresholds"]) == (
        list(thresholds)
    )


@pytest.mark.parametrize(("resync", "limit"), [(60, "> 300"), (7.5, "> 37.5")])
def test_a_resync_is_stale_after_five_periods(resync: float, limit: str) -> None:
    manifests = objects({"monitoring": MONITORING, "settings": {"resyncSeconds": resync}})
    group, _ = the("PrometheusRule", manifests)["spec"]["groups"]
    (stale,) = (rule for rule in group["rules"] if rule["alert"] == "GVMOperatorResyncStale")
    assert stale["expr"].endswith(limit)


def test_each_dashboard_has_a_config_map_that_grafana_s_sidecar_finds() -> None:
    maps = of_kind("ConfigMap", objects({"monitoring": MONITORING}))
    held = {name: json.loads(text) for each in maps for name, text in each["data"].items()}
    committed = {path.name: json.loads(path.read_text()) for path in (CHART / "dashboards").iterdir()}
    assert held == {f"gvm-{name}": dashboard for name, dashboard in committed.items()}
    assert all(each["metadata"]["labels"]["grafana_dashboard"] == "1" for each in maps)
